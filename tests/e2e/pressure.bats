# Leases, locks and the history while a node is overloaded, short of disk space, or restarted.
# shellcheck disable=SC2016,SC2030,SC2031,SC2154,SC2317
load helper
load api
load cluster
load disk

setup() {
    load_setup
}

# Sends writes of 256 KiB from many connections, until the test ends or the process is killed.
flood() { # NODE
    "$RAFTKV_BIN/raftkv-bench" --endpoints "$(url_of "$1")" -w put --keys 1000000 --value-size 262144 \
        -c 64 --time 60s >/dev/null 2>&1 3>&- &
    # shellcheck disable=SC2034 # teardown ends it
    load_pid=$!
}

# bats test_tags=full
@test "a first write without RaftKV-Since is refused once sessions may have been forgotten" {
    local since
    add() { http POST node1 '/kv/balance?add=100' -H "RaftKV-Client: $1" -H 'RaftKV-Seq: 1' "${@:2}"; }
    start_node node1
    wait_ready
    add remembered
    seq 50000 | awk -v url="$(url_of node1)" -v since="$(the .version)" '
        NR > 1 { print "next" }
        { printf "url %s/kv/other\nrequest PUT\ndata x\nfail\nheader RaftKV-Client:c%d\n", url, $1 }
        { printf "header RaftKV-Seq:1\nheader RaftKV-Since:%s\n", since }' |
        curl --no-progress-meter -Z --parallel-immediate --parallel-max 200 -K - >/dev/null
    applied
    add remembered
    holds '.value == "100"'
    since=$(the .version)
    add unknown
    refused 409 session_unknown
    holds '.error.message | contains("needs RaftKV-Since")'
    add unknown -H "RaftKV-Since: $since"
    holds '.value == "200"'
}

@test "a holder keeps its lock while other writes are refused as overload" {
    local lease version i ttl=3
    ! is_sanitized || ttl=10 # a renewal waits for the flood's entries before it in the log
    start_node node1 --enable-faults --write-buffer 8MiB
    wait_ready
    http PUT node1 "/kv/lock?ttl=${ttl}s&wait=0s" -H 'If-None-Match: *' -d me
    lease=$(the .lease) version=$(the .version)
    post node1 /faults '{"kind":"fsync-delay","file":"kv.db","delay_ms":1000}'
    flood node1
    overloaded() { http POST node1 "/leases/$lease/renew" && [ "$(metric_of node1 raftkv_refused_total)" -gt 0 ]; }
    wait_until "$E2E_WAIT_SECONDS" overloaded
    for ((i = 0; i < 4 * ttl; i++)); do
        http POST node1 "/leases/$lease/renew"
        replied 200
        sleep 0.3 # the load must last for longer than the TTL
    done
    http GET node1 /kv/lock
    holds ".version == $version"
}

@test "on a full disk leases are renewed and end, and deleted values leave the history at once" {
    local kept ending first
    small_disk 300
    start_node node1 --data-dir "$small/data"
    wait_ready
    http PUT node1 '/kv/kept?ttl=1h' -d 1
    kept=$(the .lease) first=$(the .version)
    http PUT node1 '/kv/ending?ttl=1h' -d 1
    ending=$(the .lease)
    "$RAFTKV_BIN/raftkv-bench" --endpoints "$(url_of node1)" -w put --keys 400 --key-order sequential \
        --value-size 100000 -c 4 -n 400 >/dev/null
    same_everywhere
    fill_until_refused node1 50
    http POST node1 "/leases/$kept/renew"
    replied 200
    http DELETE node1 "/leases/$ending"
    holds '.deleted == 1'
    http DELETE node1 '/kv?prefix=bench/'
    holds '.deleted == 400'
    writable() { http PUT node1 /kv/probe -d 1 && [ "$http_status" = 200 ]; }
    wait_until "$E2E_WAIT_SECONDS" writable
    http GET node1 "/kv/kept?at=$first"
    refused 410 compacted
}

@test "the time that a whole cluster is down does not count against a lease, and its history survives" {
    local lease version began
    start_node node1
    wait_ready
    http PUT node1 '/kv/a?ttl=3s' -d 1
    lease=$(the .lease) version=$(the .version)
    kill_node node1
    sleep 3.5 # longer than the TTL
    restart_node node1
    wait_ready
    began=$(now_ms)
    http GET node1 "/watch?key=a&from=$((version + 1))&wait=30s"
    holds '.events | length == 1 and .[0].expired'
    [ $(($(now_ms) - began)) -gt 1000 ]
    http GET node1 "/kv/a?at=$version"
    holds '.lease == $lease' --arg lease "$lease"
}
