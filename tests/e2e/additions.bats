# A leader begins to add a node and loses its quorum: the next one has nothing of it, and may add it as it is. Who was a
# member comes back only if people want it.
# shellcheck disable=SC2016,SC2030,SC2031,SC2154,SC2317
load helper
load api
load cluster

# The leader steps down after the election timeout, so a test that starts a node meanwhile needs a longer one.
cut_off_leader() { # [TIMEOUT]: sets $lead and $others
    start_cluster 3 --enable-faults --election-timeout "${1:-1s}"
    lead=$(leader)
    others=$(followers)
    for name in $others; do
        json_post "$lead" /faults "{\"kind\":\"drop\",\"peer\":\"$name\"}"
        replied 200
    done
}

# Another one leads, without the addition, before the old one is heard again.
heal_behind_another_leader() {
    # shellcheck disable=SC2086
    wait_leader $others
    http DELETE "$lead" /faults
    replied 200
}

nobody_knows() { # NAME
    http GET "$(leader)" /members
    holds "all(.members[]; .name != \"$1\")"
}

appended() { # NAME: the leader that is cut off has begun to add it
    ask "$lead" /members 2 | jq -e "any(.members[]; .name == \"$1\")" >/dev/null
}

# The leader refuses the node's own request, since it has no majority.
force_addition() { # NAME
    wait_until "$E2E_WAIT_SECONDS" says_ok "$1" /livez
    json_post "$lead" '/members?force&timeout=500ms' "{\"name\":\"$1\",\"url\":\"$(url_of "$1")\"}"
    appended "$1"
}

@test "an addition that came to nothing is unknown, and may be asked for again with the same directory" {
    local node4
    cut_off_leader 4s
    start_standby node4
    node4="{\"name\":\"node4\",\"url\":\"$(url_of node4)\"}"
    json_post "$lead" '/members?force&timeout=20s' "$node4"
    refused 503 no_leader unknown
    heal_behind_another_leader
    wait_until "$E2E_WAIT_SECONDS" nobody_knows node4
    json_post "$lead" '/members?timeout=20s' "$node4"
    replied 200
    wait_until "$E2E_WAIT_SECONDS" role_is node4 voter
    wait_ready node4
    same_everywhere
}

@test "a node with --join goes on asking until a committed configuration has it" {
    cut_off_leader 4s
    start_node node4 --join "$(url_of "$lead")"
    force_addition node4
    heal_behind_another_leader
    wait_until "$E2E_WAIT_SECONDS" role_is node4 voter
    wait_ready node4
    same_everywhere
}

@test "… also behind a restart" {
    cut_off_leader 4s
    start_node node4 --join "$(url_of "$lead")"
    force_addition node4
    kill_node node4
    heal_behind_another_leader
    wait_until "$E2E_WAIT_SECONDS" nobody_knows node4
    restart_node node4
    wait_until "$E2E_WAIT_SECONDS" role_is node4 voter
    wait_ready node4
    same_everywhere
}

@test "who was removed before it had caught up stays out, also with --join" {
    start_cluster 3
    start_standby node4
    json_post "$(leader)" /members "{\"name\":\"node4\",\"url\":\"$(url_of node4)\",\"auto_promote\":false}"
    replied 200
    wait_until "$E2E_WAIT_SECONDS" grep -q 'cluster entered' "$(log_of node4)" # or it is as good as new
    kill_node node4
    http DELETE "$(leader)" /members/node4
    replied 200
    start_node node4 --join "$(url_of "$(leader)")"
    wait_until "$E2E_WAIT_SECONDS" grep -Eq 'not added|removed' "$(log_of node4)"
    sleep 2
    wait_until "$E2E_WAIT_SECONDS" nobody_knows node4
}
