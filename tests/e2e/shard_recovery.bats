#!/usr/bin/env bats
# Each recovery procedure of raftkv-shards(7) works repeatedly, and after an interruption at any step.

load helper
load ctl_jobs

recovery() { /usr/bin/python3 -B "$REPO/tests/e2e/shard_recovery.py" "$RAFTKV_BIN" "$@" 3>&-; }

@test "the backup of a shard can be adopted again and again" { recovery one_shard; }

@test "so can the backups of several shards, beside one in format 6" { recovery several_shards --format 6; }

@test "so can the backups of a whole store" { recovery whole_store; }

@test "a store that was restored as a whole can use those backups for single shards" {
    recovery shard_of_restored_store --format 6,7
}

@test "a lost range can be taken over again and again" { recovery lost_range; }

@test "a source can take its range back from one lost target after another" { recovery lost_target; }

@test "a target can keep its copy from one lost source after another" { recovery lost_source; }

@test "only one of two simultaneous recoveries of a range succeeds" { recovery rivals; }

# bats test_tags=long
@test "a shard that waits for lost users can be recovered again and again" {
    recovery lost_users
}

# bats test_tags=long
@test "random losses, restores, interrupted adoptions and moves keep one owner and rising versions" {
    local seed
    for seed in ${RAFTKV_SEEDS:-1 2 3}; do
        echo "seed $seed"
        cd "$(mktemp -dp "$BATS_TEST_TMPDIR")"
        recovery random --format 6,7 --seed "$seed"
    done
}

# bats test_tags=long
@test "so they do if some shards run the last release" {
    build_release "$LAST_RELEASE"
    recovery random --format 6,7 --old "$(dirname "${old_node:?}")"
}
