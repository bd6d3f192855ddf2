#!/usr/bin/env bats
# Where a watch continues from its cursor file, and a wait for a lock after an outage.
# shellcheck disable=SC2016,SC2030,SC2031,SC2154

load helper
load ctl_jobs
load mirror

export RAFTKV_TIMEOUT=30s

follow() { at "$1" watch --from 0 --limit 1 --cursor-file position "${@:2}"; }

@test "a cursor file is refused by another cluster, unless a script has chosen its position" {
    start_site a 1
    start_site b 1
    wait_ready
    at a put k/1 x
    follow a k/
    cp position saved
    put_many b1 k/ 1 20
    run -4 follow b k/
    assert_output --regexp '^raftkv-ctl: .*has no meaning in cluster.*remove the cursor file'
    cmp position saved

    at a put k/2 x
    run -0 follow a k
    assert_line --partial 'comes from a watch of the prefix "k/"'
    cp saved position # as after a crash between the writes of the two files
    run -4 follow b k/

    at b put k/3 x >position
    run -0 follow b k/
    assert_output --regexp $'^[0-9]+\tput\tk/3\tx$'
    rm position
    follow a k/
    echo 0 >position
    follow b k/
    echo text >position.origin
    run -2 follow b k/
    rm position.origin
    cp saved position
    follow a k/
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
        assert_equal "$(stat -c %F position volume/{link,target} | paste -sd,)" 'symbolic link,symbolic link,regular file'
    done
    test -s volume/target.origin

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
    has_waiter() { [ "$(ask a1 "/leases/$lease" | field '.keys[0].waiters')" = 1 ]; }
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
    at a lock job -- true # its turn comes after that of the waiter
    kill -CONT "$job"
    ends_with 0
    assert_equal "$(<out)" ran
}
