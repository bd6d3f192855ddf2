# Membership changes that would leave no reachable majority are refused, unless they are forced.
# shellcheck disable=SC2016,SC2030,SC2031,SC2154,SC2317
load helper
load api
load cluster

# Sets lead, and first and second, the followers.
three() { # [FLAG…]
    start_cluster 3 "$@"
    lead=$(leader)
    { read -r first && read -r second; } < <(followers)
}

unchanged() { # NUMBER_OF_VOTERS
    put "$lead" still writable
    http GET "$lead" /members
    holds '.change == null and ([.members[] | select(.role == "voter")] | length) == $n' --argjson n "$1"
}

@test "a voter has just died: no other may be removed, but that one may" {
    three
    kill_node "$second"
    http DELETE "$first" "/members/$first"
    refused 409 conflict not_applied
    holds '.error | (.retryable | not) and (.message | contains("2 of the 2 voters after the change, but " + $dead))' \
        --arg dead "$second"
    run -4 ctl member remove "$lead"
    assert_line --regexp "^raftkv-ctl: member remove: refused: .*no reachable majority.*$second does not answer.*--force"
    http DELETE "$first" "/members/$first?force=false"
    refused 409 conflict not_applied
    unchanged 3
    ctl member remove "$second"
    unchanged 2
}

@test "a new leader does not count a member that it has never heard" {
    three
    kill_node "$lead"
    local dead=$lead
    lead=$(leader)
    run -4 ctl member remove "$(followers)"
    assert_output --partial "but $dead "
    unchanged 3
}

@test "a member whose disk hangs answers heartbeats, and does not count" {
    three --enable-faults
    post "$second" /faults '{"kind":"fsync-delay","file":"raft.db","delay_ms":20000}'
    replied 200
    run -4 ctl member remove "$first"
    assert_output --partial "$second has not stored the latest log entry"
    unchanged 3
}

@test "a learner that has just died is not promoted where the majority would need it" {
    start_node node1
    lead=$(leader)
    start_standby node2
    ctl member add --learner node2 "$(url_of node2)"
    wait_ready node2
    kill_node node2
    run -4 ctl member promote node2
    assert_output --partial 'but node2 '
    unchanged 1
    ctl member remove node2
}

@test "no voter is added or replaced while the present voters store nothing" {
    three --enable-faults
    start_standby node4
    for name in "$first" "$second"; do
        post "$name" /faults '{"kind":"fsync-delay","file":"raft.db","delay_ms":20000}'
    done
    for path in /members "/members/$first/replace"; do
        post "$lead" "$path?timeout=300ms" "{\"name\":\"node4\",\"url\":\"$(url_of node4)\"}"
        refused 409 conflict not_applied
        holds '.error.message | contains("2 of the 3 present voters")'
    done
    http GET "$lead" /members
    holds '.members | length == 3'
}

@test "a member with a nearly full disk does not count for the new majority" {
    three --enable-faults
    post "$second" /faults '{"kind":"disk-full"}'
    replied 200
    wait_until "$E2E_WAIT_SECONDS" problem_named "$lead" "the disk of $second"
    run -4 ctl member remove "$first"
    assert_output --partial "$second has a nearly full disk"
    unchanged 3
}

@test "--force passes through a follower; doctor names the stuck change, which ends when the member returns" {
    three
    kill_node "$second"
    run -5 ctl --endpoints "$(url_of "$first")" member remove --force --wait 0s "$first"
    grep -q "membership change .*name=$first forced=true" "$(log_of "$lead")"
    run -4 ctl --timeout 1s doctor
    assert_output --partial "cluster: a membership change (remove $first) is stuck"
    restart_node "$second"
    members_settled "$lead" "$second"
}

@test "the leader is removed only if the remaining voters reach each other" {
    local gone name
    three --enable-faults
    gone=$lead
    ctl --endpoints "$(url_of "$first")" fault add drop "peer=$second"
    ctl --endpoints "$(url_of "$second")" fault add drop "peer=$first"
    run -4 ctl --endpoints "$(url_of "$gone")" member remove "$gone"
    assert_output --regexp 'refused: .*no reachable majority'
    lead=$gone
    unchanged 3
    for name in "$first" "$second"; do
        ctl --endpoints "$(url_of "$name")" fault clear
    done
    wait_until "$E2E_WAIT_SECONDS" ctl doctor
    gone=$(leader)
    http DELETE "$(followers | head -n 1)" "/members/$gone"
    replied 200
    holds '(.members | length) == 2 and all(.members[]; .name != $gone)' --arg gone "$gone"
}
