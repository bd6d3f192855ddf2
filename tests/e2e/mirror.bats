#!/usr/bin/env bats
# Mirrors, as raftkv-ctl drives them.
# shellcheck disable=SC2016,SC2030,SC2031,SC2154

load helper
load ctl_jobs
load mirror

id_of() { at "$1" -o json mirror status | field .cluster; }

in_terminal() { # INPUT ARGUMENT…
    script -qec "raftkv-ctl --endpoints $(endpoints) ${*:2}" /dev/null <<<"$1"
}

@test "a standby has its source's keys with the same versions, and refuses what only a primary can do" {
    start_site a 1
    start_site b 1
    wait_ready
    put_many a1 old/ 1 300
    printf '\0\377' | at a put $'binary\xfe' -
    run -0 in_terminal '' mirror start --to "$(site_urls b)"
    assert_output --partial "cluster $(id_of b) is the standby of cluster $(id_of a), at version"
    run -0 at a -o json mirror start --to "$(site_urls b)"
    assert_equal "$(field .role <<<"$output")" standby
    at ba put new 1
    at ba delete old/000007
    same_keys a b
    assert_equal "$(keys_at b --consistency stale | wc -l)" 302

    run -4 at b --timeout 60s put refused 1
    assert_output --partial "$(url_of a1)"
    run -4 at b --timeout 60s get new
    run -4 at b --timeout 60s watch
    run -1 at a get refused

    run -0 at ba mirror status
    assert_line --index 0 --regexp '^role +source$'
    assert_line --regexp '^role +standby$'
    assert_line --regexp '^lag +[0-9]'
    run -0 at b status
    assert_line --regexp "^mirror +standby, partner $(id_of a)$"
    for sites in a b ab ba; do
        run -0 at $sites doctor
        assert_output --partial 'in a mirror'
    done
    run -0 raftkv-ctl __complete mirror s
    assert_output $'words\nstart\nstatus\nswitch\nstop'
}

@test "mirror start refuses what cannot become a mirror, and completes an interrupted run" {
    start_site a 1
    start_site b 1
    start_site c 1
    wait_ready
    at c put used 1
    run -2 at a mirror start
    run -2 at a mirror status --batches
    run -2 at a mirror start --to "$(site_urls a)"
    assert_output --partial 'the same cluster'
    run -2 at ac mirror start --to "$(site_urls b)"
    assert_output --partial 'could both be a primary'
    run -2 at a mirror start --to "$(site_urls b)" --standby-urls 'ftp://127.0.0.1'
    assert_output --partial -- --standby-urls
    run -4 at a mirror start --to "$(site_urls c)"
    assert_output --partial 'the standby: '
    for verb in switch promote stop lost; do
        run -4 at a mirror $verb
        assert_output --partial 'has no mirror'
    done

    post b1 /mirror/follow "{\"cluster\":\"$(id_of a)\",\"urls\":[\"$(url_of a1)\"]}"
    assert_equal "$http_status" 200
    run -4 at b mirror promote --yes
    assert_output --partial 'has the role copying'
    at ab mirror start --to "$(site_urls b)" --wait 0s
    same_keys a b
    run -4 at a mirror start --to "$(site_urls c)"
    assert_output --partial 'can have only one'
}

@test "a mirror resumes after elections and crashes at either site" {
    start_site a 3
    start_site b 3
    wait_ready
    at a mirror start --to "$(site_urls b)"
    for site in a b; do
        put_many "$(wait_leader a1 a2 a3)" "before-$site/" 1 50
        name=$(wait_leader $site{1,2,3})
        kill_node "$name"
        at ab --timeout 30s put "without-$name" 1
        same_keys a b
        restart_node "$name"
        wait_ready "$name"
    done
    for name in b{1,2,3}; do kill_node "$name"; done
    at a put unseen 1
    for name in a{1,2,3}; do kill_node "$name"; done
    for name in {a,b}{1,2,3}; do restart_node "$name"; done
    wait_ready
    same_keys a b
    assert_equal "$(keys_at b --consistency stale | wc -l)" 104
}

@test "the lag grows while the link is silent, and a switch then fails without harm" {
    start_site a 1
    start_site b 1
    wait_ready
    start_link b1
    to_b=$link_url pids=("$link_pid")
    start_link a1
    pids+=("$link_pid")
    at a mirror start --to "$(site_urls b)" --source-urls "$link_url" --standby-urls "$to_b"
    same_keys a b
    mirror_is b ".urls == [\"$link_url\"]"
    mirror_is a ".urls == [\"$to_b\"]"

    kill -STOP "${pids[@]}"
    at a put unseen 1
    await_mirror b '.lag_ms > 500'
    lag=$(at b -o json mirror status | field .lag_ms)
    run -4 at ab mirror switch
    await_mirror b ".lag_ms > $lag + 500 and .silent_ms > 1000"
    run -1 at b --consistency stale get unseen
    at ba put later 1
    run -4 at ab mirror promote --yes
    assert_output --partial 'the primary still answers'
    doctor_sees_lag() { at "$1" doctor | grep -q "^mirror: the standby's lag is"; }
    await doctor_sees_lag b
    await doctor_sees_lag a

    kill -CONT "${pids[@]}"
    same_keys a b
    await at ab doctor
}

