/* See findings.h. */
#include "cmd/raftkv-check/findings.h"

#include <stdio.h>

#include "cmd/raftkv-check/check.h"

static void print_finding(void *self, enum finding kind, const char *text)
{
    struct findings *f = self;
    switch (kind) {
    case FINDING_FACT:
        f->facts++;
        printf("%s\n", text);
        break;
    case FINDING_NOTE: printf("note: %s\n", text); break;
    case FINDING_LOSS:
    case FINDING_LOST:
        f->incomplete |= kind == FINDING_LOST;
        snprintf(f->loss, sizeof(f->loss), "%s", text);
        break;
    case FINDING_WRONG:
        f->wrong++;
        printf("WRONG: %s\n", text);
        break;
    case FINDING_UNKNOWN:
        f->unknown++;
        printf("unknown: %s\n", text);
        break;
    }
}

void findings_init(struct findings *f)
{
    *f = (struct findings){.sink = {.tell = print_finding, .self = f}};
}

int findings_result(const struct findings *f)
{
    const char *also = f->loss[0] ? "; " : "";
    if (f->wrong > 0) {
        printf("result: something is wrong, see %lu line%s above%s%s\n", f->wrong,
               f->wrong == 1 ? "" : "s", also, f->loss);
        return EXIT_VIOLATED;
    }
    if (f->unknown > 0) {
        printf("result: inconclusive, %s\n",
               f->loss[0]      ? f->loss
               : f->facts == 0 ? "nothing could be checked"
                               : "nothing is wrong in the parts that could be checked");
        return EXIT_INCONCLUSIVE;
    }
    printf("result: %s\n", f->loss[0] ? f->loss : "nothing is wrong");
    return f->incomplete ? EXIT_INCOMPLETE : EXIT_DONE;
}
