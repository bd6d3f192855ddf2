#!/usr/bin/env bats
# Where a watch continues from its cursor file, and a wait for a lock after an outage.
# shellcheck disable=SC2016,SC2030,SC2031,SC2154

load helper
load ctl_jobs
load mirror

export RAFTKV_TIMEOUT=30s

follow() { at "$1" watch --from 0 --limit 1 --cursor-file position "${@:2}"; }

@test "a cursor file is refused by another cluster and for other keys, but one of release 0.2.0 is not" {
    start_site a 1
    start_site b 1
    wait_ready
    at a put k/1 x
    follow a k/
    cp position saved
    put_many b1 k/ 1 20
    run -4 follow b k/
    assert_output --regexp '^raftkv-ctl: .*has no meaning in cluster.*remove the cursor file'
    run -2 follow a k
    assert_output --partial 'belongs to a watch of the prefix "k/"'
    cmp position saved

    at a put k/2 x
    run -0 follow a --key k/2
    run -2 follow a k/2
    head -n 1 saved >position
    run -0 follow a k/
    assert_output --regexp $'^[0-9]+\tput\tk/2\tx$'
    run -4 follow b k/
}

@test "a cursor file continues after a switch, even if the mirror has been stopped" {
    start_mirror
    at a put k/1 x
    follow a k/
    cp position saved
    at ab mirror switch
    at b put k/2 x
    run -0 follow b k/
    assert_output --regexp $'^[0-9]+\tput\tk/2\tx$'
    at b mirror stop
    cp saved position
    run -0 follow b k/
    assert_output --regexp $'^[0-9]+\tput\tk/2\tx$'
}

@test "a cursor file is written through its links, and certs refuses to replace a link" {
    start_site a 1
    wait_ready
    mkdir volume
    ln -s volume/link position
    ln -s target volume/link
    for key in k/1 k/2; do
        at a put $key x
        run -0 follow a k/
        assert_equal "$(cut -f3 <<<"$output")" $key
        assert_equal "$(stat -c %F position volume/* | paste -sd,)" 'symbolic link,symbolic link,regular file'
    done

    raftkv-ctl certs --dir . --client app
    mv app.crt volume
    ln -s volume/app.crt .
    run -2 raftkv-ctl certs --dir . --client app --replace
    assert_output --partial 'app.crt is a symbolic link'
}

start_waiter() {
    local lease
    start_site a 1
    wait_ready
    lease=$(at a lease grant 1h)
    at a put --lease "$lease" job held
    in_background out raftkv-ctl --endpoints "$(site_urls a)" lock job -- echo ran
    has_waiter() { [ "$(ask a1 "/leases/$lease" | jq '.keys[0].waiters')" = 1 ]; }
    await has_waiter
}

@test "a wait for a lock outlasts a shutdown, but does not begin during one" {
    start_waiter
    stop_node a1
    for _ in {1..5}; do # each takes as long as the waiter would need to give up
        run -4 at a lock job -- true
    done
    restart_node a1
    wait_ready
    at a delete job
    ends_with 0
    assert_equal "$(<out)" ran
}

# bats test_tags=long
@test "a waiter waits again if its grant has expired before it could be renewed" {
    start_waiter
    kill -STOP "$job"
    at a delete job
    await at a get job
    at a lock job -- true
    kill -CONT "$job"
    ends_with 0
    assert_equal "$(<out)" ran
}