@test "a switch and a switch back keep a lock, its queue, a fence, a session, a watch and an index" {
    start_mirror
    export RAFTKV_ENDPOINTS
    RAFTKV_ENDPOINTS=$(site_urls a b)
    raftkv-ctl index create by-n --prefix doc/ --path /n
    first=$(raftkv-ctl put doc/0 '{"n":"x"}')
    in_background watch.out raftkv-ctl watch doc/ --from "$first" --limit 3
    watcher=$job
    hold lock --ttl 3s
    holder=$job
    fence=$(raftkv-ctl -o json get lock | field .version)
    lease=$(raftkv-ctl lease grant 1h)
    in_background waiter.out raftkv-ctl lock lock -- echo granted
    waiter=$job
    has_waiter() { raftkv-ctl -o json lease show "$(raftkv-ctl -o json get lock | field .lease)" | grep -q '"waiters":1'; }
    await has_waiter
    add_once() { http POST "$1" '/kv/count?add=1' -H 'Content-Type: application/json' -H 'RaftKV-Client: retrying' -H 'RaftKV-Seq: 1' -H "RaftKV-Since: $first"; }
    add_once a1
    assert_equal "$http_status" 200

    version=$first
    for site in b a; do
        run -0 raftkv-ctl mirror switch
        assert_output --partial "cluster $(id_of $site) at $(site_urls $site) is now the primary"
        before=$version
        version=$(at $site --if "lock=$fence" put "doc/$site" '{"n":"x"}')
        [ "$version" -gt "$before" ]
        run -3 at $site --if "lock=$first" put fenced 1
        add_once ${site}1
        assert_equal "$http_status $(http_header RaftKV-Replayed) $(at $site get count)" '200 1 1'
        at $site lease renew "$lease"
        run -0 at $site find by-n x --keys-only
        assert_line "doc/$site"
        # Only a renewal at this site can raise the time that is left.
        left() { at "$site" -o json lease show "$(at "$site" -o json get lock | field .lease)" | field .remaining_ms; }
        renewed() {
            local earlier=$last
            last=$(left) && [ "$last" -gt "$earlier" ]
        }
        last=$(left)
        await renewed
    done
    same_keys a b
    ends_with 0 "$watcher"
    assert_equal "$(grep -P '^\d' watch.out | cut -f 3 | xargs)" 'doc/0 doc/b doc/a'
    assert_equal "$(<waiter.out)" ''
    kill "$(<lock.pid)"
    ends_with 0 "$holder"
    ends_with 0 "$waiter"
    assert_equal "$(<waiter.out)" granted
}

@test "clients lose no write, and apply none twice, while the roles change" {
    start_mirror
    in_background adds.out bash -ec 'until [ -e enough ]; do raftkv-ctl --endpoints "$0" --timeout 30s add count 1; done' "$(site_urls a b)"
    adder=$job
    in_background bench.out raftkv-bench --endpoints "$(site_urls b a)" --workload put --rate 200 --clients 4 --warmup 0s --time 10m
    bench=$job
    has_added() { [ "$(wc -l <adds.out)" -ge "$1" ]; }
    bench_has_written() { [ "$(at ab scan bench -o json | jq -s "[.[].items[].version, 0] | max")" -gt "$1" ]; }
    for _ in 1 2 3; do
        await has_added $(($(wc -l <adds.out) + 3))
        at ab mirror switch
        await bench_has_written "$(at ab put mark 1)"
    done
    touch enough
    ends_with 0 "$adder"
    assert_equal "$(<adds.out)" "$(seq "$(at b get count)")"
    kill "$bench"
    await is_gone "$bench"
    refute grep wrong_cluster bench.out
    same_keys b a
}

