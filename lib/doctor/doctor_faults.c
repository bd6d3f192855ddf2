/* The part of doctor that recognizes the faults that were injected into a node, and says how to end them. */
#include "lib/doctor/doctor_internal.h"

static void advise(const struct sighting *s, struct err *out)
{
    err_set(out, 0,
            "to end that, run: raftkv-ctl --endpoints %s fault clear, or press Heal in the console",
            doctor_url_of(s));
}

bool doctor_report_fault(struct doctor *d, const struct sighting *s, const char *about, int cause)
{
    struct err advice;
    if (cause != CAUSE_PAUSED && cause != CAUSE_CUT_OFF)
        return false;
    advise(s, &advice);
    doctor_find(d, cause, about,
                cause == CAUSE_PAUSED ? "is stopped by an injected fault"
                                      : "is cut off from the other members by an injected fault",
                advice.text);
    return true;
}

bool doctor_examine_faults(struct doctor *d, uint32_t member, const struct problems *checks)
{
    const struct sighting *s = &d->members[member];
    const char *name = d->status.members[member].name;
    struct err advice, note;
    for (size_t i = 0; i < checks->count; i++) {
        const struct problem *p = &checks->list[i];
        if (doctor_report_fault(d, s, name, p->cause))
            return true;
        if (p->cause != CAUSE_FAULT_INJECTED)
            continue;
        advise(s, &advice);
        err_set(&note, 0, "%s: %s; %s", name, p->text, advice.text);
        problems_add(&d->notes, PROBLEM_WARNING, p->cause, name, "%s", note.text);
    }
    return false;
}
