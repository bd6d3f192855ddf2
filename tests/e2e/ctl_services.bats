#!/usr/bin/env bats
# watch --state, put --ttl with a command, and env.
# shellcheck disable=SC2016,SC2030,SC2031,SC2034,SC2154

load helper
load ctl_jobs
load etcd
load auth
load mirror
load shard

export RAFTKV_TIMEOUT=30s

one_node() {
    start_node node1 "$@"
    wait_ready node1
    RAFTKV_ENDPOINTS=$(endpoints)
}

last_state_is() { [ "$(tail -n 1 states 2>/dev/null)" = "$1" ]; }
has_lines() { [ -e "$2" ] && (($(wc -l <"$2") >= $1)); }
value_is() { [ "$(ctl get "$1" 2>/dev/null)" = "$2" ]; }

# Registers svc/a for a command whose pid is in the file "pid".
serve() { # VALUE [OPTION…]
    rm -f pid
    in_background out raftkv-ctl put --ttl 1s svc/a "$@" -- sh -c 'echo $$ >pid; exec sleep 600'
    await test -s pid
}

# ---- watch --state

# bats test_tags=quick
@test "state: CMD gets the empty prefix, then one object for a batch, and nothing for an equal state" {
    one_node
    in_background out raftkv-ctl watch cfg/ --state --settle 0 -- sh -c 'echo "$RAFTKV_STATE_VERSION" >version; cat >>states'
    await last_state_is '{}'
    ctl put other x
    jq -n '{then: [range(200) | {op: "put", key: "cfg/\(.)", value: "$(a) \"\u0000é\n"}]}' | ctl txn - >/dev/null
    await has_lines 2 states
    assert_equal "$(tail -n 1 states | jq -c '[length, ([.[]] | unique)]')" '[200,["$(a) \"\u0000é\n"]]'
    ctl get cfg/0 -o json | jq -j .value | ctl put cfg/0 -
    ctl delete --prefix cfg/ --yes
    await last_state_is '{}'
    version=$(ctl put cfg/a 1)
    await last_state_is '{"cfg/a":"1"}'
    assert_equal "$(wc -l <states) $(<version) $(<out)" "4 $version "
}

@test "state: what is not UTF-8 is omitted and counted, and wrong arguments are refused" {
    one_node
    ctl put cfg/a 1
    ctl put cfg/ab $'\xff'
    ctl put $'cfg/\xff' 1
    run -0 --separate-stderr ctl watch cfg/ --state --limit 1 -- sh -c 'cat; echo "$RAFTKV_STATE_OMITTED"'
    assert_output $'{"cfg/a":"1"}\n2'
    [[ $stderr == *'omitting "cfg/ab"'* ]]
    run -0 ctl watch --key cfg/a --state --limit 1
    assert_output '{"cfg/a":"1"}'
    run -0 bash -c 'raftkv-ctl watch --key cfg/a --state | head -n 1; exit "${PIPESTATUS[0]}"'
    run -2 ctl watch cfg/ --settle 1s
    run -2 ctl watch cfg/ --state --from 0
    run -127 ctl watch cfg/ --state -- ./absent
    touch plain
    run -126 ctl watch cfg/ --state -- ./plain
}

@test "state: changes wait for the settling time, but not for ever" {
    one_node
    in_background patient raftkv-ctl watch cfg/ --state --settle 1h
    in_background states raftkv-ctl watch cfg/ --state --settle 100ms
    await last_state_is '{}'
    await has_lines 1 patient
    in_background writer curl -sS -X PUT -d 1 --rate 50/s -o /dev/null "$(url_of node1)/kv/cfg/[1-1000000]"
    await has_lines 2 states
    assert_equal "$(<patient)" '{}'
}

@test "state: a failed CMD is run again, and what a killed one leaves is stopped" {
    one_node
    run -0 ctl watch cfg/ --state --limit 1 -- \
        sh -c '[ -e left ] && exec cat; sleep 600 & echo $! >left; kill -KILL $$'
    assert_line --index 0 --partial 'failed with status 137'
    assert_line --index 1 '{}'
    is_gone "$(<left)"
}

# bats test_tags=full
@test "state: it outlasts an outage, and reads the keys again after the history was trimmed" {
    local version
    one_node --history-time 1s
    ctl put cfg/gone 1
    put_many node1 cfg/k 1 1010
    in_background out raftkv-ctl watch cfg/ --state --settle 0 --timeout 1s -- sh -c 'cat >>states'
    await has_lines 1 states
    kill_node node1
    await grep -q interrupted out
    kill -STOP "$job"
    restart_node node1
    wait_ready node1
    ctl delete cfg/gone
    version=$(ctl put cfg/new 1)
    ctl put cfg/new 2
    is_forgotten() { ctl put other x && ! ctl get --at "$version" cfg/new; }
    await is_forgotten
    kill -CONT "$job"
    await has_lines 2 states
    assert_equal "$(sed -n 2p states | jq -c '[length, ."cfg/gone", ."cfg/new"]')" '[1011,null,"2"]'
    ctl delete --prefix cfg/ --yes
    await last_state_is '{}'
}