@test "a promotion needs consent, deposes the old primary, and leaves its last writes to be replayed" {
    start_mirror
    at a put gone soon
    same_keys a b
    run -4 at b mirror promote --yes
    in_background watch.out raftkv-ctl --endpoints "$(site_urls a b)" watch --key later --from 0
    kill_node b1
    last=$(at a put lost/one $'two\nlines')
    printf '\0\377' | at a put lost/binary -
    at a batch - <<<'{"op":"put","key":"lost/pair","value":""} {"op":"delete","key":"gone"}'
    at a put lost/leased 1 --ttl 1h
    put_many a1 lost/many 1 1100
    at a delete --prefix lost/many
    at a scan lost/ >expected
    kill_node a1
    restart_node b1
    wait_ready b1
    parted=$(at b -o json mirror status | field .version)

    run -2 at ab mirror promote </dev/null
    assert_output --partial "all writes up to version $parted."
    assert_output --partial -- --yes
    run -2 in_terminal no mirror promote
    mirror_is b '.role == "standby"'
    run -0 in_terminal yes mirror promote
    assert_output --partial "is now the primary, with the writes up to version $parted"
    [ "$(at ab put later 1)" -gt "$((last + 2000))" ]
    run -1 at ab get lost/one
    run -4 at b doctor
    assert_output --partial 'the former primary has not learned'
    ends_with 9 # the watch has passed versions that the new primary never had

    restart_node a1
    await_mirror a '.role == "deposed"'
    await_mirror b '.role == "none"'
    run -4 at a put late 1
    assert_equal "$(at ab get later)" 1
    run -4 at ba doctor
    assert_output --partial 'raftkv-ctl mirror lost'
    refute_output --partial 'different cluster'
    run -0 at ba mirror lost
    assert_equal "${#lines[@]}" 2205
    assert_line --index 0 "$last"$'\tput\tlost/one\ttwo\\nlines'
    assert_equal "$(at ba -o json mirror lost | jq -rs '.[1].value_base64')" AP8=
    run -3 --separate-stderr at ba mirror lost --batches
    assert_regex "$stderr" 'left out, because a batch cannot give them their leases: 1;'
    assert_equal "${#lines[@]}" 3
    echo "$output" >batches
    while read -r line; do at b batch - <<<"$line"; done <batches
    diff -a <(grep -av leased expected) <(at b scan lost/)
    run -1 at b get gone
    at b put lost/one newer
    run -3 at b batch - < <(head -n 1 batches)
    assert_equal "$(at b get lost/one)" newer
}

# bats test_tags=full
@test "a replay of lost writes changes no key that was written after the promotion" {
    local key line statuses=
    start_mirror
    for key in shipped cancelled twice kept; do at a put $key new; done
    await_copy a b
    kill_node b1
    at a batch - <<<'{"op":"put","key":"shipped","value":"paid"} {"op":"put","key":"receipt","value":"paid"}'
    at a put cancelled paid
    at a batch - <<<'{"op":"put","key":"twice","value":"1"} {"op":"put","key":"created","value":"1"}'
    at a put twice 2
    at a delete kept
    at a put taken lost
    kill_node a1
    restart_node b1
    wait_ready b1
    at b mirror promote --yes
    at b put shipped later
    at b delete cancelled
    at b put kept later
    at b put taken later
    restart_node a1
    await_mirror a '.role == "deposed"'

    at a mirror lost --batches >batches
    while read -r line; do
        run at b batch - <<<"$line"
        statuses+=$status
    done <batches
    assert_equal "$statuses" 33033
    assert_equal "$(at b scan | xargs)" 'copied created 1 kept later shipped later taken later twice 2'
}

@test "a stopped mirror leaves a copy that can be made independent" {
    start_mirror
    same_keys a b
    run -0 --separate-stderr at ba mirror stop
    assert_output "cluster $(id_of a) no longer has a partner"
    at a put only-a 1
    run -4 at a mirror start --to "$(site_urls b)"
    assert_output --partial 'cannot be resumed'
    mirror_is a '.role == "none"'
    await at ab mirror promote --yes
    await_mirror b '.role == "none"'
    at b put only-b 1
    at a put still-writable 1
    run -1 at b get only-a
    run -4 at ab doctor
    assert_output --partial 'different cluster'
}

@test "a standby whose position has left the history says so, and keeps its last state" {
    start_mirror --history-time 1s --history-size 1MiB --mirror-history 1MiB
    at a put kept 1
    same_keys a b
    keys_at a >expected
    await_mirror a .lag_known
    kill_node b1
    first=$(at a put kept 2)
    head -c 500000 /dev/urandom >large
    trimmed() { at a put large --file large >/dev/null && ! at a get kept --at "$first" >/dev/null 2>&1; }
    await trimmed
    lag=$(at a -o json mirror status | field .lag_ms)
    restart_node b1
    await_mirror b '.broken and .role == "standby"'
    mirror_is a ".lag_known and .lag_ms >= $lag" # although the standby's new leader knows none
    run -0 at b mirror status
    assert_line --regexp '^broken +.*history'
    for sites in b ab; do
        run -4 at $sites doctor
        assert_output --partial 'mirror: cannot go on'
    done
    diff expected <(keys_at b --consistency stale)
    run -4 at ab mirror switch
    at ab put kept 3
}

@test "a promotion ends the sessions, and mirror lost reports a lost change of users" {
    once() { http POST "$1" '/kv/count?add=1' -H 'Content-Type: application/json' -H 'RaftKV-Client: c' -H 'RaftKV-Seq: 1'; }
    start_mirror
    once a1
    assert_equal "$http_status" 200
    at a user add dismissed
    at a put copied 2
    await_copy a b
    kill_node b1
    at a user remove dismissed
    kill_node a1
    restart_node b1
    wait_ready b1
    at b mirror promote --yes
    once b1
    assert_equal "$http_status $(field .error.code <<<"$http_body") $(at b get count)" '409 session_unknown 1'
    restart_node a1
    await_mirror a '.role == "deposed"'
    run -3 at a mirror lost
    assert_output --partial 'users, roles or tokens were changed'
    run -3 --separate-stderr at a mirror lost --batches
    assert_output ''
}
