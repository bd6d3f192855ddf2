#!/usr/bin/env bats
# raftkv-ctl's transactions, counters, leases, dumps, watches and locks, against one node.
# shellcheck disable=SC2016,SC2030,SC2031,SC2154 # the commands' shells expand their variables

load helper
load ctl_jobs

setup_file() {
    export E2E_DIR=$BATS_FILE_TMPDIR
    start_node node1
    wait_ready node1
    post node1 /advance '{"version":10}' # Version 1 then precedes the history.
}

@test "add counts in both directions, and refuses text and overflow" {
    run -0 raftkv-ctl add n 5
    assert_output 5
    run -0 raftkv-ctl add n -7
    assert_output -- -2
    raftkv-ctl put word text
    run -3 raftkv-ctl add word 1
    run -3 raftkv-ctl add n -9223372036854775808
    run -2 raftkv-ctl add n 9223372036854775808
    run -2 raftkv-ctl add n 1.5
    assert_equal "$(raftkv-ctl get n)" -2
}

@test "txn prints the branch and the results, and names a condition that fails" {
    local then='"then":[{"op":"put","key":"t/a","value":"1\n2"},{"op":"get","key":"t/a"},{"op":"get","key":"t/b"}]'
    printf '\xef\xbb\xbf{"if":[{"key":"t/a","absent":true}],\r\n%s}' "$then" >txn.json
    run -0 raftkv-ctl txn txn.json
    local v=${lines[0]%%$'\t'*}
    assert_output "$(printf '%s\tthen\n%s\tput\tt/a\n%s\tget\tt/a\t1\\n2\n0\tget\tt/b' "$v" "$v" "$v")"
    run -3 raftkv-ctl txn txn.json
    assert_output --partial "the condition on \"t/a\" does not hold; that key has version $v"
    run -0 raftkv-ctl txn - <<<'{"if":[{"key":"t/a","absent":true}],"then":[{"op":"get","key":"t/b"}],"else":[{"op":"get","key":"t/a"}]}'
    assert_line --index 0 --regexp $'^[0-9]+\telse$'
    run -2 raftkv-ctl txn - <<<'{"then":[{"op":"frob","key":"a"}]}'
}

@test "a duration has the same forms in options, variables, files and requests" {
    local url key
    url=$(url_of node1)
    RAFTKV_TIMEOUT='0.5 min' raftkv-ctl put --ttl 1h30m span/option v
    curl -sf -X PUT -d v "$url/kv/span/query?ttl=1.5h&timeout=1s500ms"
    curl -sf --json '{"then":[{"op":"put","key":"span/body","value":"v","ttl":"1h 30m"}]}' "$url/txn"
    raftkv-ctl txn - <<<'{"if":[],"then":[{"op":"put","ttl" : "90 minutes","key":"span/txn","value":"\"ttl\":\"2d\""}]}'
    raftkv-ctl load - <<<'{"key":"span/load","value":"v","ttl":"0.0625d"}'
    for key in option query body txn load; do
        assert_equal "$(curl -sf "$url/leases/$(raftkv-ctl -o json get "span/$key" | field .lease)" | field .ttl_ms)" 5400000
    done
    assert_equal "$(raftkv-ctl get span/txn)" '"ttl":"2d"'
    run -2 raftkv-ctl load - <<<'{"key":"span/cut","value":"v","ttl":"1h30"}'
    run -2 raftkv-ctl txn - <<<'{"then":[{"op":"put","key":"span/cut","value":"v","ttl":"1h30"}]}'
    assert_output --partial 'must be a duration'
}

