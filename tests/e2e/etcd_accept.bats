#!/usr/bin/env bats
# The quick part of tests/etcd: the differential test against a real etcd, and etcdctl. tests/etcd/all.sh runs the rest.
load helper

passes() { # COUNT_OF_MEMBERS TEST [ARGUMENT…]
    run "$REPO/tests/etcd/run.sh" --members "$@" 3>&- 4>&-
    assert_success
    assert_line --regexp '^[1-9][0-9]* of [1-9][0-9]*$'
}

# Other tests are skipped without etcd, and would pass with whatever release the machine has.
@test "the real etcd is of the release that the tests are meant for" {
    [[ $(etcd --version) == "etcd Version: $E2E_ETCD."* ]] ||
        fail "etcd $E2E_ETCD is missing; tests/compat/etcd_release.sh $E2E_ETCD fetches it from Debian"
}

@test "one member answers as etcd does" {
    passes 1 differential.py --seed 1 --seeds "$(by_tier 1 2)"
}

@test "three members of raftkv-etcd answer as etcd does, with the same revisions" {
    passes 3 --dropin differential.py --exact --seed 3 --seeds "$(by_tier 1 2)"
}

@test "etcdctl works with one member" {
    passes 1 etcdctl.sh
}

@test "etcdctl works with three members" {
    passes 3 etcdctl.sh
}
