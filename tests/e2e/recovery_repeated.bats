#!/usr/bin/env bats
# The manual's recovery procedures for one cluster or a mirror, each twice in a row and after an interruption.
# shellcheck disable=SC2016,SC2030,SC2031,SC2154

load helper
load ctl_jobs
load mirror

# Kills the command at its Nth sync.
killed_at() { # N COMMAND…
    ASAN_OPTIONS=${ASAN_OPTIONS:-}:detect_leaks=0 strace -f -o /dev/null -e trace=fsync,fdatasync \
        -e "inject=fsync,fdatasync:signal=KILL:when=$1" "${@:2}"
}

# The command must create the directory "new", wherever an earlier run was killed.
survives_kills() { # COMMAND…
    local n
    for ((n = 1; ; n += $(by_tier 3 1))); do
        rm -rf new
        run killed_at $n "$@"
        ((status != 0)) || break
        ((n < 100))
        run "$@"
        ((status == 0)) || assert_output --partial 'already holds the data of a restored node'
        "$RAFTKV_BIN/raftkv-check" data new
    done
    ((n > 1))
}

# Starts a site from the directory "new", and lets a second node join it.
found_site() { # SITE
    prepare_node "${1}1"
    mv -T new "$(data_dir_of "${1}1")"
    start_node "${1}1"
    wait_ready "${1}1"
    start_node "${1}2" --join "$(url_of "${1}1")"
    wait_ready "${1}2"
}

lose() { # NODE
    kill_node "$1"
    rm -r "$(data_dir_of "$1")"
}

@test "a restore and a recovery are repeated after a kill, and again for the cluster that they made" {
    start_site a 1
    wait_ready
    at a put a 1
    at a backup a.db
    survives_kills "$RAFTKV_BIN/raftkv-node" restore --data-dir new a.db
    found_site b
    at b put b 1
    kill_node b1
    kill_node b2
    survives_kills "$RAFTKV_BIN/raftkv-check" recover --temp-dir . --write new "$(data_dir_of b1)" "$(data_dir_of b2)"
    mv new unused
    "$RAFTKV_BIN/raftkv-check" recover --write new unused
    found_site c
    at c put c 1
    at c backup c.db
    "$RAFTKV_BIN/raftkv-node" restore --data-dir new c.db
    found_site d
    assert_equal "$(keys_at d | jq -j .key)" abc
}

@test "a promotion and the replacement of the deposed cluster are repeated, in both directions" {
    local pair old new
    start_mirror
    for pair in ab ba; do
        old=${pair:0:1} new=${pair:1}
        await_copy "$old" "$new"
        kill_node "${new}1"
        at "$old" put "lost-at-$old" 1
        kill_node "${old}1"
        restart_node "${new}1"
        wait_ready "${new}1"
        at "$new" mirror promote --yes
        kill_node "${new}1"
        restart_node "${new}1"
        wait_ready "${new}1"
        run -0 at "$new" mirror promote --yes
        assert_output --partial 'is now the primary'
        run -4 at "$new" mirror promote --yes --above-version 99000000000000

        restart_node "${old}1"
        await_mirror "$old" '.role == "deposed"'
        at "$old" mirror lost --batches | at "$new" batch -
        await_mirror "$new" '.role == "none"'
        lose "${old}1"
        restart_node "${old}1"
        wait_ready "${old}1"
        at "$new" mirror start --to "$(site_urls "$old")" --wait 0s
        at "$new" mirror start --to "$(site_urls "$old")"
    done
    at ab mirror switch
    same_keys b a
    at b get lost-at-a
    at b get lost-at-b
}

@test "a lost standby is replaced twice" {
    start_mirror
    for _ in 1 2; do
        lose b1
        restart_node b1
        wait_ready b1
        at a mirror stop
        at a mirror start --to "$(site_urls b)"
        same_keys a b
    done
}

# The leader may have finished the interrupted replacement, and the repetition then succeeds too.
replace_twice() { # OLD NEW
    wait_leader a1 a2
    start_standby "$2"
    run at a member replace "$1" "$2" "$(url_of "$2")" --wait 1ms
    at a member replace "$1" "$2" "$(url_of "$2")"
    wait_ready "$2"
}

@test "a member that has lost its directory is replaced twice, also if the command is repeated" {
    start_site a 3
    wait_ready
    at a put key 1
    for _ in 1 2; do
        lose a3
        replace_twice a3 a3
    done
    kill_node a1
    at a put key 2
}

@test "a replacement under a new name is repeated, and its member is replaced in turn" {
    local n
    start_site a 3
    wait_ready
    for n in 4 5; do
        lose "a$((n - 1))"
        replace_twice "a$((n - 1))" "a$n"
    done
    kill_node a1
    at a put key 1
}

@test "a replacement is repeated if the new node is lost before it has caught up" {
    start_site a 3
    wait_ready
    lose a3
    wait_leader a1 a2
    start_standby a3 --enable-faults
    raftkv-ctl --endpoints "$(url_of a3)" fault add fsync-delay delay_ms=500
    run -5 at a member replace a3 a3 "$(url_of a3)" --wait 200ms
    lose a3
    start_standby a3
    at a member replace a3 a3 "$(url_of a3)"
    kill_node a1
    at a put key 1
}
