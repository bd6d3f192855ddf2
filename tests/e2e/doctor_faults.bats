# What /health and doctor say of injected faults.
# shellcheck disable=SC2016,SC2030,SC2031,SC2154,SC2317
load helper
load api
load cluster

links_are() { # NODE MEMBER STATE
    http GET "$1" /health &&
        jq -e --arg name "$2" --arg state "$3" \
            '[.timings.links[] | select(.between | index($name)).state] == [$state, $state]' <<<"$http_body" >/dev/null
}

# bats test_tags=full
@test "/health has no working link to a member that a fault has stopped or cut off" {
    local kind
    three_nodes --enable-faults --election-timeout 2s
    for kind in pause isolate; do
        wait_until "$E2E_WAIT_SECONDS" links_are "$LEADER" "$FOLLOWER" ok
        post "$FOLLOWER" /faults "{\"kind\":\"$kind\"}"
        replied 200
        [ "$kind" = pause ] || links_are "$FOLLOWER" "$FOLLOWER" down
        wait_until "$E2E_WAIT_SECONDS" links_are "$LEADER" "$FOLLOWER" down
        http DELETE "$FOLLOWER" /faults
    done
    wait_until "$E2E_WAIT_SECONDS" links_are "$FOLLOWER" "$FOLLOWER" ok
}

@test "doctor names an injected fault, and its advice ends it" {
    local kind cause advice
    three_nodes --enable-faults --election-timeout 2s
    for kind in pause:paused isolate:cut_off; do
        cause=${kind#*:}
        post "$FOLLOWER" /faults "{\"kind\":\"${kind%:*}\"}"
        run -4 --separate-stderr ctl doctor -o json
        http_body=$output
        holds '[.findings[] | select(.about == $name).cause] == [$cause]' --arg name "$FOLLOWER" --arg cause "$cause"
        read -ra advice <<<"$(the '.findings[].do | capture("run: raftkv-ctl (?<c>[^,]*)").c')"
        "$RAFTKV_BIN/raftkv-ctl" "${advice[@]}"
        http GET "$FOLLOWER" /faults
        holds '.faults == []'
    done
    post "$FOLLOWER" /faults '{"kind":"clock-offset","offset_ms":1}'
    run ctl doctor
    assert_line --regexp "^note: $FOLLOWER: injected faults are active \(clock-offset\); .*$(url_of "$FOLLOWER") fault clear"
}