# ---- put with a command

# bats test_tags=quick
@test "put with CMD: the key exists while CMD runs, and -- keeps its other meanings" {
    one_node
    run -7 ctl put --ttl 1h k v -- sh -c 'raftkv-ctl get k; exit 7'
    assert_output v
    run -1 ctl get k
    run -0 ctl put --ttl 1h -- -k -v -- raftkv-ctl get -- -k
    assert_output -- -v
    run -0 ctl put --ttl 1h --file - k -- raftkv-ctl get k <<<input
    assert_output input
    assert_equal "$(ctl scan)$(ctl lease list -o json | grep -c ttl)" 0
    ctl put --ttl 1h k -- true
    value_is k true
    ctl put --ttl 1h -- k --
    value_is k --
    run -2 ctl put k v -- touch ran
    run -2 ctl put --ttl 1h k v touch ran
    run -2 ctl put --ttl 1h k -- touch ran
    assert_output --partial 'the value is missing before --'
    run -2 ctl put --ttl 1h -- k v touch ran
    run -2 ctl put --ttl 1h --if-absent k v -- touch ran
    run -2 ctl put --ttl 1h '' v -- touch ran
    run -3 ctl put --ttl 1h --if absent=1 k v -- touch ran
    assert_output --partial 'the fence on "absent"'
    run -127 ctl put --ttl 1h k v -- ./absent
    [ ! -e ran ]
    value_is k --
}

@test "put with CMD: signals are passed on, a deleted key returns, and another writer's key stays" {
    one_node
    serve ours
    ctl delete svc/a
    await value_is svc/a ours
    kill -TERM "$job"
    ends_with 143
    run -1 ctl get svc/a
    serve ours
    ctl put svc/a theirs
    await grep -q 'another writer' out
    kill -TERM "$(<pid)"
    ends_with 143
    value_is svc/a theirs
}

spares_other_keys() { # DATA_FORMAT
    local port change
    one_node --data-format "$1"
    ctl put k precious
    run -3 ctl put --ttl 1h k v -- touch ran
    assert_output --partial 'the key exists and is permanent'
    assert_equal "$(ctl lease list -o json | grep -c ttl)" 0
    value_is k precious
    ctl put --ttl 1h k theirs
    run -3 ctl put --ttl 1h k v -- touch ran
    assert_output --partial 'the key exists with another value'
    value_is k theirs
    run -3 ctl lock held --value v -- raftkv-ctl put --ttl 1h held v -- touch ran
    assert_output --partial 'another TTL, and may be a lock'
    ctl put --ttl 1h empty ''
    run -3 ctl put --ttl 1h empty '' -- touch ran
    assert_output --partial 'an empty value'
    ctl get empty
    ctl delete empty
    ctl put --ttl 1h empty '' -- true
    ctl put --ttl 1h k v
    run -0 ctl put --ttl 1h k v -- raftkv-ctl get k
    assert_output v
    run -1 ctl get k
    ctl put --ttl 1h k v -- raftkv-ctl put k v
    value_is k v

    # Another write comes between the read and the write, of a key that was absent or had a lease.
    free_port port
    in_background heard /usr/bin/python3 -B "$REPO/tests/e2e/between.py" 'hold:PUT /kv/:go' "$port" "$(port_of node1)"
    await grep -qs ready heard
    has_asked() { (($(grep -c asked heard) > asked)); }
    overtaken() { # STATUS COMMAND…
        rm -f go
        asked=$(grep -c asked heard || true)
        in_background out raftkv-ctl --endpoints "127.0.0.1:$port" put --ttl 1h k v -- touch ran
        await has_asked
        ctl "${@:2}"
        touch go
        ends_with "$1"
    }
    for change in 'delete k' 'put --ttl 1h k v'; do
        # shellcheck disable=SC2086 # it has several words
        ctl $change
        overtaken 3 put k precious
        grep -q 'is permanent' out
        value_is k precious
    done
    ctl delete k
    overtaken 3 put --ttl 1h k rival
    value_is k rival
    [ ! -e ran ]
    ctl put --ttl 1h k v
    overtaken 0 delete k
    overtaken 0 put --ttl 1h k v
    run -1 ctl get k
}

@test "put with CMD: it takes over a key with its value and TTL, and no other" {
    spares_other_keys 7
}

# bats test_tags=full
@test "put with CMD: so it does in data format 6" {
    spares_other_keys 6
}

# bats test_tags=full
@test "put with CMD: a permanent key that is found after an outage is spared, and CMD goes on" {
    one_node
    ctl put svc/a precious
    kill_node node1
    in_background out raftkv-ctl put --ttl 1s --timeout 1s svc/a v -- sh -c 'touch runs; until [ -e over ]; do sleep 0.05; done; touch ended'
    await test -e runs
    restart_node node1
    await grep -q 'is permanent' out
    touch over
    ends_with 3
    [ -e ended ]
    value_is svc/a precious
}

