# The console, and the calls that it is made of.
# shellcheck disable=SC2016,SC2030,SC2031,SC2154,SC2317
load helper
load api
load cluster

surveyed() { # NODE FILTER [JQ_ARGUMENT…]
    http GET "$1" /debug/cluster && jq -e "${@:2}" <<<"$http_body" >/dev/null
}

# bats test_tags=browser
@test "a learner stops the leader, steps through the election, and sees a write thrown away" {
    three_nodes --enable-faults --election-timeout 2s
    visit learner "$LEADER"
}

# bats test_tags=browser
@test "an operator finds no faults to inflict, and keys that stay text" {
    three_nodes --election-timeout 2s
    visit operator "$FOLLOWER" "$(pid_of "$FOLLOWER")"
    post "$FOLLOWER" "/debug/members/$LEADER/faults" '{"kind":"pause"}'
    refused 403 forbidden not_applied
}

# bats test_tags=full,browser
@test "the console names a slow disk, and marks a broken link and a slow one" {
    three_nodes --enable-faults --election-timeout 2s
    visit timings "$LEADER"
}

# bats test_tags=full,browser
@test "the console draws no healthy link to a stopped member, and keeps its picture when its own node stops" {
    three_nodes --enable-faults --election-timeout 2s
    visit stopping "$FOLLOWER" "$FOLLOWER" "$(pid_of "$FOLLOWER")"
    wait_exit "$FOLLOWER" || [ $? = 137 ]
}

# bats test_tags=browser
@test "the console shows locks, follows keys, undoes changes and uses indexes" {
    start_node node1
    wait_ready
    put node1 old 'before the history' # which begins anew after a restore
    ctl backup "$BATS_TEST_TMPDIR/backup.db"
    stop_node node1
    prepare_node restored
    "$RAFTKV_BIN/raftkv-node" restore --data-dir "$(data_dir_of restored)" "$BATS_TEST_TMPDIR/backup.db"
    start_node restored
    wait_ready restored
    visit coordination restored
}

# bats test_tags=browser
@test "the editor keeps bytes, typed text and leases, merges conflicts, and an undo says what it selects" {
    start_node node1
    wait_ready
    visit editing node1
}

# bats test_tags=full,browser
@test "the console loses no edit, repeats no change, and lets the user choose what to undo" {
    start_node node1
    wait_ready
    visit safety node1
}

# bats test_tags=browser
@test "the console does not plan an undo from a node that may be behind" {
    start_cluster 2 --read-mode stale
    put node1 a old
    wait_until "$E2E_WAIT_SECONDS" curl -sf "$(url_of node1)/kv/a"
    kill_node node2
    visit behind node1
}

@test "a merge of two changes is right, or it is refused" {
    node --test "$REPO/tests/e2e/console_merge.mjs"
}

@test "the log view names transactions, counters, ranges and calls on leases" {
    local lease
    start_node node1
    wait_ready
    post node1 /leases '{"ttl":"1h"}'
    lease=$(the .lease)
    put node1 "a?lease=$lease" 1
    http POST node1 '/kv/n?add=1'
    post node1 /txn '{"if":[{"key":"c","absent":true}],"then":[{"op":"delete","key":"b"}],"else":[{"op":"get","key":"c"}]}'
    http DELETE node1 '/kv?prefix=z'
    post node1 "/leases/$lease/renew" ''
    http DELETE node1 "/leases/$lease"
    http GET node1 /debug/raft
    holds '.format == 7 and [.entries[] | select(.op and .op != "tick") | [.op, .key, .keys, .lease] | map(values)] ==
        [["upgrade"], ["grant"], ["put", "a", 1, $id], ["add", "n", 1], ["txn", "b", 2], ["delete_range", "z", 1],
         ["renew", $id], ["revoke", $id]]' --arg id "$lease"
}

@test "one call tells of all members, also of those that hang or are gone" {
    NODE_PROGRAM=$RAFTKV_TEST_BIN/raftkv-node start_cluster 3
    put node1 'a%FF' value
    wait_until "$E2E_WAIT_SECONDS" surveyed node1 '[.members[].view.entries[] | select(.key_base64 == "Yf8=")] | length == 3'
    put node1 "$(printf '%%E2%%82%%AC%.0s' {1..14})" value
    wait_until "$E2E_WAIT_SECONDS" surveyed node1 'any(.members[].view.entries[]?; .key == "€" * 13 and .key_bytes == 42)'
    http GET node1 /debug/cluster/trace
    holds 'any(.members[].view.decisions[]?; .kind == "STARTS")'
    pause_node node2
    kill_node node3
    wait_until "$E2E_WAIT_SECONDS" surveyed node1 '[.members[] | select(.view == null and .error != null).name] | sort == ["node2", "node3"]'
    stop_node node1 # while it waits for node2
}

