#!/usr/bin/env bats
# Where a watch continues from its cursor file, and a wait for a lock after an outage.
# shellcheck disable=SC2016,SC2030,SC2031,SC2154

load helper
load ctl_jobs
load mirror

export RAFTKV_TIMEOUT=30s

follow() { at "$1" watch --from 0 --limit 1 --cursor-file position "${@:2}" >events && cat events; }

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
    follow a k/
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

@test "a cursor file is refused by a watch of keys that it has not covered" {
    start_site a 1
    wait_ready
    at a put b/1 x
    at a put a/1 x
    follow a a/
    cp position saved
    for other in b/ a --key=b/1; do
        run -2 follow a $other
        assert_output --partial 'position comes from a watch of the prefix "a/"'
        cmp position saved
    done
    at a put a/2 x
    run -0 follow a --key a/2
    assert_output --regexp $'^[0-9]+\tput\ta/2\tx$'
    run -2 follow a a/
    assert_output --partial 'a watch of the key "a/2"'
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

# The handler of the first event waits for the file "go".
start_slow_watch() { # LIMIT
    in_background out raftkv-ctl watch --endpoints "$(url_of node1)" k --from 0 --cursor-file position --limit "$1" -- \
        sh -c 'echo "$RAFTKV_EVENT_KEY $RAFTKV_EVENT_INITIAL $(cat)" >>handled; until [ -e go ]; do sleep 0.05; done'
    await test -s handled
}

# bats test_tags=full
@test "a watch that fails within the state goes on there, and repeats only what has changed" {
    local handler='[ "$RAFTKV_EVENT_KEY" != "$0" ] && echo "$RAFTKV_EVENT_KEY" >>handled'
    start_site a 1
    wait_ready
    printf '{"op":"put","key":"k/%s","value":"1"}\n' a b c d e | at a batch -
    run -1 follow a k/ -- sh -c "$handler" k/c
    at a put k/a 2
    run -1 follow a k/ -- sh -c "$handler" k/e
    follow a k/ -- sh -c "$handler" none
    assert_equal "$(xargs <handled)" 'k/a k/b k/a k/c k/d k/e'
    [ ! -e position.state ]

    rm position handled
    run -1 follow a k/ -- sh -c "$handler" k/b
    rm position
    follow a k/ -- sh -c "$handler" none
    assert_equal "$(xargs <handled)" 'k/a k/a k/b k/c k/d k/e'
}

@test "a handler that is slower than the history gets the whole state, and the changes since" {
    local version
    start_node node1 --history-time 1s
    wait_ready node1
    put_many node1 k 1 1010
    start_slow_watch 1012
    version=$(ctl put k-new 1)
    ctl put k-new 2
    is_forgotten() { ctl put other x && ! ctl get --at "$version" k-new; }
    await is_forgotten
    [ ! -e position ]
    touch go
    wait "$job"
    assert_equal "$(sort -u handled | wc -l) $(tail -n 3 handled | paste -sd,)" '1012 k001010 1 value-1010,k-new 0 1,k-new 0 2'
    (($(<position) > version + 1))
}

@test "a watch without a place for waiting events says so, and handles them in order" {
    start_node node1
    wait_ready node1
    ctl put k 0
    TMPDIR=$PWD/none start_slow_watch 4
    for value in 1 2 3; do ctl put k $value; done
    await grep -q 'cannot keep waiting events' out
    touch go
    ends_with 0
    assert_equal "$(paste -sd, handled)" 'k 1 0,k 0 1,k 0 2,k 0 3'
}

@test "a timeout that the user gives covers a node that is not yet listening" {
    start_node node1
    wait_ready node1
    kill_node node1
    in_background out raftkv-ctl --endpoints "$(url_of node1)" put k v
    RAFTKV_TIMEOUT='' run -4 ctl get k
    run -4 ctl --timeout 500ms lock job -- true # longer than the three rounds of a default timeout
    restart_node node1
    ends_with 0
    assert_equal "$(ctl get k)" v
}

@test "a write under the lock of another cluster is refused with the way out" {
    start_site a 1
    start_site b 1
    wait_ready
    run -3 at a lock job -- raftkv-ctl --endpoints "$(site_urls b)" load - <<<'{"key":"k","value":"v"}'
    assert_output --partial 'run the command with RAFTKV_IF='
    at a lock job -- env RAFTKV_IF= raftkv-ctl --endpoints "$(site_urls b)" put k v
    run -3 at a lock job -- raftkv-ctl --if none=1 put k v
    refute_output --partial RAFTKV_IF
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
        RAFTKV_TIMEOUT='' run -4 at a lock job -- true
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
