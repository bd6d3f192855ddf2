# A serializable read on the etcd port is never older than an earlier response of the same member.
# shellcheck disable=SC2030,SC2031,SC2154
load helper
load ctl_jobs
load mirror
load etcd

# Keys and values are in base64. The first of these keys sorts before "m", and the second after it.
NEAR=YQ== FAR=eg==

v3() { http POST "$(etcd_url_of "$1")" "/v3/$2" -d "$3" "${@:4}" && [ "$http_status" = 200 ]; }
write() { await v3 "$1" kv/put "{\"key\":\"$2\",\"value\":\"$3\"}"; }
read_key() { v3 "$1" kv/range "{\"key\":\"$2\",\"serializable\":true}" "${@:3}"; }
revision() { field .header.revision <<<"$http_body"; }

shows() { # NODE KEY VALUE
    await read_key "$1" "$2"
    assert_equal "$(field '.kvs[0].value' <<<"$http_body")" "$3"
}

withholds() { # NODE KEY
    read_key "$1" "$2" -H 'Grpc-Timeout: 200m' || true
    assert_equal "$http_status" 503
}

# a1 is the only voter, so no election can interfere.
with_learner() {
    start_etcd_node a1
    start_etcd_node l1 --waiting --enable-faults
    wait_ready a1
    await ask l1 /livez
    at a member add --learner l1 "$(url_of l1)"
    write l1 $NEAR old1
    shows l1 $NEAR old1
}

write_without_applying() {
    post l1 /faults '{"kind":"disk-stall"}'
    assert_regex "$http_status" '^20'
    write l1 $NEAR new1
}

@test "a member that lacks its own write serves no older value, also after a restart" {
    with_learner
    write_without_applying
    written=$(revision)
    await v3 l1 maintenance/status '{}'
    (($(revision) >= written))
    withholds l1 $NEAR
    kill_node l1
    pause_node a1
    restart_node l1 --election-timeout 30s
    await curl -sf "$(etcd_url_of l1)/livez"
    refute v3 l1 maintenance/status '{}' -H 'Grpc-Timeout: 200m'
    withholds l1 $NEAR
    resume_node a1
    shows l1 $NEAR new1
}

@test "a member that restarts after the loss of the majority serves what it has" {
    with_learner
    stop_node l1
    kill_node a1
    restart_node l1
    shows l1 $NEAR old1
}

@test "a member of a shard serves no older value either, but another shard's revision does not keep a member from serving alone" {
    start_etcd_node b1
    with_learner
    wait_ready b1
    at a shard move --to "$(site_urls b)" --wait "${E2E_WAIT_SECONDS}s" --start m
    put_many b1 z 1 100
    write l1 $FAR far1
    shows l1 $FAR far1
    serves_alone() {
        pause_node a1
        read_key l1 $NEAR -H 'Grpc-Timeout: 200m' || true
        resume_node a1
        [ "$http_status" = 200 ] || { shows l1 $NEAR old1 && false; }
    }
    await serves_alone
    write_without_applying
    withholds l1 $NEAR
    http DELETE l1 /faults
    shows l1 $NEAR new1
}