@test "get and scan read the past, count, and use a default only for a missing key" {
    local old port
    old=$(raftkv-ctl put p/a old)
    raftkv-ctl put p/a new
    raftkv-ctl put p/b new
    assert_equal "$(raftkv-ctl get --at "$old" p/a) $(raftkv-ctl scan --at "$old" p/)" $'old p/a\told'
    assert_equal "$(raftkv-ctl scan --count p/) $(raftkv-ctl scan --count --at "$old" p/)" '2 1'
    assert_equal "$(raftkv-ctl get --default d p/a) $(raftkv-ctl get --default d p/c)" 'new d'
    assert_equal "$(raftkv-ctl -o json get --default d p/c)" '{"key":"p/c","value":"d","version":0}'
    free_port port
    run -4 --separate-stderr raftkv-ctl --endpoints "127.0.0.1:$port" get --default d p/c
    assert_output ''
    run -9 raftkv-ctl get --at 1 p/a
}

@test "a lease is granted, shown, completed, renewed and revoked with its keys" {
    local lease
    lease=$(raftkv-ctl lease grant 1h)
    raftkv-ctl put --lease "$lease" l/a 1
    run -0 raftkv-ctl lease show "$lease"
    assert_line --regexp "^$lease +3600s +3[56][0-9.]+s$"
    assert_line --regexp '^0 +l/a$'
    run -0 raftkv-ctl lease list
    assert_line --regexp "^$lease "
    run -0 raftkv-ctl __complete lease renew ''
    assert_line "$lease"
    raftkv-ctl lease renew "$lease"
    run -0 --separate-stderr raftkv-ctl lease revoke "$lease"
    assert_output 'revoked; keys deleted: 1'
    run -1 raftkv-ctl get l/a
    run -1 raftkv-ctl lease renew "$lease"
    run -1 raftkv-ctl put --lease "$lease" l/a 1
    run -2 raftkv-ctl lease grant 10ms
}

@test "every write honours RAFTKV_IF, and --if adds to it" {
    local version write
    version=$(raftkv-ctl put 'f,%=' 1)
    echo '{"op":"put","key":"f/k","value":"1"}' >op
    echo "{\"then\":[$(<op)]}" >txn
    echo '{"key":"f/k","value":"1"}' >item
    for write in 'put f/k 1' 'put --if-absent f/new 1' 'put --ttl 1h f/k 1' 'add f/k 1' 'batch op' 'txn txn' 'load item' \
        'delete f/k' 'delete --prefix f/' 'lease grant 1h' 'lock f/lock -- true'; do
        # shellcheck disable=SC2086
        RAFTKV_IF="f%2C%25==$((version + 1))" run -3 raftkv-ctl --if none=0 $write
        assert_output --partial "the fence on \"f,%=\" does not hold; that key has version $version"
        # shellcheck disable=SC2086
        RAFTKV_IF="f%2C%25==$version" run -0 raftkv-ctl --if none=0 $write
    done
    RAFTKV_IF=none=1 run -0 raftkv-ctl scan f/
    RAFTKV_IF=lock run -2 raftkv-ctl put f/k 1
}

@test "load and dump copy any bytes, and delete --prefix removes more than one write can" {
    seq -f '{"key":"d/%05g","value":"v"}' 10500 >keys
    printf '%s\n' '{"key":"d/00001","value":"first"}' '' '{"key":"d/00001","value":"last"}' \
        '{"key_base64":"ZC//AA==","value_base64":"AP8="}' '{"key":"d/empty","value":""}' >>keys
    printf '{"key":"d/large","value":"%s"}' "$(head -c 1048576 /dev/zero | tr '\0' x)" >>keys
    run -0 --separate-stderr raftkv-ctl load keys
    assert_output 10505
    assert_equal "$(raftkv-ctl get d/00001)" last
    raftkv-ctl put --ttl 1h d/lock held
    # The dump is blocked in its first pages while a later key changes.
    raftkv-ctl dump d/ | {
        head -c 1
        raftkv-ctl put d/10500 changed >/dev/null
        cat
    } >copy
    grep -q '^{"key":"d/10500","value":"v",' copy
    run -2 raftkv-ctl delete --prefix ''
    run -0 --separate-stderr raftkv-ctl delete --prefix d/
    assert_output 10504
    sed 's/$/\r/' copy | iconv -t UTF-16 >saved
    run -0 --separate-stderr raftkv-ctl load saved
    assert_output 10504
    cmp <(raftkv-ctl dump d/ | sed 's/,"version".*//') <(sed 's/,"version".*//' copy)
}

