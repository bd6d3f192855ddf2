#!/usr/bin/env bats
# A revert from an archive by a user who may not read the cluster's log.

load helper
load etcd
load auth
load ctl_jobs
load archive

@test "a revert from an archive needs --yes if the user may not compare the logs" {
    local version keeper
    cd "$BATS_TEST_TMPDIR"
    start_secure_cluster 1
    find_secure_roles
    ADMIN_TOKEN=$(secure_ctl - auth enable)
    keeper=$(make_user keeper readwrite:kept/)
    RAFTKV_ENDPOINTS=$(secure_endpoints)
    export RAFTKV_ENDPOINTS RAFTKV_TLS_CA=$CERTS/ca.crt RAFTKV_TOKEN=$ADMIN_TOKEN PATH=$RAFTKV_BIN:$PATH
    use_archive
    archived_endpoints=$RAFTKV_ENDPOINTS start_archiver
    version=$(raftkv-ctl put kept/a archived)
    await_version "$version"
    stop_archiver
    raftkv-ctl put kept/a mistake
    RAFTKV_TOKEN=$keeper run -2 raftkv-ctl revert kept/a --from-archive "$version"
    assert_output --regexp 'cannot tell whether the cluster has been emptied.*--yes'
    assert_equal "$(raftkv-ctl get kept/a)" mistake
    RAFTKV_TOKEN=$keeper raftkv-ctl revert kept/a --from-archive "$version" --yes
    assert_equal "$(raftkv-ctl get kept/a)" archived
}
