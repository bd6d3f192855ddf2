#!/usr/bin/env bats
# raftkv-ctl import-etcd from a real etcd, and clusters whose version POST /advance has raised.
# shellcheck disable=SC2016,SC2030,SC2031,SC2154
load helper
load api
load cluster
load disk
load etcd

setup() {
    cd "$BATS_TEST_TMPDIR" || return
}

# Sets `old`, its address, and `old_pid`. Started again, it has the same cluster id and no data.
start_source() { # [FLAG…]
    command -v etcd >/dev/null || skip "etcd is not installed"
    [ -n "${old_port:-}" ] || { free_port old_port; free_port old_peer; }
    old=127.0.0.1:$old_port
    rm -rf old old.log
    etcd --name old --data-dir old --initial-cluster "old=http://127.0.0.1:$old_peer" "$@" \
        --{listen,advertise}-client-urls="${scheme:-http}://$old" \
        --{listen,initial-advertise}-peer-urls="http://127.0.0.1:$old_peer" 2>old.log 3>&- 4>&- &
    old_pid=$!
    echo $! >>scripted.pids
    wait_until "$E2E_WAIT_SECONDS" grep -Eq 'serving .*client (requests|traffic)' old.log
}

is_upgraded() { ask node1 /status | jq -e '.format == 7'; }
start_target() { # N [FLAG…]
    start_etcd_cluster "$@"
    wait_until "$E2E_WAIT_SECONDS" is_upgraded
}

at_source() { etcd_ctl_with "$old" "$@"; }
grant() { at_source lease grant "$1" | cut -d' ' -f2; }
import() { ctl --timeout 60s import-etcd --to "$(etcd_address_of node1)" "$@"; }
check() { "$RAFTKV_BIN/raftkv-check" "$@"; }
is_empty() { [ -z "$("$@")" ]; }