@test "load says how far it got" {
    run -2 raftkv-ctl load - <<<$'{"key":"far/1","value":"1"}\n{"key":"far/2","value":"2"}\n{"key":"far/3"}\n{"key":"far/4","value":"4"}'
    assert_line --partial "line 3: field 'value' is missing"
    assert_line --partial 'the first 2 lines, with 2 keys, were written'
    assert_equal "$(raftkv-ctl scan --count far/)" 2
}

@test "watch prints the state and then one line for each event" {
    local a b c
    a=$(raftkv-ctl put w/a $'1\t\\\n\xff')
    in_background events raftkv-ctl watch w/ --from 0 --limit 4
    await test -s events
    raftkv-ctl put other x
    b=$(raftkv-ctl -o json delete w/a | field .version)
    c=$(raftkv-ctl put --ttl 1s w/b ü)
    ends_with 0
    run cat events
    assert_line --index 0 "$a"$'\tput\tw/a\t''1\t\\\n\xff'
    assert_line --index 1 "$b"$'\tdelete\tw/a'
    assert_line --index 2 "$c"$'\tput\tw/b\tü'
    assert_line --index 3 --regexp $'^[0-9]+\tdelete\tw/b\texpired$'
    assert_equal "$(raftkv-ctl -o json watch --key w/b --from "$a" --limit 2 | jq -sc 'map([.op, .value, .expired])')" \
        '[["put","ü",null],["delete",null,true]]'
    run -9 raftkv-ctl watch --from 1
    assert_output --partial 'start again with --from 0'
}

@test "watch gives keys and values to its command as data" {
    local key='c/$(touch ran) "x"' from
    head -c 200000 /dev/urandom >value
    from=$(raftkv-ctl put "$key" '`touch ran`')
    raftkv-ctl put c/large --file value
    raftkv-ctl load - <<<'{"key":"c/\u0000","value":"\u0000"}'
    run -0 raftkv-ctl watch c/ --from "$from" --limit 3 -- sh -c \
        'echo "$RAFTKV_EVENT_OP ${RAFTKV_EVENT_KEY-unset} ${RAFTKV_EVENT_VALUE-unset} ${RAFTKV_EVENT_KEY_ENCODED%%24*}"; cat >>values'
    assert_output "put $key \`touch ran\` c/%"$'\nput c/large unset c/large\nput unset unset c/%00'
    cmp values <(printf '`touch ran`' && cat value && printf '\0')
    [ ! -e ran ]
}

@test "the cursor file repeats a version that was handled in part" {
    local first second command='echo "$RAFTKV_EVENT_KEY"; [ "$RAFTKV_EVENT_KEY" != "$0" ] || exit 42'
    first=$(raftkv-ctl put k/1 x)
    second=$(printf '{"op":"put","key":"k/%s","value":"x"}' 2 3 | raftkv-ctl batch -)
    run -42 raftkv-ctl watch k/ --from 0 --cursor-file position -- sh -c "$command" k/3
    assert_equal "$(<position)" 0
    rm position
    run -42 raftkv-ctl watch k/ --from "$first" --cursor-file position -- sh -c "$command" k/3
    assert_equal "$(<position)" "$second"
    run -0 raftkv-ctl watch k/ --from "$first" --cursor-file position --limit 1 -- sh -c "$command" none
    assert_output $'k/2\nk/3'
    assert_equal "$(<position)" $((second + 1))
    echo text >position
    run -2 raftkv-ctl watch k/ --cursor-file position -- true
    assert_output --partial 'is not a cursor file'
    assert_equal "$(<position)" text
}

