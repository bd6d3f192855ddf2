/*
 * Decides what a member does about damage in its state. Whatever meets damage only reports it, and fails its own request.
 * lib/member/heal/README.md has the reasons.
 */
#ifndef RAFTKV_POLICY_DAMAGE_H
#define RAFTKV_POLICY_DAMAGE_H

/* What is known to be wrong with the state. */
enum damage_finding {
    FINDING_NONE,
    FINDING_DAMAGED,  /* a part of it, or all, cannot be read */
    FINDING_DIVERGED, /* it passes its checksums, but differs from that of a majority */
    FINDING_CONFLICT, /* it has committed entries that the cluster has lost */
    DAMAGE_FINDINGS
};

/* What the member can still do with it. */
enum damage_extent {
    EXTENT_USABLE, /* entries are applied */
    EXTENT_HALTED, /* the next entry needs damaged data */
    EXTENT_ABSENT, /* it does not open, or has been deleted */
    DAMAGE_EXTENTS
};

/* Whether the state may be replaced with another member's. */
enum damage_permission {
    REPAIRS_PERMITTED,
    REPAIRS_OFF,        /* by --heal off */
    REPAIRS_EXHAUSTED,  /* by --heal-limit */
    REPAIRS_ALONE,      /* the node is the only member */
    REPAIRS_IMPOSSIBLE, /* it has been removed, or its cluster is still being converted */
    DAMAGE_PERMISSIONS
};

struct damage_facts {
    enum damage_finding finding; /* not FINDING_NONE unless the state is usable */
    enum damage_extent extent;
    enum damage_permission permission;
    bool is_hidden; /* it lies on a disk that was not mounted at the start, and may be intact */
    bool is_recent; /* a copy of the live data may not have shown yet whether the damage matters */
    bool has_successor; /* it leads, and a sound voter could take over */
    bool has_source;    /* another member seems to have a sound state */
    bool is_confirmed;  /* a majority of the voters has the digest of the state that is offered */
    /* A flush has met the damage, so the state gives no digest, and the log only grows. */
    bool is_unwritable;
    /* Another member has no state at all, and this member has a state or a higher id. */
    bool awaits_its_turn;
};

enum damage_step {
    STEP_CONTINUE,  /* it votes, stores entries, and serves what it can */
    STEP_COPY,      /* it also waits for the copy of the live data */
    STEP_HAND_OVER, /* it also transfers leadership */
    STEP_REPAIR,    /* it also obtains another member's state */
    STEP_EXIT,
};

struct damage_verdict {
    enum damage_step step;
    int cause;      /* with which /readyz reports a damaged state; otherwise CAUSE_NONE */
    bool holds_log; /* it compacts no log, which must continue another member's state */
    /* The state may be deleted if the disk cannot hold the offered one beside it. */
    bool may_delete;
};

struct damage_verdict damage_judge(const struct damage_facts *f);

#endif
