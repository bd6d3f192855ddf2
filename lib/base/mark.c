#include "lib/base/mark.h"

uint64_t mark_counts[MARKS];

void mark_reach(enum mark mark)
{
    __atomic_store_n(&mark_counts[mark], __atomic_load_n(&mark_counts[mark], __ATOMIC_RELAXED) + 1,
                     __ATOMIC_RELAXED);
}

const char *mark_sentence(enum mark mark)
{
    static const char *const sentences[] = {
#define MARK_SENTENCE_(id, sentence) sentence,
        MARK_TABLE(MARK_SENTENCE_)
#undef MARK_SENTENCE_
    };
    return sentences[mark];
}