@test "the removal of a member that hangs hides no other" {
    local names
    start_cluster 3 --election-timeout 2s
    http GET node1 /debug/cluster
    mapfile -t names < <(jq -r '.members[].name' <<<"$http_body")
    ctl leader transfer "${names[2]}"
    wait_until "$E2E_WAIT_SECONDS" surveyed "${names[2]}" 'all(.members[]; .view.leader == $name)' --arg name "${names[2]}"
    pause_node "${names[0]}"
    wait_until "$E2E_WAIT_SECONDS" surveyed "${names[2]}" '.members[0].answered_us < .members[1].asked_us' # a question is out
    http DELETE "${names[2]}" "/members/${names[0]}"
    wait_until "$E2E_WAIT_SECONDS" surveyed "${names[2]}" '.members | length == 2'
    holds '.members[0].error != "no answer yet"'
    kill_node "${names[0]}"
}

@test "all who look share one round of questions" {
    local began rounds
    start_cluster 3
    began=$(now_ms)
    rounds=$(curl -sf "$(url_of node1)/debug/cluster#[1-200]" | field .now_us | sort -u | wc -l)
    [ "$rounds" -ge 1 ]
    [ "$rounds" -le $((($(now_ms) - began) / 200 + 1)) ]
}

@test "/debug/kv writes a key that a path cannot name, with conditions, directly and through a relay" {
    local route old
    three_nodes --enable-faults --election-timeout 2s
    for route in /debug/kv "/debug/members/$LEADER/debug/kv"; do
        http PUT "$FOLLOWER" "$route?key=.." --data-binary one -H 'If-None-Match: *'
        replied 200
        holds '.key == ".."'
        old=$(the .version)
        http PUT "$FOLLOWER" "$route?key=.." --data-binary lost -H 'If-None-Match: *'
        refused 412 precondition_failed not_applied
        http PUT "$FOLLOWER" "$route?key=.." --data-binary two -H "If-Match: \"$old\""
        replied 200
        version=$(the .version)
        http PUT "$FOLLOWER" "$route?key=.." --data-binary lost -H "If-Match: \"$old\""
        refused 412 precondition_failed not_applied
        http DELETE "$FOLLOWER" "$route?key=.." -H "If-Match: \"$old\""
        refused 412 precondition_failed not_applied
        holds ".error.version == $version"
        http PUT "$FOLLOWER" "$route?key=..&timeout=1s" --data-binary lost
        refused 400 bad_request not_applied
        http PUT "$FOLLOWER" "$route" --data-binary lost
        refused 400 bad_request not_applied
        http GET "$FOLLOWER" /kv
        holds "[.items[] | [.key, .value, .version]] == [[\"..\", \"two\", $version]]"
        http DELETE "$FOLLOWER" "$route?key=.." -H "If-Match: \"$version\""
        replied 200
        http GET "$FOLLOWER" /kv
        holds '.items == []'
    done
}

@test "a node without a cluster has its page, too" {
    start_standby alone
    http GET alone /
    replied 200
    [[ $(http_header Content-Security-Policy) == "default-src 'none';"*"frame-ancestors 'none'"* ]]
    surveyed alone '.members | map([.name, .role, .view.state]) == [["alone", "none", "forming"]]'
}

@test "leaders that are paused or isolated through another member are replaced, and lose nothing" {
    local kind
    NODE_PROGRAM=$RAFTKV_TEST_BIN/raftkv-node start_cluster 3 --enable-faults
    begin_load -s
    for kind in pause isolate; do
        await_acks 50
        find_roles
        post "$FOLLOWER" "/debug/members/$LEADER/faults" "{\"kind\":\"$kind\"}"
        replied 200
        wait_until "$E2E_WAIT_SECONDS" other_leads "$LEADER"
        await_acks 50
        wait_until "$E2E_WAIT_SECONDS" surveyed "$LEADER" '.self as $me | ([.members[].view.term] | max) > (.members[] | select(.id == $me).view.term)'
        http GET "$FOLLOWER" "/debug/members/$LEADER/kv?consistency=stale&limit=1"
        if [ $kind = pause ]; then refused 503 shutting_down; else holds '.items | length == 1'; fi
        http DELETE "$FOLLOWER" "/debug/members/$LEADER/faults"
        replied 200
        wait_ready
    done
    end_load
    verify_load
    same_everywhere
    post node1 /debug/members/nobody/faults '{"kind":"pause"}'
    refused 404 not_found not_applied
    post node2 /faults '{"kind":"pause"}'
    stop_node node2
    post node1 /debug/members/node2/batch '{"ops":[{"op":"delete","key":"a"}]}'
    refused 503 no_leader not_applied
}
