# Spares that are unfit, stall or compete. The first letter of a node's name is its zone.
# shellcheck disable=SC2030,SC2031,SC2154
load helper
load api
load cluster
load heal

start_voters() { # NODE…, of which b1 leads
    local name list=
    for name; do
        prepare_node "$name"
        list=$list,$name=$(url_of "$name")
    done
    for name; do start_node "$name" --cluster "${list#,}" --zone "${name:0:1}"; done
    wait_ready
    wait_until "$E2E_WAIT_SECONDS" handed_over b1 '{"to":"b1"}'
}

start_spare() { # NODE TIME
    start_node "$1" --join "$(url_of b1)" --spare "$2" --zone "${1:0:1}" --enable-faults
    wait_ready "$1"
}

fill_disk() {
    post "$1" /faults '{"kind":"disk-full"}'
    replied 200
    put_many b1 k 1 2
    awaited b1 "member full .*who=$1"
}

requested() { # SPARE MEMBER PATTERN: the spare's request gets such a status and body
    post b1 "/members/$2/replace" "{\"name\":\"$1\",\"url\":\"$(url_of "$1")\",\"if_silent\":true}"
    [[ "$http_status $http_body" =~ $3 ]]
}

@test "a spare with a full disk declines, and a sound one supersedes its stalled replacement" {
    start_voters a1 b1 c1
    start_spare a2 2s
    fill_disk a2
    kill_node a1
    awaited a2 'replacement declined .*member=a1 .*not fit'
    wait_until "$E2E_WAIT_SECONDS" requested a2 a1 ^200
    start_spare a3 2s
    wait_until "$E2E_WAIT_SECONDS" roster_is b1 'a3:voter b1:voter c1:voter'
    logged a3 'replacement accepted .*place of a2'
    run -1 logged a2 'replacement accepted'
}

@test "spares and the leader count a pending replacement in the zones, until a spare supersedes it" {
    start_voters a1 a2 b1 b2 c1
    start_spare c2 1h
    fill_disk c2
    start_spare c3 1h
    kill_node a1
    kill_node a2
    wait_until "$E2E_WAIT_SECONDS" requested c2 a1 ^200
    wait_until "$E2E_WAIT_SECONDS" requested c3 a2 '^409 .*fewer zones'
    kill_node c2
    start_spare b3 2s
    awaited b3 'replacement declined .*member=a1'
    stop_node c3
    restart_node c3 --spare 2s
    wait_until "$E2E_WAIT_SECONDS" roster_is b1 'a2:voter b1:voter b2:voter b3:learner c1:voter c3:voter'
    assert_equal "$(grep -c 'replacement declined .*member=a2' "$(log_of b3)")" 1
}

@test "a spare says that it declines because a voter's zone is unknown" {
    start_voters a1 a2 b1
    local name
    for name in a1 a2 b1; do kill_node "$name"; done
    for name in a2 b1; do restart_node "$name"; done
    start_spare a3 2s
    awaited a3 'replacement declined .*member=a1 .*zone of that member is unknown'
}