fill() { # COUNT VALUE_BYTES [LEASE]: with a lease, each key has a revision of its own, in descending order
    /usr/bin/python3 - "$old" "$@" <<'END'
import base64, http.client, json, sys
count, size, lease = int(sys.argv[2]), int(sys.argv[3]), int((sys.argv[4:] or ["0"])[0], 16)
server, step = http.client.HTTPConnection(sys.argv[1]), 1 if lease else min(128, 1000000 // size + 1)
for first in reversed(range(0, count, step)):
    puts = [{"key": base64.b64encode(b"fill/%d/%x/\xff\0%d" % (size, lease, i)).decode(), "lease": str(lease),
             "value": base64.b64encode(b"%*d" % (size, i)).decode()} for i in range(first, min(first + step, count))]
    server.request("POST", "/v3/kv/txn", json.dumps({"success": [{"request_put": put} for put in puts]}))
    assert json.load(server.getresponse())["succeeded"]
END
}

# Keys and values, the order in which keys with leases were created, and the leases with their TTLs.
contents() { # ADDRESS
    local lease
    etcd_ctl_with "$1" get '' --from-key -w json | jq -c --arg mark "$(printf raftkv-import-etcd | base64)" '
        [.kvs[] | select(.key != $mark)] | (.[] | [.key, .value, .lease]),
        (map(select(.lease)) | group_by(.create_revision)[] | map(.key))'
    for lease in $(etcd_ctl_with "$1" lease list | sed 1d | sort); do
        etcd_ctl_with "$1" lease timetolive "$lease" | cut -d, -f1
    done
}

same_contents() {
    contents "$old" >source.txt
    contents "$(etcd_address_of node1)" >target.txt
    test -s source.txt
    cmp source.txt target.txt
}

@test "import: keys and leases arrive in order, old revisions are compacted, and a repetition copies differences" {
    local first second revision
    start_source
    start_target 1
    first=$(grant 600) second=$(grant 700)
    grant 800
    fill 300 10
    fill 20 5 "$first"
    at_source put empty ''
    at_source put lock/z holder --lease "$second"
    at_source put lock/a waiter --lease "$first"
    revision=$(at_source put lock/z still --lease "$second" -w json | field .header.revision)

    run -0 import "$old"
    assert_line --partial "verified 323 keys and 3 leases of revision $revision; wrote 323 keys and deleted 0"
    assert_line --partial 'the shortest has 600 s'
    same_contents
    etcd_ctl get '' --from-key --keys-only -w json | jq -e 'all(.kvs[]; .create_revision > 1e9)'
    run ! etcd_ctl get empty --rev "$revision"
    assert_output --partial 'has been compacted'
    run ! etcd_ctl watch --prefix '' --rev $((revision + 1))
    assert_output --partial 'has been compacted'
    run -4 import "$old"
    assert_output --partial 'use --repeat'
    import --repeat "$old" -o json | jq -e '.written == 0 and .deleted == 0 and .source_changed == false'

    at_source del empty
    at_source put new 1
    at_source put lock/a changed --lease "$first"
    at_source del lock/z
    at_source put lock/z behind --lease "$second"
    import --repeat "$old" -o json | jq -e '.written == 3 and .deleted == 1'
    same_contents
    at_source lease revoke "$second"
    import --repeat "$old"
    same_contents
    at_source get '' --from-key --keys-only --limit 1 -w json | jq -e ".header.revision == $revision + 6"
}

# bats test_tags=long
@test "import: a lease that has ended on the target is restored, and its key keeps its place" {
    local brief
    start_source
    start_target 1
    brief=$(grant 4)
    ETCDCTL_API=3 etcdctl --endpoints "$old" lease keep-alive "$brief" >/dev/null 3>&- 4>&- &
    echo $! >>scripted.pids
    at_source put lock/z holder --lease "$brief"
    at_source put lock/a waiter --lease "$(grant 600)"
    import "$old"
    wait_until "$E2E_WAIT_SECONDS" is_empty etcd_ctl get lock/z
    import --repeat "$old" -o json | jq -e '.written == 2'
    run -0 etcd_ctl get lock/ --prefix --sort-by CREATE --print-value-only
    assert_output $'holder\nwaiter'
}

# Sets `link`, an address that leads to the etcd port of that node, or to the port `link_to`.
start_link() { # NODE DELAY_MS [FAULT…]
    local port
    free_port port
    link=127.0.0.1:$port
    rm -f listening
    /usr/bin/python3 "$BATS_TEST_DIRNAME/etcd_import_link.py" "$port" "${link_to:-$(etcd_port_of "$1")}" "${@:2}" >>link.log 2>&1 3>&- 4>&- &
    echo $! >>scripted.pids
    wait_until "$E2E_WAIT_SECONDS" test -e listening
}

# Sets `importer`, whose first request with such a key waits until the file "held" is removed.
begin_import() { # PREFIX [DELAY_MS]
    start_link node1 "${2:-0}" hold "$1"
    "$RAFTKV_BIN/raftkv-ctl" --endpoints "$(endpoints)" --timeout 60s import-etcd --to "$link" "$old" >import.log 2>&1 3>&- 4>&- &
    importer=$!
    echo $! >>scripted.pids
    wait_until "$E2E_WAIT_SECONDS" test -e held
}

start_registry() { # COUNT:TTL…
    "$REPO/tests/etcd/registry.py" "$old" "$@" >registry.log 2>&1 3>&- 4>&- &
    echo $! >>scripted.pids
    wait_until "$E2E_WAIT_SECONDS" grep -q filled registry.log
}

services() { # ADDRESS: in the order of their creation, and with the number of their writes
    etcd_ctl_with "$1" get services/ --prefix -w json | jq -c '.kvs | group_by(.create_revision)[] | map([.key, .lease, .version])'
}

same_services() { # COUNT
    services "$old" >source.txt
    services "$(etcd_address_of node1)" | cmp source.txt -
    assert_equal "$(wc -l <source.txt)" "$1"
}

# With a round trip for each lease, one renewal of all would take longer than their TTL.
@test "import: many leases reach a distant target" {
    start_source
    start_target 1
    start_registry 1500:60
    start_link node1 50
    ctl --timeout 60s import-etcd --to "$link" "$old"
    same_services 1500
}

@test "import: each key is written once and in order, through a follower and over connections that break" {
    start_source
    start_target 3
    find_roles
    start_registry 400:600
    start_link "$FOLLOWER" 1 cut 8000
    ctl --timeout 60s import-etcd --to "$link" "$old"
    same_services 400
}

@test "import: writes in flight change nothing once another import has taken over" {
    local importer status=0
    start_source
    start_target 1
    start_registry 20:600
    begin_import services/
    import --repeat "$old"
    rm held
    wait "$importer" || status=$?
    assert_equal "$status" 4
    grep 'is another import running' import.log
    same_services 20
}

@test "import: a lease that ends on the target is reported, and a repetition restores it" {
    local importer status=0
    start_source
    start_target 1
    start_registry 20:600
    begin_import services/
    etcd_ctl lease revoke 5
    rm held
    wait "$importer" || status=$?
    assert_equal "$status" 4
    grep 'before it could be renewed' import.log
    etcd_ctl lease revoke 6
    curl -fsS "$(etcd_url_of node1)/v3/lease/grant" -d '{"ID":6,"TTL":900}'
    import --repeat "$old"
    same_contents
}

# bats test_tags=long
@test "import: it continues after its member has been killed with writes in flight" {
    local importer
    start_source
    start_target 3
    start_registry 300:600
    begin_import services/3/150
    kill_node node1
    restart_node node1
    wait "$importer"
    same_services 300
}

# bats test_tags=long
@test "import: a read waits while its member is down" {
    local importer
    start_source
    start_target 1
    at_source put k v
    begin_import raftkv-import-etcd
    kill_node node1
    for _ in {1..3}; do # each takes as long as one call needs to give up
        run -4 ctl get k
    done
    restart_node node1
    wait "$importer"
    same_contents
}

# bats test_tags=long
@test "import: the request that raises the version is repeated if its reply is lost" {
    local importer
    start_source
    start_target 1
    at_source put k v
    link_to=$(port_of node1) start_link node1 0 hold /advance
    "$RAFTKV_BIN/raftkv-ctl" --endpoints "$link" --timeout 60s import-etcd --to "$(etcd_address_of node1)" "$old" 3>&- 4>&- &
    importer=$!
    echo $! >>scripted.pids
    wait_until "$E2E_WAIT_SECONDS" test -e held
    kill_node node1
    restart_node node1
    wait "$importer"
    same_contents
}

has_expired() { etcd_ctl lease timetolive "$1" | grep -q 'already expired'; }

# bats test_tags=long
@test "import: leases of different TTLs stay alive while a write takes longer than they last" {
    local importer
    start_source
    start_target 1
    start_registry 500:20 1:12 500:18 100:600
    begin_import services/ 10
    wait_until 90 has_expired "$(etcd_ctl lease grant 22 | cut -d' ' -f2)"
    rm held
    wait "$importer"
    same_services 1101
}

# bats test_tags=long
@test "import: a source that changes is reported, and an interrupted import is finished" {
    local importer status=0
    start_source
    start_target 1
    fill 1 1572590
    fill 1 200000
    fill 100 5 "$(grant 600)"
    begin_import fill/5/
    at_source put late 1
    rm held
    wait "$importer" || status=$?
    assert_equal "$status" 3
    grep 'the source has changed' import.log

    stop_node node1
    rm -r "$(data_dir_of node1)"
    restart_node node1
    wait_until "$E2E_WAIT_SECONDS" is_upgraded
    begin_import fill/5/
    kill -KILL "$importer"
    wait "$importer" || true
    import --repeat "$old" -o json | jq -e '.written > 0 and .keys == 103'
    same_contents
}

@test "import: a reply is noticed although a timer of libcurl expires as it arrives" {
    local importer
    start_source
    start_target 1
    fill 5 5 "$(grant 600)"
    start_link node1 100
    "$RAFTKV_BIN/raftkv-ctl" --endpoints "$(endpoints)" --timeout 30s import-etcd --to "$link" "$old" 3>&- 4>&- &
    importer=$!
    # Each reply arrives during a stop, and so does the timer, 200 ms after the connection was opened.
    while sleep 0.05 && kill -STOP "$importer"; do
        sleep 0.25
        kill -CONT "$importer" || break
    done
    wait "$importer"
}

@test "import: slips are refused, and change nothing" {
    local new long
    start_source
    start_target 1
    new=$(etcd_address_of node1) long=$(printf 'k%.0s' {1..4097})
    at_source put "$long" 1
    at_source put a 1
    head -c 1572700 /dev/zero | tr '\0' v | at_source put huge
    run -7 import "$old"
    assert_line --regexp 'the key "kkk.*" has more than 4096 bytes'
    assert_line --partial 'the key "huge" and its value have more than'
    ask node1 /kv | jq -e '.items == [] and .index < 1000'
    at_source del "$long"
    at_source del huge

    run -2 ctl import-etcd "$old"
    assert_output --partial -- '--to must name'
    run -2 import "$new"
    assert_output --partial 'the same cluster'
    run -2 ctl import-etcd --repeat --to "$old" "$new"
    assert_output --partial 'exchanged'
    run ! "$RAFTKV_BIN/raftkv-ctl" --endpoints "$old" --timeout 500ms import-etcd --repeat --to "$old" "$new"
    import "$old"
    same_contents

    kill -KILL "$old_pid"
    wait "$old_pid" || true
    start_source
    run -4 import --repeat "$old"
    assert_output --partial 'restored or replaced'
    fill 8 1 "$(grant 600)"
    ctl put mine 1
    run -4 import --repeat "$old"
    assert_output --partial 'the target is in use: its key "mine"'
    kill -KILL "$old_pid"
    wait "$old_pid" || true
    start_source --initial-cluster-token other
    run -4 import --repeat "$old"
    assert_output --partial 'was imported from cluster'
    ctl delete raftkv-import-etcd
    run -4 import --repeat "$old"
    assert_output --partial 'the target has keys'
    run -0 ctl scan --keys-only
    assert_output $'a\nmine'
    ctl delete --all
    run -4 import "$old"
    assert_output --partial 'only before the first key is written'
}

@test "import: a terminal shows the progress" {
    start_source
    start_target 1
    at_source put k v
    run -0 script -qec "${RAFTKV_BIN@Q}/raftkv-ctl --endpoints $(endpoints) import-etcd --to $(etcd_address_of node1) $old" \
        /dev/null </dev/null
    assert_output --regexp 'checking keys: 0 of 1.*verified 1 keys'
}

@test "import: the source and the target have different authorities" {
    local target source=(--source-ca s/ca.crt --source-cert s/me.crt --source-key s/me.key)
    "$RAFTKV_BIN/raftkv-ctl" certs --dir s --node old=127.0.0.1 --client me
    "$RAFTKV_BIN/raftkv-ctl" certs --dir t --node node1=127.0.0.1 --client me
    scheme=https start_source --cert-file s/old.crt --key-file s/old.key --trusted-ca-file s/ca.crt --client-cert-auth
    start_etcd_node node1 --tls-{,client-}ca="$PWD/t/ca.crt" --tls-cert "$PWD/t/node1.crt" --tls-key "$PWD/t/node1.key"
    target=("$RAFTKV_BIN/raftkv-ctl" --endpoints "127.0.0.1:$(port_of node1)" --tls-ca t/ca.crt --tls-cert t/me.crt
        --tls-key t/me.key --timeout 60s)
    wait_until "$E2E_WAIT_SECONDS" "${target[@]}" lease list
    etcd_ctl_with "https://$old" --cacert s/ca.crt --cert s/me.crt --key s/me.key put k v --lease \
        "$(etcd_ctl_with "https://$old" --cacert s/ca.crt --cert s/me.crt --key s/me.key lease grant 600 | cut -d' ' -f2)"
    run ! "${target[@]}" import-etcd --to "$(etcd_address_of node1)" "https://$old"
    assert_output --regexp 'the source: .*certificate'
    "${target[@]}" import-etcd --to "$(etcd_address_of node1)" "${source[@]}" "$old"
    run -0 "${target[@]}" get k
    assert_output v
    # The client's certificate protects nothing if the target does not require it.
    stop_node node1
    sed -zi '/^--tls-client-ca=/d' "$(node_dir node1 command)"
    restart_node node1
    run -4 "${target[@]}" import-etcd --repeat --to "$(etcd_address_of node1)" "${source[@]}" "$old"
    assert_output --partial 'the target serves clients without credentials'
}

@test "import: a source with authentication is not copied into an open target" {
    start_source --bcrypt-cost 4
    start_target 1
    at_source put k v
    at_source user add root:secret
    export RAFTKV_SOURCE_PASSWORD=secret
    at_source auth enable
    run -4 import --source-user root "$old"
    assert_output --partial 'the source has authentication, but the target serves clients without credentials'
    is_empty ctl scan
    import --source-user root --allow-open-target "$old"
    assert_equal "$(ctl get k)" v
}

# bats test_tags=long
@test "import: 100,000 keys, in little memory" {
    start_source
    start_target 3
    fill 100000 1000
    fill 3000 100 "$(grant 600)"
    /usr/bin/python3 - "$RAFTKV_BIN/raftkv-ctl" --endpoints "$(endpoints)" --timeout 30s import-etcd \
        --to "$(etcd_address_of node1)" "$old" <<'END'
import os, resource, subprocess, sys, time
began = time.monotonic()
subprocess.run(sys.argv[1:], check=True)
kib = resource.getrusage(resource.RUSAGE_CHILDREN).ru_maxrss
print(f"{time.monotonic() - began:.1f} s, {kib} KiB")
assert kib < 64 << 10 or "/san/" in os.environ["RAFTKV_BIN"], kib
END
    run -0 ctl scan --count fill/
    assert_output 103000
}

serves_value() { [ "$(ask "$1" "/kv/$2?consistency=stale&min_index=$3" | field .version)" = "$3" ]; }

# bats test_tags=long
@test "advance: a cluster whose versions are not log indexes works" {
    local body at node far=5000000000
    start_target 3 --trailing-entries 10
    find_roles
    for body in '{}' '{"version":"7"}' '{"version":-1}' '{"version":7,"x":1}' '{"version":4503599627370497}'; do
        post "$FOLLOWER" /advance "$body"
        refused 400 bad_request
    done
    post "$FOLLOWER" /advance "{\"version\":$far}"
    holds ".version == $far"
    put "$FOLLOWER" k first
    at=$version
    ((at > far))
    post "$LEADER" /advance "{\"version\":$((2 * far))}"
    refused 409 conflict not_applied
    put "$LEADER" k second -H "If-Match: \"$at\""
    for node in node1 node2 node3; do
        serves_value "$node" k "$version"
        http GET "$node" "/kv/k?at=$at"
        holds '.value == "first"'
        (($(http_header RaftKV-Index) >= at))
        http GET "$node" "/kv/k?consistency=stale&min_index=$((far + 9999))&timeout=100ms"
        refused 504 timeout
        http GET "$node" "/watch?from=$at&wait=0s"
        holds "[.events[].version] == [$at, $version]"
        http GET "$node" '/kv/k?at=3'
        refused 410 compacted
    done
    ctl lock job -- sh -c '[ "$RAFTKV_LOCK_VERSION" -gt "$0" ]' "$far"
    etcd_ctl lock other true
    ctl doctor
    ask "$LEADER" /status | jq -e "[.. | numbers | select(. >= $far and . < 2 * $far)] == []"
    ask "$LEADER" /metrics | awk '/^raftkv_.*_index / { seen++; if ($2 > 1000) exit 1 } END { if (!seen) exit 1 }'

    http GET "$FOLLOWER" /debug/cluster
    holds '[.. | .op? | strings] | any(. == "advance")'

    # This log still has the entry that raised the version.
    kill_node "$FOLLOWER"
    check data "$(data_dir_of "$FOLLOWER")"
    check replay "$(data_dir_of "$FOLLOWER")"
    restart_node "$FOLLOWER"
    wait_ready

    put_many "$LEADER" many 1 200
    put "$LEADER" k third
    for node in node1 node2 node3; do log_compacted "$node" 50; done
    start_standby node4
    ctl member add node4 "$(url_of node4)"
    wait_until "$E2E_WAIT_SECONDS" serves_value node4 k "$version"
    assert_equal "$(metric_of node4 raftkv_snapshots_installed_total)" 1
    check replicas --endpoints "$(endpoints)" --rows
    ctl backup b.db
    check backup b.db
    for node in node1 node2 node3 node4; do kill_node "$node"; done
    check data "$(data_dir_of node1)"
    check data "$(data_dir_of node4)"
    for node in node1 node2 node3 node4; do restart_node "$node"; done
    wait_ready
    serves_value node1 k "$version"
    at=$version
    put node2 k fourth
    ((version > at && version < at + 100))

    prepare_node node5
    "$RAFTKV_BIN/raftkv-node" restore --data-dir "$(data_dir_of node5)" b.db
    start_node node5
    wait_ready node5
    serves_value node5 k "$at"
    put node5 k restored
    ((version > at))
}
