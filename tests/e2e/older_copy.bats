# A member whose data directory is set back to an older copy of itself, as a restored volume or a snapshot of its machine
# would have it: it gets back what it had acknowledged, and leader and member say so.
# shellcheck disable=SC2016,SC2030,SC2031,SC2154,SC2317
load helper
load api
load cluster

has_acknowledged_all() { # NAME
    http GET "$LEADER" /status
    holds '.index.commit <= (.members[] | select(.name == $who) | .match)' --arg who "$1" 2>/dev/null
}

# Writes need only a majority: a member that they have gone past would lose nothing.
set_back() { # NAME, to what copy_of has left
    wait_until "$E2E_WAIT_SECONDS" has_acknowledged_all "$1"
    kill_node "$1"
    rm -r "$(data_dir_of "$1")"
    cp -a "$BATS_TEST_TMPDIR/copy" "$(data_dir_of "$1")"
    restart_node "$1"
}

copy_of() { # NAME
    stop_node "$1"
    cp -a "$(data_dir_of "$1")" "$BATS_TEST_TMPDIR/copy"
    restart_node "$1"
    wait_ready "$1"
}

says_older() { # NODE WHO
    http GET "$1" /health
    holds '.status == "degraded" and
        (.problems | any(startswith($who + ": its data directory was rolled back to an older copy")))' \
        --arg who "$2" 2>/dev/null
}

is_well() { # NODE
    http GET "$1" /health
    holds '.status == "ok" and .problems == []' 2>/dev/null
}

said() { # NODE TEXT
    grep 'older copy' "$(log_of "$1")" | grep -F "$2" >/dev/null
}

@test "a member that is set back to an older copy has all again, twice, and counts at the next failure" {
    local round
    three_nodes
    OTHER=$(running_nodes | grep -vx -e "$LEADER" -e "$FOLLOWER")
    copy_of "$FOLLOWER"
    for round in 1 2; do
        put_many "$LEADER" "r$round" 1 50
        set_back "$FOLLOWER"
        same_everywhere
        wait_until "$E2E_WAIT_SECONDS" said "$LEADER" "$FOLLOWER has recovered all entries"
        wait_until "$E2E_WAIT_SECONDS" said "$FOLLOWER" 'this node has recovered all entries'
    done
    kill_node "$OTHER"
    put "$LEADER" after x
    http GET "$FOLLOWER" '/kv/after?raw'
    replied 200
}

@test "while it lasts, leader and member say that a directory is an older copy" {
    local i
    three_nodes --enable-faults --election-timeout 3s
    copy_of "$FOLLOWER"
    head -c 1000000 /dev/zero >"$BATS_TEST_TMPDIR/value" # more than a few appends bring
    for i in {1..16}; do
        http PUT "$LEADER" "/kv/k$i" --data-binary "@$BATS_TEST_TMPDIR/value"
        replied 200
    done
    post "$LEADER" /faults "{\"kind\":\"delay\",\"peer\":\"$FOLLOWER\",\"delay_ms\":800}"
    replied 200
    set_back "$FOLLOWER"
    wait_until "$E2E_WAIT_SECONDS" says_older "$LEADER" "$FOLLOWER"
    wait_until "$E2E_WAIT_SECONDS" said "$FOLLOWER" 'this node: its data directory was rolled back to an older copy'
    http DELETE "$LEADER" /faults
    wait_until "$E2E_WAIT_SECONDS" is_well "$LEADER"
    wait_until "$E2E_WAIT_SECONDS" is_well "$FOLLOWER"
    same_everywhere
}

# bats test_tags=full
@test "recover --accept-loss lets the cluster go on without a leader that had the only copy" {
    local i other accept=("$RAFTKV_BIN/raftkv-check" recover --accept-loss)
    three_nodes --enable-faults --election-timeout 3s
    other=$(running_nodes | grep -vx -e "$LEADER" -e "$FOLLOWER")
    put "$LEADER" kept x
    copy_of "$FOLLOWER"
    stop_node "$other"
    head -c 1000000 /dev/zero >"$BATS_TEST_TMPDIR/value" # more than a few appends bring
    for i in {1..16}; do
        http PUT "$LEADER" "/kv/k$i" --data-binary "@$BATS_TEST_TMPDIR/value"
        replied 200
    done
    post "$LEADER" /faults "{\"kind\":\"delay\",\"peer\":\"$FOLLOWER\",\"delay_ms\":800}"
    replied 200
    set_back "$FOLLOWER"
    wait_until "$E2E_WAIT_SECONDS" said "$FOLLOWER" 'this node: its data directory was rolled back to an older copy'
    kill_node "$LEADER"
    run -10 "${accept[@]}" "$(data_dir_of "$FOLLOWER")"
    assert_output --partial 'no loss was accepted'
    stop_node --now "$FOLLOWER"
    run -2 "${accept[@]}" --write "$BATS_TEST_TMPDIR/new" "$(data_dir_of "$FOLLOWER")"
    run -0 "${accept[@]}" "$(data_dir_of "$FOLLOWER")" "$(data_dir_of "$LEADER")"
    assert_output --partial 'was not changed, because another of these directories has the entries'
    run -3 "${accept[@]}" "$(data_dir_of "$FOLLOWER")" "$(data_dir_of "$other")"
    assert_output --partial "the loss is accepted, so $FOLLOWER votes"
    run -0 "${accept[@]}" "$(data_dir_of "$FOLLOWER")"
    assert_output --partial 'nothing was changed'
    restart_node "$FOLLOWER"
    restart_node "$other"
    wait_ready "$FOLLOWER"
    wait_until "$E2E_WAIT_SECONDS" put_answers "$FOLLOWER" 200
    http GET "$FOLLOWER" '/kv/kept?raw'
    assert_equal "$http_body" x
}