# bats test_tags=full
@test "put with CMD: CMD starts and runs during an outage, and the key follows" {
    one_node
    kill_node node1
    run -4 raftkv-ctl put --ttl 1s --timeout 100ms k v -- touch ran
    [ -e ran ]
    serve ours --timeout 1s
    restart_node node1
    await value_is svc/a ours
    kill -STOP "$job"
    await value_is svc/a ''
    kill_node node1
    kill -CONT "$job"
    restart_node node1
    await value_is svc/a ours
    run ! is_gone "$(<pid)"
    kill -KILL "$job"
    await is_gone "$(<pid)"
    await value_is svc/a ''
}

# bats test_tags=full
@test "put with CMD and state: the rights to their keys suffice, and a lack of them is reported at once" {
    local both writer
    start_secure_cluster 1
    enable_auth "$(secure_leader)"
    both=$(make_user both readwrite:svc/)
    writer=$(make_user writer write:svc/)
    run -0 secure_ctl "$both" put --ttl 1h svc/a v -- raftkv-ctl watch svc/ --state --limit 1
    assert_output '{"svc/a":"v"}'
    run -1 secure_ctl "$both" get svc/a
    run -6 secure_ctl "$writer" put --ttl 1h svc/a v -- touch ran
    run -6 secure_ctl "$writer" watch svc/ --state -- touch ran
    run -6 secure_ctl "$writer" env svc/ -- touch ran
    [ ! -e ran ]
}

# bats test_tags=full
@test "put with CMD and state: both follow their keys to another shard, and a prefix that spans shards is refused" {
    two_clusters
    RAFTKV_ENDPOINTS=$(site_urls a)
    serve ours
    local registered=$job
    in_background states raftkv-ctl watch svc/ --state
    await last_state_is '{"svc/a":"ours"}'
    move b --start m --yes
    at b put svc/b theirs
    at b delete svc/a
    await last_state_is '{"svc/a":"ours","svc/b":"theirs"}'
    kill -TERM "$registered"
    ends_with 143 "$registered"
    run -1 at b get svc/a
    run ! at a watch --state -- touch ran
    assert_output --partial 'within one shard'
    [ ! -e ran ]
}

# ---- env

# bats test_tags=quick
@test "env: keys become variables as they are, and CMD replaces the process" {
    one_node
    ctl put e/A $'$(touch ran) a=b\n\xff'
    ctl put e/A1 ''
    ctl put e/env lower
    A=inherited B=kept run -7 ctl env e/ -- sh -c 'printf "%s|" "$A" "${A1-unset}" "$B" "$env"; exit 7'
    assert_output $'$(touch ran) a=b\n\xff||kept|lower|'
    assert_equal "$(A=inherited ctl env --prefix e/ -- env | grep -ac '^A=')" 1
    run -0 sh -c 'echo $$; exec raftkv-ctl env e/ -- sh -c "echo \$\$"'
    assert_equal "${lines[0]}" "${lines[1]}"
    run -127 ctl env e/ -- ./absent
    ctl env none/ --allow-empty -- true
    run -1 ctl env none/ -- touch ran
    assert_output --partial 'no key begins with "none/"'
    run -2 ctl env '' -- touch ran
    run -2 ctl env e/ touch ran
    [ ! -e ran ]
}

@test "env: invalid names, NUL bytes, oversized values and names that run code are refused" {
    local name number=0
    one_node
    for name in '' 1A a-b a/b A=B 'BASH_FUNC_f%%' LD_PRELOAD BASH_ENV ENV PATH IFS PS4 HOME NODE_OPTIONS PYTHONPATH \
        PERL5OPT JAVA_TOOL_OPTIONS npm_config_script_shell RAFTKV_ENDPOINTS; do
        ctl put "$((++number))/$name" x
        run -2 ctl env $number/ --allow OTHER -- touch ran
        assert_output --partial "\"$number/$name\""
    done
    ctl put allowed/PYTHONPATH x
    run -0 ctl env allowed/ --allow PYTHONPATH -- printenv PYTHONPATH
    assert_output x
    run -2 ctl env allowed/ --allow 'PYTHON*' -- touch ran
    printf 'a\0b' | ctl put nul/A -
    run -2 ctl env nul/ -- touch ran
    printf '%131069s' '' | ctl put large/A -
    ctl env large/ -- true
    printf '%131070s' '' | ctl put large/A -
    run -7 ctl env large/ -- touch ran
    [ ! -e ran ]
}

@test "env: the manual lists exactly the names that are refused" {
    assert_equal "$(sed -n '/^\*\*Unsafe names/,/^- `--allow/p' "$REPO/man/raftkv-ctl.1.md" | grep '^|' | grep -oP '`\K[^` ]+(?=`)' | sort)" \
        "$(sed -n '/unsafe_names\[\] =/,/^};/p' "$REPO/cmd/raftkv-ctl/env.c" | grep -oP '"\K[^" ]+(?=",)' | sort)"
}
