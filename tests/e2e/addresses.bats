# Members that come back elsewhere: with the same data directory, and another port or host.
# shellcheck disable=SC2016,SC2030,SC2031,SC2154,SC2317
load helper
load api
load cluster

# --cluster would name it at its former port, and goes.
move_node() { # NAME [FLAG…]: it must not run
    local dir port i command
    dir=$(node_dir "$1")
    free_port port
    echo "$port" >"$dir/port"
    mapfile -d '' -t command <"$dir/command"
    for ((i = 0; i < ${#command[@]}; i++)); do
        [ "${command[i]}" != --cluster ] || unset "command[i]" "command[++i]"
    done
    printf '%s\0' "${command[@]}" >"$dir/command"
    restart_node "$1" --port "$port" "${@:2}"
}

known_at() { # NAME URL [NODE]: by the member list of that node, default the leader
    [ "$(curl -s --max-time 2 "$(url_of "${3:-$(leader)}")/members" |
        jq -r ".members[] | select(.name == \"$1\") | .url")" = "$2" ]
}

in_log_at() { # NAME URL NODE: as that node's log has it, whoever leads
    [ "$(curl -s --max-time 2 "$(url_of "$3")/debug/raft" |
        jq -r ".logged_addresses[] | select(.name == \"$1\") | .url")" = "$2" ]
}

writes_through() { # NODE KEY
    http PUT "$1" "/kv/$2?timeout=5s" --data-binary x
    [ "$http_status" = 200 ]
}

@test "one of three comes back at another port, and its cluster knows it there" {
    local moved name
    start_cluster 3
    moved=$(followers | head -n 1)
    kill_node "$moved"
    move_node "$moved"
    wait_ready "$moved"
    for name in $(running_nodes); do
        wait_until "$E2E_WAIT_SECONDS" in_log_at "$moved" "$(url_of "$moved")" "$name"
    done
    grep -q 'address changed.*now=' "$(log_of "$moved")"
    # It leads, and everybody reaches it.
    wait_until "$E2E_WAIT_SECONDS" handed_over "$(leader)" "{\"to\":\"$moved\"}"
    for name in $(running_nodes); do
        wait_until "$E2E_WAIT_SECONDS" writes_through "$name" "by-$name"
    done
    same_everywhere
}

@test "a member that has moved is found by a leader that joined while it was away" {
    start_cluster 3
    kill_node node3
    start_standby node4
    wait_until "$E2E_WAIT_SECONDS" ctl member add node4 "$(url_of node4)"
    wait_until "$E2E_WAIT_SECONDS" role_is node4 voter
    wait_until "$E2E_WAIT_SECONDS" ctl leader transfer node4
    move_node node3
    wait_ready node3
    wait_until "$E2E_WAIT_SECONDS" in_log_at node3 "$(url_of node3)" node4
}

# New ports for all nodes, each told of the others by --cluster.
move_all() {
    local name port list=
    for name in $(all_nodes); do
        ! node_runs "$name" || kill_node "$name"
        free_port port
        echo "$port" >"$(node_dir "$name")/port"
        list=$list,$name=$(url_of "$name")
    done
    for name in $(all_nodes); do
        restart_node "$name" --port "$(port_of "$name")" --cluster "${list#,}"
    done
}

@test "all three move at once: the URLs of --cluster are tried, and the log has them soon" {
    local name other
    start_cluster 3
    put node1 a x
    move_all
    wait_ready
    for name in node1 node2 node3; do
        for other in node1 node2 node3; do
            wait_until "$E2E_WAIT_SECONDS" in_log_at "$name" "$(url_of "$name")" "$other"
        done
        wait_until "$E2E_WAIT_SECONDS" writes_through "$name" "by-$name"
    done
    http GET node2 '/kv/a?raw'
    [ "$http_body" = x ]
    same_everywhere
}

@test "all move at once although one has missed the removal of a member" {
    start_cluster 4
    stop_node node3
    wait_until "$E2E_WAIT_SECONDS" ctl member remove node4
    ! node_runs node4 || kill_node node4
    rm -r "$(node_dir node4)"
    move_all
    wait_ready node1 node2 node3
}

@test "what --cluster says does not win over the log: a list of former URLs changes nothing" {
    local former
    start_cluster 3
    former=node1=$(url_of node1),node3=$(url_of node3)
    move_all
    wait_ready
    wait_until "$E2E_WAIT_SECONDS" in_log_at node1 "$(url_of node1)" node2
    wait_until "$E2E_WAIT_SECONDS" in_log_at node3 "$(url_of node3)" node2
    kill_node node2
    restart_node node2 --cluster "$former,node2=$(url_of node2)"
    wait_ready
    known_at node1 "$(url_of node1)"
    known_at node3 "$(url_of node3)"
    wait_until "$E2E_WAIT_SECONDS" writes_through node2 b
}

@test "a node tried out at 127.0.0.1 gets another address, and others that join reach it there" {
    local first second
    start_node node1
    wait_ready node1
    put node1 a x
    stop_node node1
    restart_node node1 --host 127.0.0.2
    first=http://127.0.0.2:$(port_of node1)
    start_node node2 --host 127.0.0.3 --join "$first"
    second=http://127.0.0.3:$(port_of node2)
    wait_until "$E2E_WAIT_SECONDS" writes_through "$second" b
    http GET "$second" /members
    holds '.members | map(.url) | sort == [$first, $second]' --arg first "$first" --arg second "$second"
}

leads_alone() { # NODE: it says so, whoever reaches it
    [ "$(ask "$1" /node 2 | field .state)" = leader ]
}

@test "a leader that the others do not reach hands over, and says why" {
    local lost nowhere gone name code
    start_cluster 3
    lost=$(followers | head -n 1)
    gone=$(leader)
    kill_node "$lost"
    free_port nowhere
    move_node "$lost" --advertise "http://127.0.0.1:$nowhere"
    wait_until "$E2E_WAIT_SECONDS" grep -q 'not reached' "$(log_of "$lost")"
    [[ $(curl -s "$(url_of "$lost")/readyz?verbose") =~ --take-over\ ([0-9a-f]{16}) ]]
    code=${BASH_REMATCH[1]}
    kill_node "$lost"
    restart_node "$lost" --take-over "$code"
    # It alone can win now.
    kill_node "$gone"
    wait_until "$E2E_WAIT_SECONDS" leads_alone "$lost"
    restart_node "$gone"
    wait_until "$E2E_WAIT_SECONDS" grep -q 'leadership handed over' "$(log_of "$lost")"
    for name in node1 node2 node3; do
        [ "$name" = "$lost" ] || wait_until "$E2E_WAIT_SECONDS" writes_through "$name" "by-$name"
    done
    in_log_at "$lost" "http://127.0.0.1:$nowhere" "$gone" && return 1
    # With a right --advertise it is a member like the others again.
    kill_node "$lost"
    restart_node "$lost" --advertise "$(url_of "$lost")"
    wait_ready
    wait_until "$E2E_WAIT_SECONDS" in_log_at "$lost" "$(url_of "$lost")" "$gone"
}

@test "a leader that the others do not reach any more hands over; who cannot reach its leader is not ready" {
    local old name
    start_cluster 3 --enable-faults
    old=$(leader)
    reached() { grep -q 'x' <(curl -s --max-time 2 "$(url_of "$old")/kv/reached?raw"); }
    put "$(followers | head -n 1)" reached x
    wait_until "$E2E_WAIT_SECONDS" reached
    name=$(followers | head -n 1)
    post "$name" /faults "{\"kind\":\"drop\",\"peer\":\"$old\"}"
    replied 200
    not_ready() { http GET "$name" /readyz && [[ $http_body == *"does not reach it at"* ]]; }
    wait_until "$E2E_WAIT_SECONDS" not_ready
    [ "$(leader)" = "$old" ] # most others do
    run ctl --endpoints "$(url_of "$name")" doctor
    assert_failure 4
    assert_output --regexp "^$name: .*does not reach it at $(url_of "$old")"
    assert_output --partial --advertise
    refute_output --partial 'but does not answer the leader'
    for name in $(followers); do
        post "$name" /faults "{\"kind\":\"drop\",\"peer\":\"$old\"}"
    done
    wait_until "$E2E_WAIT_SECONDS" grep -q 'leadership handed over' "$(log_of "$old")"
    for name in $(all_nodes); do
        [ "$name" = "$old" ] || wait_until "$E2E_WAIT_SECONDS" writes_through "$name" "by-$name"
    done
}

@test "member add and member replace of one that only moved" {
    local moved
    start_cluster 3
    moved=$(followers | head -n 1)
    kill_node "$moved"
    move_node "$moved"
    wait_ready "$moved"
    wait_until "$E2E_WAIT_SECONDS" known_at "$moved" "$(url_of "$moved")"
    run -0 ctl member replace "$moved" "$moved" "$(url_of "$moved")"
    assert_output --partial 'the cluster detects that automatically'
    run ctl member add "$moved" "$(url_of "$moved")"
    assert_success
    known_at "$moved" "$(url_of "$moved")"
}


# Names as our nodes alone see them; no server is asked for any.
names() { # LINE…
    printf '%s\n' '127.0.0.1 localhost' "$@" >"$BATS_TEST_TMPDIR/hosts"
}

begin_names() {
    unshare -m true 2>/dev/null || skip "needs mount namespaces"
    echo 'hosts: files' >"$BATS_TEST_TMPDIR/nsswitch.conf"
    export NODE_PROGRAM=$BATS_TEST_TMPDIR/named-node
    cat >"$NODE_PROGRAM" <<EOF
#!/bin/sh
[ -n "\$named" ] || named=yes exec unshare -m "\$0" "\$@"
mount --bind "$BATS_TEST_TMPDIR/hosts" /etc/hosts
mount --bind "$BATS_TEST_TMPDIR/nsswitch.conf" /etc/nsswitch.conf
exec "$RAFTKV_BIN/\${program:-raftkv-node}" "\$@"
EOF
    chmod +x "$NODE_PROGRAM"
}

ready_at() { # URL
    curl -sf --max-time 2 -o /dev/null "$1/readyz"
}

@test "a name that gets another address is looked up anew at once; a loopback address beside names is said" {
    local port list i started
    begin_names
    names '127.0.0.2 node1.test' '127.0.0.3 node2.test'
    free_port port
    list=node1=http://node1.test:$port,node2=http://node2.test:$port,node3=http://127.0.0.4:$port
    for i in 1 2 3; do
        prepare_node "node$i"
        echo "$port" >"$(node_dir "node$i")/port"
    done
    start_node node1 --host 127.0.0.2 --insecure --advertise "http://node1.test:$port" --cluster "$list"
    start_node node2 --host 127.0.0.3 --insecure --advertise "http://node2.test:$port" --cluster "$list"
    start_node node3 --host 127.0.0.4 --cluster "$list"
    for i in 2 3 4; do
        wait_until "$E2E_WAIT_SECONDS" ready_at "http://127.0.0.$i:$port"
    done
    wait_until "$E2E_WAIT_SECONDS" grep -q 'loopback address.*member=node3.*let node3 advertise' "$(log_of node1)"
    kill_node node2
    names '127.0.0.2 node1.test' '127.0.0.5 node2.test'
    started=$SECONDS
    restart_node node2 --host 127.0.0.5
    wait_until "$E2E_WAIT_SECONDS" ready_at "http://127.0.0.5:$port"
    # Two exchange their addresses: whoever answers under a name is somebody else for a while.
    kill_node node1
    kill_node node2
    names '127.0.0.5 node1.test' '127.0.0.2 node2.test'
    restart_node node1 --host 127.0.0.5
    restart_node node2 --host 127.0.0.2
    wait_until "$E2E_WAIT_SECONDS" ready_at "http://127.0.0.5:$port"
    wait_until "$E2E_WAIT_SECONDS" ready_at "http://127.0.0.2:$port"
    [ $((SECONDS - started)) -lt 30 ] # libcurl would keep the former addresses for a minute
}

@test "a running client follows a name that gets another address, and keeps that while the name has none" {
    local port seen=$BATS_TEST_TMPDIR/seen
    begin_names
    names '127.0.0.1 node1.test'
    start_node node1 --allowed-hosts node1.test
    wait_ready node1
    port=$(port_of node1)
    program=raftkv-ctl "$NODE_PROGRAM" --endpoints "node1.test:$port" watch k >"$seen" 3>&- 4>&- &
    echo $! >>"$BATS_TEST_TMPDIR/scripted.pids"
    arrives() { curl -sf -o /dev/null -X PUT -d "$*" "http://$1:$port/kv/k" && grep -qF "$*" "$seen"; }
    wait_until "$E2E_WAIT_SECONDS" arrives 127.0.0.1
    kill_node node1
    names '127.0.0.2 node1.test'
    restart_node node1 --host 127.0.0.2
    wait_until 45 arrives 127.0.0.2 # libcurl would keep the former address for a minute
    kill_node node1
    names
    restart_node node1 --host 127.0.0.2
    wait_until "$E2E_WAIT_SECONDS" arrives 127.0.0.2 again
}

@test "health and node ask each address of a host name" {
    local port
    begin_names
    names '127.0.0.1 all.test' '127.0.0.2 all.test'
    echo 'multi on' >"$BATS_TEST_TMPDIR/host.conf"
    start_node node1 --allowed-hosts all.test
    wait_ready node1
    port=$(port_of node1)
    named_ctl() { RESOLV_HOST_CONF=$BATS_TEST_TMPDIR/host.conf program=raftkv-ctl "$NODE_PROGRAM" --endpoints "all.test:$port" "$@"; }
    run -4 named_ctl health
    assert_line --regexp "^http://all.test:$port at 127.0.0.1 +ok "
    assert_line --regexp "^http://all.test:$port at 127.0.0.2 +no answer "
    run -4 named_ctl node
    assert_line --regexp "^endpoint +http://all.test:$port at 127.0.0.1$"
    assert_line --partial 'node 127.0.0.2: '
}