@test "a watch ends when its reader has gone, and refuses a cursor file for a pipe" {
    raftkv-ctl put gone/state ready
    timeout "$E2E_WAIT_SECONDS" raftkv-ctl watch gone/ --from 0 2>said | grep -m1 ready
    assert_equal "${PIPESTATUS[*]} $(<said)" '0 0 '
    run -2 raftkv-ctl watch gone/ --from 0 --limit 1 --cursor-file unused
    assert_output --partial 'the output is a pipe'
    [ ! -e unused ]
    raftkv-ctl watch gone/ --from 0 --limit 1 --cursor-file other >events 2>said
    assert_equal "$(<said)" ''
}

@test "lock passes on input and exit status, nests its fences, and releases" {
    run -7 raftkv-ctl lock 'a,b' -- raftkv-ctl lock c -- sh -c 'cat; echo "$RAFTKV_IF"; raftkv-ctl put in 1; exit 7' <<<input
    assert_line --index 0 input
    assert_line --index 1 --regexp '^a%2Cb=[0-9]+,c=[0-9]+$'
    assert_equal "$(raftkv-ctl get in)" 1
    run -0 raftkv-ctl lock 'a,b' --wait 0 -- raftkv-ctl lock c --wait 0 -- true
    run -127 raftkv-ctl lock c -- ./missing
    run -1 raftkv-ctl get c
    run -2 raftkv-ctl lock c true
    run -3 raftkv-ctl lock c --value me -- raftkv-ctl lock c --wait 50ms -- true
    assert_output 'raftkv-ctl: lock "c": not acquired: it is held by "me"'
}

@test "one holder runs at a time, and the tokens grow" {
    seq 6 | xargs -P 6 -I{} raftkv-ctl lock shared -- sh -ec \
        'mkdir inside; echo "$RAFTKV_LOCK_VERSION" >>tokens; raftkv-ctl add held 1; rmdir inside'
    assert_equal "$(wc -l <tokens)" 6
    sort -nu tokens | cmp - tokens
}

@test "a signal reaches the whole group, and the lock is released" {
    hold signalled
    kill -TERM "$job"
    ends_with 143
    is_gone "$(<signalled.pid)"
    run -1 raftkv-ctl get signalled
}

@test "a signal during the wait leaves no lock behind, even if the grant crosses it" {
    local lease
    lease=$(raftkv-ctl lease grant 1h)
    raftkv-ctl put --lease "$lease" crossed holder
    in_background out raftkv-ctl lock crossed --ttl 1h -- touch ran
    has_waiter() { [ "$(ask node1 "/leases/$lease" | field '.keys[0].waiters')" = 1 ]; }
    await has_waiter
    kill -STOP "$job"
    raftkv-ctl delete crossed
    await raftkv-ctl get crossed
    kill -TERM "$job"
    kill -CONT "$job"
    ends_with 143
    [ ! -e ran ]
    run -1 raftkv-ctl get crossed
}

@test "an overwritten lock stops its command long before a renewal, and is left alone" {
    hold stolen --ttl 1h
    raftkv-ctl put stolen thief
    ends_with 5
    is_gone "$(<stolen.pid)"
    grep -q 'lost, because the key was deleted or overwritten' stolen.out
    assert_equal "$(raftkv-ctl get stolen)" thief
}

@test "the command does not outlive a raftkv-ctl that is killed or stopped" {
    hold killed --ttl 1h
    kill -KILL "$job"
    await is_gone "$(<killed.pid)"
    hold stopped --ttl 2s
    kill -STOP "$job"
    run -0 raftkv-ctl lock stopped -- bash -c "$(declare -f is_gone); is_gone $(<stopped.pid)"
    kill -CONT "$job"
    ends_with 5
}

@test "without renewals, the command gets SIGTERM and then SIGKILL" {
    in_background out raftkv-ctl lock deaf --ttl 3s -- bash -c 'trap "touch asked" TERM; touch runs; while :; do sleep 9; done'
    await test -e runs
    pause_node node1
    ends_with 5
    resume_node node1
    [ -e asked ]
    grep -q 'could not be renewed in time' out
}

@test "the command of a lock uses the terminal" {
    /usr/bin/python3 -B "$REPO/tests/e2e/lock_terminal.py"
}
