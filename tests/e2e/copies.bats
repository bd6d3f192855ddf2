# Nodes that run on copies of a member's data directory, and nodes whose options list another cluster. The simulator's layout
# `clones` has the restarts in any order.
# shellcheck disable=SC2016,SC2030,SC2031,SC2154,SC2317
load helper
load api
load cluster
load etcd
load dropin

copy_directory() { # FROM TO: it is stopped meanwhile
    prepare_node "$2"
    stop_node "$1"
    cp -aT "$(data_dir_of "$1")" "$(data_dir_of "$2")"
    restart_node "$1"
}

# raftkv-etcd gives etcd's own checks to any other client.
checks_of() { curl -s --max-time 2 -A raftkv/0 "$(url_of "$1")/readyz?verbose"; }
says() { [[ $(checks_of "$1") == *"$2"* ]]; } # NAME TEXT
refuses() { wait_until "$E2E_WAIT_SECONDS" says "$1" 'has a copy of its data directory'; }
urls() { for name; do url_of "$name"; done | paste -sd,; }

doctor_says() { # CAUSE NAME…
    run -4 ctl --endpoints "$(urls "${@:2}")" --output json doctor
    [ "$(field "[.findings[] | select(.cause == \"$1\")] | length" <<<"$output")" = 1 ] || fail_with "$output"
}

url_in_list() { # NODE NAME
    ask "$1" /members | field ".members[] | select(.name == \"$2\") | .url"
}

@test "a copy beside its original stays out when that is down, until the operator lets it take over" {
    local code
    start_cluster 3
    copy_directory node3 copy
    wait_ready node1 node2 node3
    start_node copy --node-id node3
    refuses copy
    wait_until "$E2E_WAIT_SECONDS" says node1 'runs on a copy of the data directory of node3'
    doctor_says member_copied node1
    doctor_says runs_on_copy node1 copy
    doctor_says runs_on_copy copy
    [ "$(metric_of copy raftkv_identity_conflicts)" = 1 ]
    [ "$(metric_of node1 raftkv_identity_conflicts)" = 1 ]
    code=$(checks_of copy | grep -o -- '--take-over [0-9a-f]*' | cut -d' ' -f2)

    kill_node node3
    kill_node copy
    restart_node copy --take-over 0123456789abcdef
    refuses copy
    http PUT copy /kv/stray --data-binary x
    [ "$http_status" = 503 ]
    wait_until "$E2E_WAIT_SECONDS" put_answers node1 200
    [ "$(url_in_list node1 node3)" = "$(url_of node3)" ]

    kill_node copy
    restart_node copy --take-over "$code"
    wait_ready copy
    [ "$(url_in_list node1 node3)" = "$(url_of copy)" ]
    # The original is now the one too many.
    restart_node node3
    refuses node3
    wait_ready copy
}

# node2 misses a write, and knows nothing against the copy. In the end only these two run.
start_older_copy_in_outage() { # [FLAG…]
    start_cluster 3 "$@"
    stop_node node2
    copy_directory node3 copy
    wait_until "$E2E_WAIT_SECONDS" put_answers node1 200
    put node1 paid x
    kill_node node1
    kill_node node3
    restart_node node2
    start_node copy --node-id node3
    wait_until "$E2E_WAIT_SECONDS" says copy 'may be an older copy'
}

@test "an older copy elects no leader during an outage" {
    start_older_copy_in_outage
    http PUT node2 '/kv/stray?timeout=2s' --data-binary x
    [ "$http_status" = 503 ]
    restart_node node1
    wait_ready node1 node2
    http GET node2 '/kv/paid?raw'
    [ "$http_body" = x ]
}

@test "nor does it on the strength of answers from before the write" {
    local name
    start_cluster 3
    for name in node1 node2 node3; do kill_node $name; done
    prepare_node copy
    cp -aT "$(data_dir_of node3)" "$(data_dir_of copy)"
    restart_node node1
    start_node copy --node-id node3
    wait_until "$E2E_WAIT_SECONDS" grep -q 'member moved' "$(log_of node1)"
    pause_node copy
    restart_node node3
    wait_until "$E2E_WAIT_SECONDS" put_answers node3 200
    put node3 paid x
    kill_node node3
    pause_node node1
    restart_node node2
    wait_until "$E2E_WAIT_SECONDS" says node2 leader
    resume_node copy
    http PUT node2 '/kv/stray?timeout=2s' --data-binary x
    [ "$http_status" = 503 ]
    resume_node node1
    wait_ready node1 node2
    http GET node2 '/kv/paid?raw'
    [ "$http_body" = x ]
}

@test "nor does it while the member that has the write is at a new address too" {
    local list
    start_older_copy_in_outage
    prepare_node moved
    cp -aT "$(data_dir_of node1)" "$(data_dir_of moved)"
    list=node1=$(url_of moved),node2=$(url_of node2),node3=$(url_of copy)
    start_node moved --node-id node1 --cluster "$list"
    wait_ready node2
    http GET node2 '/kv/paid?raw'
    [ "$http_body" = x ]
}

@test "nor does it while the member that has the write runs the last release" {
    build_release "$LAST_RELEASE"
    start_older_copy_in_outage --data-format 6
    NODE_PROGRAM=$old_node start_node node1 --election-timeout 1500ms
    wait_ready node2
    http GET node2 '/kv/paid?raw'
    [ "$http_body" = x ]
}

@test "nor does it if the member that has the write was a learner when the copy was made" {
    start_cluster 2
    start_node node3 --waiting
    ctl --endpoints "$(urls node1 node2)" member add --learner node3 "$(url_of node3)"
    wait_ready node3
    copy_directory node2 copy
    wait_ready node1 node2
    ctl --endpoints "$(urls node1 node2)" member promote node3
    kill_node node1
    wait_until "$E2E_WAIT_SECONDS" put_answers node2 200
    put node2 paid x
    kill_node node2
    kill_node node3
    restart_node node1
    start_node copy --node-id node2
    wait_until "$E2E_WAIT_SECONDS" says copy 'may be an older copy'
    http PUT node1 '/kv/stray?timeout=2s' --data-binary x
    restart_node node3
    wait_ready node1 node3
    http GET node1 '/kv/paid?raw'
    [ "$http_body" = x ]
}

@test "nor does it if its first leader is lost before it has passed on the write" {
    start_older_copy_in_outage --enable-faults
    restart_node node1 --election-timeout 1s
    wait_until "$E2E_WAIT_SECONDS" says node1 leader
    post node1 /faults '{"kind":"delay","peer":"*","delay_ms":300}'
    wait_until "$E2E_WAIT_SECONDS" grep -q leader=node1 "$(log_of copy)"
    kill_node node1
    http PUT node2 '/kv/stray?timeout=2s' --data-binary x
    restart_node node1
    wait_ready node1 node2
    http GET node2 '/kv/paid?raw'
    [ "$http_body" = x ]
}

# bats test_tags=full
@test "a copy follows no leader that alone knows of it" {
    local name leader others=()
    start_cluster 3 --election-timeout 2s
    leader=$(wait_leader)
    for name in node1 node2 node3; do [ "$name" = "$leader" ] || others+=("$name"); done
    kill_node "${others[0]}"
    kill_node "${others[1]}"
    prepare_node copy
    cp -aT "$(data_dir_of "${others[1]}")" "$(data_dir_of copy)"
    start_node copy --node-id "${others[1]}"
    http PUT "$leader" '/kv/stray?timeout=3s' --data-binary x
    [ "$http_status" != 200 ]
    # By now the leader has stepped down, and passes its entry of the move on to the copy.
    http PUT "$leader" '/kv/stray?timeout=5s' --data-binary x
    [ "$http_status" != 200 ]
    restart_node "${others[0]}"
    wait_ready copy
}

@test "a member that has logged a move refuses the former directory" {
    start_cluster 3
    put node1 key x
    stop_node node3
    rm -f "$(data_dir_of node3)/raft.copies" # as in a directory of 0.5.0
    prepare_node moved
    cp -aT "$(data_dir_of node3)" "$(data_dir_of moved)"
    start_node moved --node-id node3
    wait_until "$E2E_WAIT_SECONDS" grep -qs '^,' "$(data_dir_of node2)/raft.copies" # a move that counts
    kill_node node2
    kill_node node1
    kill_node moved
    restart_node node2
    restart_node node3
    refuses node3
}

# bats test_tags=full
@test "a member that cannot reach the new address refuses the former directory, although the log lacks the move" {
    local name lead blind mover others=()
    start_cluster 3 --enable-faults
    lead=$(leader)
    for name in node1 node2 node3; do [ "$name" = "$lead" ] || others+=("$name"); done
    blind=${others[0]} mover=${others[1]}
    prepare_node first
    prepare_node second
    kill_node "$mover"
    mv -T "$(data_dir_of "$mover")" "$(data_dir_of first)"
    start_node first --node-id "$mover"
    wait_ready first
    kill_node first
    post "$blind" /faults '{"kind":"names"}'
    cp -aT "$(data_dir_of first)" "$(data_dir_of second)"
    start_node second --node-id "$mover" --advertise "http://localhost:$(port_of second)"
    wait_ready second
    kill_node "$blind"
    put "$lead" paid x
    kill_node "$lead"
    kill_node second
    restart_node "$blind"
    restart_node first
    refuses first
}

# bats test_tags=full
@test "a member whose record of moves is damaged elects no leader with one other voter" {
    start_cluster 3
    wait_until "$E2E_WAIT_SECONDS" test -s "$(data_dir_of node1)/raft.copies"
    kill_node node1
    kill_node node2
    kill_node node3
    printf x | dd of="$(data_dir_of node1)/raft.copies" conv=notrunc status=none
    restart_node node1
    restart_node node2
    wait_until "$E2E_WAIT_SECONDS" says node1 'may be an older copy'
    grep -q 'raft.copies is damaged' "$(log_of node1)"
    wait_until "$E2E_WAIT_SECONDS" checks_of node2
    http PUT node2 '/kv/stray?timeout=2s' --data-binary x
    [ "$http_status" = 503 ]
    restart_node node3
    wait_ready node1 node2 node3
}

# The log of raftkv-etcd keeps the former address, and the former directory does not know the new member.
# bats test_tags=full
@test "raftkv-etcd: a member that has joined after a move gets no vote from the former directory" {
    local list
    start_members 3
    list=$(initial_cluster m1 m2 m3)
    stop_node m3
    prepare_node moved
    cp -aT "$(data_dir_of m3)" "$(data_dir_of moved)"
    start_member moved --name=m3
    wait_healthy moved
    wait_until "$E2E_WAIT_SECONDS" etcd_ctl_at m2 member add m4 --peer-urls="$(peer_url_of m4)"
    start_member m4 --initial-cluster="$list,$(initial_cluster m4)" --initial-cluster-state=existing
    wait_healthy m4
    wait_until "$E2E_WAIT_SECONDS" etcd_ctl_at m2 member remove "$(etcd_ctl_at m2 member list | awk -F, '/ m1,/ { print $1 }')"
    wait_exit m1
    wait_until "$E2E_WAIT_SECONDS" etcd_ctl_at m4 put before x
    kill_node m4
    wait_until "$E2E_WAIT_SECONDS" etcd_ctl_at m2 put paid x
    kill_node m2
    kill_node moved
    restart_node m3
    restart_node m4
    wait_until "$E2E_WAIT_SECONDS" checks_of m3
    wait_until "$E2E_WAIT_SECONDS" checks_of m4
    run ! etcd_ctl_at m4 --command-timeout=4s put stray x
    restart_node m2
    wait_healthy m2 m4
    assert_equal "$(etcd_ctl_at m4 get --print-value-only paid)" x
}

# bats test_tags=full
@test "a node from a cluster of copies neither passes for its member nor expels the originals" {
    local i list=
    start_cluster 3
    for i in 1 2 3; do kill_node node$i; done
    for i in 1 2 3; do
        prepare_node copy$i
        cp -aT "$(data_dir_of node$i)" "$(data_dir_of copy$i)"
        list+=,node$i=$(url_of copy$i)
    done
    for i in 1 2 3; do start_node copy$i --node-id node$i --cluster "${list#,}"; done
    wait_ready copy1 copy2 copy3
    for i in 1 2 3; do kill_node copy$i; done
    for i in 1 2; do restart_node node$i; done
    wait_ready node1 node2
    start_node copy3 --node-id node3 --cluster "node1=$(url_of node1),node2=$(url_of node2),node3=$(url_of copy3)"
    wait_until "$E2E_WAIT_SECONDS" says copy3 leader
    http PUT copy3 '/kv/stray?timeout=4s' --data-binary x
    [ "$http_status" = 503 ]
    [ "$(url_in_list node1 node3)" = "$(url_of node3)" ]
    restart_node node3
    wait_ready node1 node2 node3
}

# bats test_tags=full
@test "former directories that list the new addresses of a whole cluster are refused" {
    local i list=
    start_cluster 3
    for i in 1 2 3; do kill_node node$i; done
    for i in 1 2 3; do
        prepare_node moved$i
        cp -aT "$(data_dir_of node$i)" "$(data_dir_of moved$i)"
        list+=,node$i=$(url_of moved$i)
    done
    for i in 1 2 3; do start_node moved$i --node-id node$i --cluster "${list#,}"; done
    wait_ready moved1 moved2 moved3
    for i in 1 2; do start_node node$i --cluster "node$i=$(url_of node$i),node3=$(url_of moved3)"; done
    refuses node1
    refuses node2
    wait_ready moved1 moved2 moved3
}

# bats test_tags=full
@test "a member moves twice although its log is truncated after the first move" {
    local name lead
    start_cluster 3 --enable-faults
    lead=$(leader)
    post "$lead" /faults '{"kind":"isolate"}'
    curl -s -Z --parallel-immediate -X PUT -d x "$(url_of "$lead")/kv/lost[1-30]?timeout=1s" >/dev/null 2>&1
    kill_node "$lead"
    prepare_node first
    prepare_node second
    mv -T "$(data_dir_of "$lead")" "$(data_dir_of first)"
    start_node first --node-id "$lead"
    wait_ready first
    for name in $(running_nodes); do kill_node "$name"; done
    for name in node1 node2 node3; do [ "$name" = "$lead" ] || restart_node "$name"; done
    mv -T "$(data_dir_of first)" "$(data_dir_of second)"
    start_node second --node-id "$lead"
    wait_ready second
}

@test "raftkv-etcd: a member that loses its --initial flags has not moved" {
    local name command
    start_members 3
    for name in m1 m2 m3; do kill_node $name; done
    for name in m1 m2; do
        command=$(node_dir $name)/command
        sed -zi '/^--initial-/d' "$command"
        restart_node $name
    done
    wait_healthy m1 m2
}

@test "the operator lets a node at a new address vote although a voter is lost" {
    local code
    start_older_copy_in_outage
    doctor_says may_be_copy node2 copy
    [[ $output =~ --take-over[[:space:]]+([0-9a-f]{16}) ]] || fail_with "$output"
    code=${BASH_REMATCH[1]}
    grep -qF -e "--take-over $code" "$(log_of copy)"
    kill_node copy
    restart_node copy --take-over "$code"
    wait_ready node2 copy
}

@test "a decision does not count while the original runs, and its code is then used up" {
    local code
    start_node node1
    wait_ready node1
    copy_directory node1 copy
    wait_ready node1
    start_node copy --node-id node1
    refuses copy
    wait_until "$E2E_WAIT_SECONDS" says node1 'runs on a copy'
    code=$(checks_of copy | grep -o -- '--take-over [0-9a-f]*' | cut -d' ' -f2)
    kill_node copy
    restart_node copy --take-over "$code"
    refuses copy
    kill_node node1
    kill_node copy
    restart_node copy
    refuses copy
}

# bats test_tags=quick
@test "a copy that advertises the address of its original stays out" {
    start_cluster 3
    copy_directory node3 copy
    wait_ready node1 node2 node3
    start_node copy --node-id node3 --advertise "$(url_of node3)"
    refuses copy
    wait_ready node1 node2 node3
}

@test "a Raft message counts only from the node that is that member" {
    local cluster from to term
    start_cluster 3
    http GET node1 /node
    cluster=$(http_header RaftKV-Cluster) to=$(field .id <<<"$http_body") term=$(field .term <<<"$http_body")
    from=$(ask node2 /node | field .id)
    http POST node1 /raft/message -H 'Content-Type: application/json' -H 'RaftKV-Run: 0123456789abcdef' --data-binary \
        "{\"v\":1,\"cluster\":\"$cluster\",\"type\":\"vote\",\"from\":\"$from\",\"to\":\"$to\",\"term\":$((term + 100)),\"last_index\":1000,\"last_term\":$term,\"transfer\":true}"
    [[ $http_body == *'has not verified that the sender'* ]] || fail_with "$http_body"
    [ "$(term_of node1)" -lt $((term + 100)) ]
}

@test "raftkv-etcd: a copy stays out until RAFTKV_TAKE_OVER, or until it is forced to stand alone" {
    local code
    start_members 3
    copy_directory m3 copy
    prepare_node alone
    cp -aT "$(data_dir_of copy)" "$(data_dir_of alone)"
    wait_healthy m1 m2 m3
    start_member copy --name=m3
    start_member alone --name=m3
    refuses copy
    refuses alone
    doctor_says runs_on_copy m1 copy
    refute_output --partial -- --take-over
    code=$(checks_of copy | grep -o 'RAFTKV_TAKE_OVER=[0-9a-f]*' | cut -d= -f2)
    stop_node alone
    restart_node alone --force-new-cluster
    wait_healthy alone
    stop_node m3
    stop_node copy
    RAFTKV_TAKE_OVER=$code restart_node copy
    wait_healthy m1 m2 copy
}

@test "nodes that have each run alone say that their list names another cluster" {
    local name list=
    for name in node1 node2; do
        start_node "$name"
        list=$list,$name=$(url_of "$name")
    done
    wait_ready node1 node2
    for name in node2 node1; do
        stop_node "$name"
        restart_node "$name" --cluster "${list#,}"
        wait_ready "$name"
    done
    wait_until "$E2E_WAIT_SECONDS" says node1 "--cluster lists $(url_of node2), but the node there belongs to another cluster"
    grep -q 'listed node is no member' "$(log_of node1)"
    doctor_says listed_node_apart node1
    assert_output --partial "$(data_dir_of node1) comes from an earlier start"
    # The advice.
    for name in node1 node2; do
        stop_node "$name"
        mv "$(data_dir_of "$name")" "$(node_dir "$name")/former"
    done
    for name in node1 node2; do restart_node "$name"; done
    wait_ready node1 node2
    [ "$(metric_of node1 raftkv_voters)" = 2 ]
}

@test "raftkv-etcd: so do members that have equal ids from equal flags, and doctor blames no copy" {
    local name nowhere
    free_port nowhere
    for name in m1 m2; do
        start_member "$name" --initial-advertise-peer-urls="http://127.0.0.1:$nowhere"
    done
    wait_healthy m1 m2
    for name in m2 m1; do
        stop_node "$name"
        start_member "$name" --initial-cluster="$(initial_cluster m1 m2)"
        wait_healthy "$name"
    done
    wait_until "$E2E_WAIT_SECONDS" says m1 'under the same member id'
    wait_until "$E2E_WAIT_SECONDS" says m2 '--initial-cluster lists'
    doctor_says listed_node_apart m1
    run -4 ctl --endpoints "$(urls m1 m2)" doctor
    refute_output --partial 'copies of one data directory'
}

@test "a copy stays out of a cluster of the last release, which can still use the directory" {
    build_release "$LAST_RELEASE"
    NODE_PROGRAM=$old_node start_cluster 3
    copy_directory node3 copy
    wait_ready node1 node2 node3
    start_node copy --node-id node3
    refuses copy
    kill_node node3
    wait_until "$E2E_WAIT_SECONDS" put_answers node1 200
    [ "$(url_in_list node1 node3)" = "$(url_of node3)" ]
    kill_node copy
    NODE_PROGRAM=$old_node start_node copy --node-id node3
    wait_ready copy
}

# bats test_tags=full
@test "in format 7, a copy that runs the last release elects no leader during an outage" {
    build_release "$LAST_RELEASE"
    start_cluster 3 --data-format 6
    copy_directory node3 copy
    wait_ready node1 node2 node3
    wait_until "$E2E_WAIT_SECONDS" ctl --endpoints "$(urls node1 node2 node3)" upgrade --yes
    wait_until "$E2E_WAIT_SECONDS" put_answers node2 200
    stop_node node2
    wait_until "$E2E_WAIT_SECONDS" put_answers node1 200
    kill_node node1
    kill_node node3
    restart_node node2
    NODE_PROGRAM=$old_node start_node copy --node-id node3
    wait_until "$E2E_WAIT_SECONDS" says node2 'runs on a copy'
    [ "$(url_in_list node2 node3)" = "$(url_of node3)" ]
    http PUT node2 '/kv/stray?timeout=2s' --data-binary x
    [ "$http_status" = 503 ]
}

# bats test_tags=full
@test "raftkv-etcd: the move of a lone member counts when a member is added, although it has restarted" {
    start_member m1
    wait_healthy m1
    wait_until "$E2E_WAIT_SECONDS" test -s "$(data_dir_of m1)/raftkv/raft.copies"
    stop_node m1
    prepare_node moved
    cp -aT "$(data_dir_of m1)" "$(data_dir_of moved)"
    start_member moved --name=m1
    wait_healthy moved
    stop_node moved
    restart_node moved
    wait_healthy moved
    wait_until "$E2E_WAIT_SECONDS" etcd_ctl_at moved member add m2 --peer-urls="$(peer_url_of m2)"
    wait_until "$E2E_WAIT_SECONDS" grep -q '^,' "$(data_dir_of moved)/raftkv/raft.copies" # a move that counts
}

@test "members remember the claim of a copy that runs the last release, across their restarts" {
    local name
    build_release "$LAST_RELEASE"
    start_cluster 3 --data-format 6
    copy_directory node3 copy
    wait_ready node1 node2 node3
    NODE_PROGRAM=$old_node start_node copy --node-id node3
    for name in node1 node2; do
        wait_until "$E2E_WAIT_SECONDS" grep -qsF "$(url_of copy)" "$(data_dir_of $name)/raft.copies"
    done
    doctor_says cloned_directory node1 copy
    for name in node1 node2 node3; do kill_node $name; done
    for name in node1 node2; do restart_node $name; done
    wait_ready node1 node2
    for name in node1 node2; do
        wait_until "$E2E_WAIT_SECONDS" says $name 'runs on a copy'
        [ "$(url_in_list $name node3)" = "$(url_of node3)" ]
    done
    restart_node node3
    wait_ready node3
}
