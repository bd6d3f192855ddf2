#!/usr/bin/env bats
# Runs the programs of raftkv-apps(7) as they stand there, in all three languages at once, and kills the leader.
# shellcheck disable=SC2016 # the backticks are those of Markdown, and the scripts expand their own variables
load helper
load python

LANGUAGES=(c py sh)

setup() {
    local source
    needs_release_build
    cd "$BATS_TEST_TMPDIR" || return
    awk '/^```(sh|python|c)$/ { getline; file = $2 } /^```$/ { file = "" } file { print >file }' "$REPO/man/raftkv-apps.7.md"
    for source in *.c; do
        cc -Wall -Wextra -Werror "$source" -o "${source%.c}" -I"$REPO/lib/public" -L"$REPO/build/lib" -lraftkv
    done
    printf '#!/bin/sh\nexec sleep 1000\n' >server
    # A job waits for as long as the test has locked the gate.
    printf '#!/bin/sh\necho "$LANGUAGE_OF_APP $1" >>begun\nflock -s gate true\necho "$1" >>done\n' >handle
    chmod +x server handle
    touch begun "done"
    export PATH=$RAFTKV_BIN:$PATH LD_LIBRARY_PATH=$REPO/build/lib
    start_cluster 3
    RAFTKV_ENDPOINTS=$(leader_url),$(endpoints)
    export RAFTKV_ENDPOINTS
}

teardown() {
    local file
    [ -n "${BATS_TEST_COMPLETED:-}" ] || tail ./*.{out,err} begun "done" || true
    for file in *.pid; do
        [ ! -e "$file" ] || crash "${file%.pid}"
    done
    end_test
}

find_command() { # PROGRAM.LANGUAGE: sets command
    case $1 in
    *.c) command=("./${1%.c}") ;;
    *.py) command=("$PYTHON" "$1") ;;
    *.sh) command=(bash "$1") ;;
    esac
}

start() { # PROGRAM: one in each language, which is its argument, and each in a session of its own
    local language command
    for language in "${LANGUAGES[@]}"; do
        find_command "$1.$language"
        LANGUAGE_OF_APP=$language setsid "${command[@]}" "$language" \
            >>"$1.$language.out" 2>>"$1.$language.err" </dev/null 3>&- 4>&- &
        echo $! >"$1.$language.pid"
        disown
    done
}

crash() { # PROGRAM.LANGUAGE
    # shellcheck disable=SC2046 # process ids
    kill -KILL $(ps -o pid= -s "$(<"$1.pid")") 2>/dev/null || true
    rm "$1.pid"
}

produce() { # PREFIX: one job from each language
    local language command
    for language in "${LANGUAGES[@]}"; do
        find_command "produce.$language"
        "${command[@]}" "$1-$language" >/dev/null
    done
}

close_gate() {
    exec 6>gate
    flock 6
}

open_gate() { flock -u 6; }

await() { wait_until "$E2E_WAIT_SECONDS" "$@"; }
has_lines() { [ "$(wc -l <"$1")" -ge "$2" ]; }
is_empty() { [ "$(ctl scan --count "$1")" = 0 ]; }
reports() { [ "$(ctl get --default '' shop/report)" = "made by $(ctl get --default nobody shop/leader)" ]; }

all_say() { # PROGRAM LINE
    local language
    for language in "${LANGUAGES[@]}"; do
        [ "$(tail -n 1 "$1.$language.out")" = "$2" ] || return
    done
}

each_worker_has_another_job() {
    assert_equal "$(tail -n 3 begun | cut -d' ' -f1 | sort | paste -sd' ')" 'c py sh'
    assert_equal "$(tail -n 3 begun | cut -d' ' -f2 | sort | paste -sd' ')" 'first-c first-py first-sh'
}

# Each candidate must write its report, notice its loss, and stand again.
depose_until_all_have_led() {
    local led='' name
    while [[ $led != *' c'* || $led != *' py'* || $led != *' sh'* ]]; do
        await reports
        name=$(ctl get shop/leader)
        led+=" $name"
        [ ${#led} -lt 40 ] || fail "only these have led: $led"
        ctl delete shop/leader
    done
}

@test "the programs of raftkv-apps(7) outlast the death of the leader" {
    local program round
    close_gate
    for program in config serve discover elect work; do start $program; done
    produce first
    await all_say config 'color: blue'
    await all_say discover 'servers: c py sh'
    await reports
    await has_lines begun 3
    each_worker_has_another_job

    kill_node "$(leader)"
    ctl put shop/cfg/color red
    await all_say config 'color: red'
    assert_equal "$(ctl scan --count svc/web/)" 3
    for program in serve.*.pid; do kill -- "-$(<"$program")"; done
    await all_say discover 'servers:'
    depose_until_all_have_led
    open_gate
    for round in 1 2 3; do produce "$round"; done
    await is_empty queue/jobs/
    # On a slow machine, a claim may be lost during the election. No later job runs twice.
    assert_equal "$({ grep -v first "done" && grep first "done" | sort -u; } | sort | paste -sd' ')" \
        "$(echo {1,2,3,first}-{c,py,sh})"
}

# bats test_tags=full
@test "in raftkv-apps(7), a dead worker loses no job, a dead server disappears, and a dead leader is replaced" {
    local program first
    close_gate
    for program in serve discover elect work; do start $program; done
    produce first
    await all_say discover 'servers: c py sh'
    await reports
    await has_lines begun 3
    first=$(ctl get shop/leader)
    for program in {work,serve}.{c,py,sh} "elect.$first"; do crash "$program"; done
    kill_node "$(leader)"
    start work
    await has_lines begun 6
    each_worker_has_another_job
    open_gate
    await is_empty queue/jobs/
    assert_equal "$(sort -u "done" | paste -sd' ')" 'first-c first-py first-sh'
    await all_say discover 'servers:'
    await eval '[ "$(ctl get shop/report)" != "made by $first" ]'
}
