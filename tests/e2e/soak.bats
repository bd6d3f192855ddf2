#!/usr/bin/env bats
# Locks and watches of raftkv-ctl and libraftkv last through all routine maintenance. SOAK_CYCLES repeats it.
# shellcheck disable=SC2030,SC2031,SC2154

load helper
load etcd
load auth
load ctl_jobs
load lasting

# Each node alternates between two addresses. The clients know both, but the members learn the new one.
plan_addresses() {
    local name port
    for name in $(all_nodes); do
        free_port port
        echo "$port" >"$(node_dir "$name" spare)"
        RAFTKV_ENDPOINTS+=,https://127.0.0.1:$port
    done
}

is_known_everywhere() { # NAME
    local other
    for other in $(all_nodes); do
        as @node GET "$other" /debug/raft || return
        jq -e --arg url "$(secure_url_of "$1")" 'any(.logged_addresses[]; .url == $url)' <<<"$http_body" >/dev/null || return
    done
}

move() { # NAME
    local dir port
    find_dir "$1"
    stop_node "$1"
    port=$(<"$dir/spare")
    mv "$dir/port" "$dir/spare"
    echo "$port" >"$dir/port"
    sed -zi '/^--cluster$/,+1d' "$dir/command"
    restart_node "$1" --port "$port"
    secure_ready "$1"
    await is_known_everywhere "$1"
}

upgrade() { # NAME
    stop_node "$1"
    sed -zi "1s|.*|$RAFTKV_BIN/raftkv-node|" "$(node_dir "$1" command)"
    restart_node "$1"
    secure_ready "$1"
}

roll() { # FUNCTION
    local name
    for name in $(all_nodes); do
        "$1" "$name"
        await_progress
    done
}

interruptions() { grep -c interrupted token.out || true; }
is_interrupted_again() { [ "$(interruptions)" -gt "$1" ]; }

# The cluster stays down until a call has given up on it.
outage() { # stop_node|kill_node
    local name before
    before=$(interruptions)
    for name in $(all_nodes); do
        "$1" "$name"
    done
    await is_interrupted_again "$before"
    run -4 admin get count
    for name in $(all_nodes); do
        restart_node "$name"
    done
    secure_ready node1 node2 node3
    await_progress
}

rotate() {
    rotate_token
    await_progress
    rotate_certificates
    await_progress
}

is_renewed() { # LOCK: it has more time than at the last call
    local earlier=$remaining_ms
    remaining_ms=$(lease_of "$1" | field .remaining_ms)
    [ -n "$earlier" ] && [ "$remaining_ms" -gt "$earlier" ]
}

# bats test_tags=long
@test "locks and watches last through rotations, new addresses, restarts and an upgrade" {
    local cycle lock remaining_ms
    export E2E_WAIT_SECONDS=90
    build_release "$LAST_RELEASE"
    NODE_PROGRAM=$old_node start_store 3
    export RAFTKV_TIMEOUT=15s # an outage lasts longer than this, and a lock of 60 seconds survives only half its time
    plan_addresses
    start_programs
    rotate
    roll upgrade
    await admin upgrade
    for ((cycle = 0; cycle < ${SOAK_CYCLES:-2}; cycle++)); do
        roll move
        outage stop_node
        rotate
        outage kill_node
    done
    for lock in leader library; do
        remaining_ms=
        await is_renewed "$lock"
    done
    end_programs
}
