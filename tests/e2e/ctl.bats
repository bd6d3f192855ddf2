# Every command of raftkv-ctl on one node, and every exit status.
# shellcheck disable=SC2030,SC2031,SC2154
load helper

setup_file() {
    export E2E_DIR=$BATS_FILE_TMPDIR
    start_node node1
    wait_ready node1
    post node1 /advance '{"version":10}' # Version 1 then precedes the history.
}

# stderr is one line that begins with the program's name, and names $1.
assert_complaint() {
    [[ $stderr == raftkv-ctl:* ]] || fail_with "stderr: $stderr"
    [ "$(wc -l <<<"$stderr")" -eq 1 ] || fail_with "more than a line: $stderr"
    [[ $stderr == *"$1"* ]] || fail_with "does not name '$1': $stderr"
}

@test "the commands for keys load no library that they do not call" {
    local command
    [ "$RAFTKV_BIN" = "$REPO/build/bin" ] && [ -s "$REPO/build/deferred/raftkv-ctl.c" ] || skip "needs a release built with GCC"
    for command in 'put light 1' 'get light' 'add light 1' 'delete light' health; do
        # shellcheck disable=SC2086
        LD_DEBUG=files "$RAFTKV_BIN/raftkv-ctl" --endpoints "localhost:$(port_of node1)" $command 2>"$BATS_TEST_TMPDIR/loader"
        assert_equal "$(grep -oP 'calling init: .*/\Klib\w+(?=[^/]*$)' "$BATS_TEST_TMPDIR/loader" | sort | paste -sd' ')" 'libc libjansson'
    done
}

# ---- help and usage

@test "--help, of the program and of each command, goes to stdout" {
    run --separate-stderr "$RAFTKV_BIN/raftkv-ctl" --help
    assert_success
    assert_line --partial 'Usage: raftkv-ctl'
    [ -z "$stderr" ]
    for command in put get delete batch scan member leader status node health; do
        run --separate-stderr "$RAFTKV_BIN/raftkv-ctl" "$command" --help
        assert_success
        assert_line --partial "Usage: raftkv-ctl $command"
        [ -z "$stderr" ]
        run "$RAFTKV_BIN/raftkv-ctl" --help
        assert_line --regexp "^  $command "
    done
}

@test "--help groups the commands, and a command's own options and text precede the common options" {
    run -0 "$RAFTKV_BIN/raftkv-ctl" --help
    assert_output --regexp $'\nCommands for keys:\n  put .*\n\nCommands for the history:\n  history '
    run -0 "$RAFTKV_BIN/raftkv-ctl" du --help
    assert_output --regexp $'\nOptions:\n +--prefix .*du \\| sort -k 2 -n\n\nCommon options:\n +--endpoints '
    run -0 "$RAFTKV_BIN/raftkv-check" --help
    assert_output --regexp $'\n  backup .*\n  run .*developers:\n  sim '
}

@test "--version names it" {
    run ctl --version
    assert_success
    assert_output --regexp '^raftkv-ctl [0-9]+\.[0-9]+\.[0-9]+$'
}

usage_error() { # what the line must name, arguments…
    local named=$1
    shift
    run --separate-stderr ctl "$@"
    [ "$status" -eq 2 ] || fail_with "exit status $status of: $*"
    [ -z "$output" ]
    assert_complaint "$named"
}

@test "unknown flags, commands and bad values are exit status 2 and named" {
    usage_error --frob --frob get a
    usage_error --frob get --frob a
    usage_error "'-z'" get -z a
    usage_error frobnicate frobnicate
    usage_error 'command is missing'
    usage_error xml -o xml get a
    usage_error 12parsecs --timeout 12parsecs get a
    usage_error 61s --timeout 61s get a
    usage_error eventual --consistency eventual get a
    usage_error minus put a b --if-version minus
    usage_error "''" put a b --if-version ''
    usage_error 'too few' get
    usage_error '"b"' get a b
    usage_error 'value is missing' put a
    usage_error 'cannot be combined' put a b --file /dev/null
    usage_error 'cannot be combined' put a b --if-absent --if-version 3
    usage_error 'one key' delete a b --if-version 3
    usage_error 'too few' delete
    usage_error 'cannot be combined' scan -0 -o json
    usage_error frob member frob
    usage_error 'usage: add NAME URL' member add a
    usage_error 'unexpected argument "b"' member remove a b
    usage_error 'is not a valid name' member add 'a b' http://127.0.0.1:1
    usage_error 'is not a valid member name or id' member remove ''
    usage_error 'is not a valid member name or id' member promote 'a/b'
    usage_error 'is not a valid member name or id' member replace $'\xff' node9 http://127.0.0.1:1
    usage_error 'is not a valid member name or id' leader transfer ''
    usage_error frob leader frob
    usage_error /nonexistent put a --file /nonexistent
    usage_error /tmp put a --file /tmp
}

@test "bad endpoints are exit status 2 and named" {
    for bad in '' ',' 'http://a,,' ftp://a:1 http://a:1/b 'http://a b' http://a:99999; do
        run --separate-stderr "$RAFTKV_BIN/raftkv-ctl" --endpoints "$bad" get a
        [ "$status" -eq 2 ] || fail_with "exit status $status of '$bad'"
        assert_complaint endpoint
    done
    RAFTKV_ENDPOINTS=ftp://a run --separate-stderr "$RAFTKV_BIN/raftkv-ctl" get a
    assert_equal "$status" 2
    assert_complaint ftp://a
}

@test "RAFTKV_ENDPOINTS is the default, --endpoints beats it" {
    RAFTKV_ENDPOINTS=$(endpoints) run "$RAFTKV_BIN/raftkv-ctl" leader
    assert_output node1
    RAFTKV_ENDPOINTS=http://127.0.0.1:1 run "$RAFTKV_BIN/raftkv-ctl" leader --endpoints "$(endpoints)"
    assert_output node1
    run "$RAFTKV_BIN/raftkv-ctl" --endpoints "127.0.0.1:$(port_of node1)/" leader
    assert_output node1
}

# ---- put, get, delete

@test "put prints a version that grows, get the exact bytes" {
    run ctl put pg one
    assert_success
    assert_output --regexp '^[0-9]+$'
    first=$output
    run ctl put pg two
    assert_success
    [ "$output" -gt "$first" ]
    ctl get pg >"$BATS_TEST_TMPDIR/out"
    printf two | cmp - "$BATS_TEST_TMPDIR/out"
}

@test "behind -- every value is text, also a dash, and standard input is left alone" {
    local key value
    printf 'dash\t-\nhelp\t--help\nminus\t-5\n' >"$BATS_TEST_TMPDIR/table"
    while IFS=$'\t' read -r key value; do
        if [ "$value" = - ]; then ctl put -- "odd/$key" - </dev/null; else ctl put -- "odd/$key" "$value"; fi
    done <"$BATS_TEST_TMPDIR/table"
    ctl scan odd/ | sed 's|^odd/||' | cmp - "$BATS_TEST_TMPDIR/table"
    run --separate-stderr ctl put temperature -5
    assert_equal "$status" 2
    assert_complaint 'put -- before it'
}

@test "keys in messages are as people write them; what is no text is escaped" {
    run --separate-stderr ctl get 'ünï→'
    assert_complaint '"ünï→"'
    run --separate-stderr ctl get $'a\xff\n'
    assert_complaint '"a\xff\x0a"'
    run --separate-stderr ctl get $'\xc2\x9b1m'
    assert_complaint '"\xc2\x9b1m"'
    run --separate-stderr ctl get "$(printf 'ü%.0s' {1..500})"
    printf %s "$stderr" | iconv -f UTF-8 -t UTF-8 >/dev/null
}

@test "other programs' names of commands: what is meant" {
    run --separate-stderr ctl list
    assert_equal "$status" 2
    assert_complaint 'raftkv-ctl scan'
    run ctl help
    assert_success
    assert_line --partial 'Usage: raftkv-ctl'
}

@test "values of any bytes, from stdin and from a file" {
    head -c 100000 /dev/urandom >"$BATS_TEST_TMPDIR/value"
    ctl put bytes - <"$BATS_TEST_TMPDIR/value"
    ctl get bytes | cmp - "$BATS_TEST_TMPDIR/value"
    ctl put bytes2 --file "$BATS_TEST_TMPDIR/value"
    ctl get bytes2 | cmp - "$BATS_TEST_TMPDIR/value"
    ctl put bytes3 --file - <"$BATS_TEST_TMPDIR/value"
    ctl get bytes3 | cmp - "$BATS_TEST_TMPDIR/value"
    ctl put empty ''
    run ctl get empty
    assert_success
    assert_output ''
    : >"$BATS_TEST_TMPDIR/empty"
    ctl put empty - <"$BATS_TEST_TMPDIR/empty"
    run ctl get empty
    assert_success
    assert_output ''
    ctl put -- -key -value
    run ctl get -- -key
    assert_output -- -value
}

@test "keys of any bytes" {
    for key in 'a/../b' . .. / // 'a+b' 'a b' 'a%2fb' '%' 'a?b#c&d=e' $'\xff\xfe' $'tab\tnew\nline' \
        'ключ' "$(head -c 4096 /dev/zero | tr '\0' k)"; do
        ctl put "$key" "value of $key"
        run ctl get "$key"
        assert_success
        assert_output "value of $key"
        run ctl delete --must-exist "$key"
        assert_success
        run ctl get "$key"
        assert_equal "$status" 1
    done
}

@test "get of a missing key is exit status 1" {
    run --separate-stderr ctl get nowhere
    assert_equal "$status" 1
    assert_output ''
    assert_complaint '"nowhere"'
    assert_complaint "$(url_of node1)"
}

@test "a newline is added only on a terminal" {
    command -v script >/dev/null || skip "no script(1)"
    ctl put line text
    script -qec "$RAFTKV_BIN/raftkv-ctl --endpoints $(endpoints) get line" /dev/null \
        </dev/null >"$BATS_TEST_TMPDIR/out"
    printf 'text\r\n' | cmp - "$BATS_TEST_TMPDIR/out"
}

@test "-o json is the node's answer" {
    version=$(ctl put json value)
    run ctl -o json get json
    assert_success
    assert_equal "$(jq -c '[.key, .value, .version]' <<<"$output")" "[\"json\",\"value\",$version]"
    run ctl put json again -o json
    assert_success
    assert_equal "$(jq -c '[.key, .version > '"$version"', has("value")]' <<<"$output")" '["json",true,false]'
    run ctl -o json delete json
    assert_equal "$(jq -c '[.key, .deleted]' <<<"$output")" '["json",true]'
}

@test "stored bytes reach a pipe exactly, and do not control a terminal" {
    local command value=$'a\e[2J\r\x7f\xc2\x9b' out=$BATS_TEST_TMPDIR/out
    command -v script >/dev/null || skip "no script(1)"
    on_terminal() { script -qec "$RAFTKV_BIN/raftkv-ctl --endpoints $(endpoints) $*" /dev/null </dev/null | sed 's/\r$//' >"$out"; }
    ctl put "tty/$value" "$value"
    ctl put tty-value "$value"
    assert_equal "$(ctl scan tty/)" "tty/$value"$'\t'"$value"
    for command in 'get tty-value' 'scan tty/' 'scan -0 tty/' 'ls -0 tty/' 'history tty-value'; do
        on_terminal "$command"
        grep -aqF 'a\x1b[2J\x0d\x7f\xc2\x9b' "$out"
    done
    for command in 'dump tty-value' '-o json get tty-value' '-o json watch --key tty-value --from 0 --limit 1'; do
        on_terminal "$command"
        grep -qF '\u007f\u009b' "$out"
        assert_equal "$(field .value "$out")" "$value"
    done
    ctl put tty-value $'\xc2\xa3\t\\\n2'
    on_terminal get tty-value
    assert_equal "$(<"$out")" $'\xc2\xa3\t\\\n2'
}

@test "--prefix takes the place of the argument PREFIX" {
    local command
    ctl put by-option/a 1
    for command in scan ls du dump 'watch --from 0 --limit 1'; do
        # shellcheck disable=SC2086
        assert_equal "$(ctl $command --prefix by-option/)" "$(ctl $command by-option/)"
        # shellcheck disable=SC2086
        run -2 ctl $command --prefix by-option/ other
    done
    run -0 ctl watch --from 0 --limit 1 -- by-option/
    assert_output --regexp $'^[0-9]+\tput\tby-option/a\t1$'
    run -127 ctl watch -- by-option
    assert_output --partial 'give it with --prefix'
}

@test "conditions: --if-absent, --if-version, exit status 3" {
    version=$(ctl put --if-absent cond a)
    run --separate-stderr ctl put --if-absent cond b
    assert_equal "$status" 3
    assert_complaint "\"cond\": not written: key already exists (version $version)"
    run -3 ctl put --if-version 0 cond b
    ctl put --if-version 0 cond-new a
    next=$(ctl put --if-version "$version" cond b)
    run ctl put --if-version "$version" cond c
    assert_equal "$status" 3
    assert_output "raftkv-ctl: put \"cond\": not written: version is $next, expected $version"
    run ctl delete --if-version "$version" cond
    assert_equal "$status" 3
    assert_output --partial "not deleted: version is $next, expected $version"
    run ctl get cond
    assert_output b
    run ctl delete --if-version "$next" cond
    assert_success
    run ctl delete --if-version "$next" cond
    assert_equal "$status" 3
    run ctl put --if-version "$next" cond d
    assert_equal "$status" 3
    assert_output --partial "not written: key does not exist, expected version $next"
}

@test "delete: several keys, missing ones, --must-exist" {
    ctl put d1 a
    ctl put d2 a
    run ctl delete d1 d-missing d2
    assert_success
    assert_output $'deleted\nnot there\ndeleted'
    ctl put d2 a
    run --separate-stderr ctl delete --must-exist d1 d2
    assert_equal "$status" 1
    assert_complaint '"d1"'
    run ctl get d2
    assert_equal "$status" 1
}

@test "over a limit is exit status 7" {
    head -c $(((1 << 20) + 1)) /dev/zero >"$BATS_TEST_TMPDIR/big"
    run --separate-stderr ctl put big --file "$BATS_TEST_TMPDIR/big"
    assert_equal "$status" 7
    assert_complaint 1048576
    head -c $((20 << 20)) /dev/zero >"$BATS_TEST_TMPDIR/big"
    run --separate-stderr ctl put big - <"$BATS_TEST_TMPDIR/big"
    assert_equal "$status" 7
    run ctl get big
    assert_equal "$status" 1
    run --separate-stderr ctl put "$(head -c 4097 /dev/zero | tr '\0' k)" v
    assert_equal "$status" 7
    assert_complaint 4096
    run ctl put "$(head -c 100000 /dev/zero | tr '\0' k)" v
    assert_equal "$status" 7
}

@test "an empty key is exit status 2" {
    run --separate-stderr ctl put '' v
    assert_equal "$status" 2
    assert_complaint "$(url_of node1)"
    run ctl get ''
    assert_equal "$status" 2
}

# ---- scan

@test "scan: both bounds may be of the greatest length, with every byte escaped" {
    local bound
    bound=$(printf '+%.0s' {1..4095})
    ctl put "${bound}," inside
    assert_equal "$(ctl scan --count --start "${bound}+" --end "${bound};")" 1
    ctl delete "${bound},"
}

@test "scan: order, bounds, limit, reverse, keys only, separators" {
    for key in b a/2 a/1 a c a/10; do
        ctl put "scan/$key" "v-$key" >/dev/null
    done
    run ctl scan scan/
    assert_success
    assert_output "$(printf 'scan/%s\tv-%s\n' a a a/1 a/1 a/10 a/10 a/2 a/2 b b c c)"
    run ctl scan scan/a/ --keys-only
    assert_output $'scan/a/1\nscan/a/10\nscan/a/2'
    run ctl scan scan/ --keys-only --start scan/a/10 --end scan/c
    assert_output $'scan/a/10\nscan/a/2\nscan/b'
    run ctl scan scan/ --keys-only --limit 2
    assert_output $'scan/a\nscan/a/1'
    run ctl scan scan/ --keys-only --reverse --limit 2
    assert_output $'scan/c\nscan/b'
    run ctl scan scan/nothing
    assert_success
    assert_output ''
    ctl scan -0 scan/a/1 >"$BATS_TEST_TMPDIR/out"
    printf 'scan/a/1\0v-a/1\0scan/a/10\0v-a/10\0' | cmp - "$BATS_TEST_TMPDIR/out"
    ctl scan -0 --keys-only scan/a/1 >"$BATS_TEST_TMPDIR/out"
    printf 'scan/a/1\0scan/a/10\0' | cmp - "$BATS_TEST_TMPDIR/out"
    run ctl -o json scan scan/a/
    assert_equal "$(jq -c '[.items[].key]' <<<"$output")" '["scan/a/1","scan/a/10","scan/a/2"]'
}

@test "scan goes over pages by itself" {
    put_many node1 pages/ 1 2500
    ctl scan pages/ >"$BATS_TEST_TMPDIR/out"
    seq 1 2500 | awk '{ printf "pages/%06d\tvalue-%d\n", $1, $1 }' | cmp - "$BATS_TEST_TMPDIR/out"
    ctl scan --reverse --keys-only pages/ >"$BATS_TEST_TMPDIR/out"
    seq 2500 -1 1 | awk '{ printf "pages/%06d\n", $1 }' | cmp - "$BATS_TEST_TMPDIR/out"
    assert_equal "$(ctl scan --keys-only --limit 1700 pages/ | wc -l)" 1700
    assert_equal "$(ctl -o json scan --limit 1700 pages/ | jq -s 'map(.items | length) | add')" 1700
    assert_equal "$(ctl scan --keys-only pages/ --consistency stale | wc -l)" 2500
}

@test "values of 1 MiB each: a page that fits one item" {
    head -c $((1 << 20)) /dev/urandom >"$BATS_TEST_TMPDIR/value"
    for i in 1 2 3; do
        ctl put mib/$i --file "$BATS_TEST_TMPDIR/value" >/dev/null
    done
    assert_equal "$(ctl scan -0 mib/ | wc -c)" $((3 * ((1 << 20) + 7)))
    assert_equal "$(ctl scan --keys-only mib/ | wc -l)" 3
}

@test "the longest bounds: each page goes on behind the last" {
    local base i
    local -x RAFTKV_TIMEOUT=30s # a page has 6 MiB in JSON
    base=$(head -c 4095 /dev/zero | tr '\0' k)
    head -c $((1 << 20)) /dev/zero >"$BATS_TEST_TMPDIR/value"
    for i in 1 2 3 4; do # a page each
        ctl put "$base$i" --file "$BATS_TEST_TMPDIR/value" >/dev/null
    done
    assert_equal "$(ctl scan -0 --start "${base}1" --end "${base}4" | tr -d '\0' | wc -c)" $((3 * 4096))
    assert_equal "$(ctl scan -0 --reverse --start "${base}1" --end "${base}4" "${base%kkk}" | tr -d '\0' | wc -c)" $((3 * 4096))
}

# ---- the cluster

@test "leader, status, node, health" {
    run ctl leader
    assert_success
    assert_output node1
    run ctl status
    assert_success
    assert_line --regexp '^leader +node1$'
    assert_line --regexp '^fault tolerance +0$'
    assert_line --regexp "^node1 +[0-9a-f]{16} +voter +leader +[0-9]+ +yes +0 ms +$(url_of node1)\$"
    run ctl -o json status
    assert_equal "$(field .leader <<<"$output")" node1
    run ctl node
    assert_success
    assert_line --regexp "^endpoint +$(url_of node1)\$"
    assert_line --regexp '^name +node1$'
    assert_line --regexp '^index.applied +[0-9]+$'
    run ctl node -o json
    assert_equal "$(field .state <<<"$output")" leader
    run ctl health
    assert_success
    assert_line --regexp "^$(url_of node1) +ok +node1 +0\$"
    run ctl -o json health
    assert_equal "$(field .ready <<<"$output")" true
    run ctl member list
    assert_success
    assert_line --regexp '^node1 +[0-9a-f]{16} +voter'
    run ctl -o json member list
    assert_equal "$(field '.members[0].name' <<<"$output")" node1
}

@test "members that are not there are exit status 1" {
    run --separate-stderr ctl member remove nobody
    assert_equal "$status" 1
    assert_complaint nobody
    run ctl member promote nobody
    assert_equal "$status" 1
    free_port port
    run ctl member replace nobody node9 "http://127.0.0.1:$port"
    assert_equal "$status" 1
    run ctl leader transfer nobody
    assert_equal "$status" 1
}

@test "a newcomer that does not answer is exit status 4" {
    free_port port
    run --separate-stderr ctl --timeout 1s member add node9 "http://127.0.0.1:$port"
    assert_equal "$status" 4
}

@test "a newcomer that refuses is told with its reason" {
    scripted_server reply 403 '{"error":{"code":"forbidden","message":"Host kv9 is not this node","outcome":"not_applied","retryable":false}}'
    run --separate-stderr ctl --timeout 20s member add node9 "$scripted_url"
    assert_equal "$status" 4
    assert_complaint 'Host kv9 is not this node'
}

@test "a node that is left over from an old cluster stands in nobody's way" {
    local command
    scripted_server reply 200 "$(status_json "$(member_json old 1 voter follower 1 9)" | sed 's/"leader":"node1"/"leader":null/')"
    for command in leader status 'member list'; do
        # shellcheck disable=SC2086
        run --separate-stderr ctl --endpoints "$scripted_url,$(url_of node1)" $command
        assert_success
        assert_output --partial node1
    done
    run -4 ctl --endpoints "$scripted_url,$(url_of node1)" doctor
    assert_line --index 0 --regexp "^$scripted_url: "
    assert_equal "$(grep -cv '^note: .* has refused ' <<<"$output")" 2 # earlier tests have met limits
}

# ---- outcomes

@test "nobody there: exit status 4 for reads and writes" {
    free_port port
    for arguments in 'get a' 'put a b' 'delete a' 'scan' 'status' 'leader' 'node' 'health' \
        'member list' 'member add x http://127.0.0.1:1' 'leader transfer'; do
        # shellcheck disable=SC2086
        run --separate-stderr "$RAFTKV_BIN/raftkv-ctl" --endpoints "http://127.0.0.1:$port" $arguments
        [ "$status" -eq 4 ] || fail_with "exit status $status of: $arguments"
        [[ $stderr == raftkv-ctl:*"127.0.0.1:$port"* ]] || fail_with "$arguments: $stderr"
    done
}

# "No leader", and that there will be none within the time: the call ends at this answer.
NO_LEADER='{"error":{"code":"no_leader","message":"m","outcome":"not_applied","retryable":true,"retry_after_ms":3600000}}'

@test "no leader: exit status 4, and nothing is written" {
    scripted_server reply 503 "$NO_LEADER"
    run --separate-stderr "$RAFTKV_BIN/raftkv-ctl" --timeout 60s --endpoints "$scripted_url" put a b
    assert_equal "$status" 4
    assert_complaint "$scripted_url"
}

@test "an unknown outcome of a write is exit status 5, never less; of a read 4" {
    # A node that is silent from the start never gets the write, because it is first asked for its version.
    pause_node node1
    run ctl --timeout 1s put unknown v
    put_status=$status
    run ctl --timeout 1s get unknown
    get_status=$status
    resume_node node1
    assert_equal "$put_status" 4
    assert_equal "$get_status" 4
    run -1 ctl get unknown
    scripted_server reply 200 ok silent 0 ''
    run -5 "$RAFTKV_BIN/raftkv-ctl" --timeout 1s --endpoints "$scripted_url" put a b
    assert_output --partial 'may have been applied'
    scripted_server reply 200 ok reset 0 ''
    run "$RAFTKV_BIN/raftkv-ctl" --timeout 1s --endpoints "$scripted_url" delete a
    assert_equal "$status" 5
    # Lost once, then refused by a node that knows nothing of the first try.
    scripted_server reply 200 ok reset 0 '' reply 503 "$NO_LEADER"
    run "$RAFTKV_BIN/raftkv-ctl" --timeout 60s --endpoints "$scripted_url" put a b
    assert_equal "$status" 5
}

@test "a probe of the history that fails is reported, and not taken for a moment that is too old" {
    scripted_server reply 410 '{"error":{"code":"compacted","message":"too old","retryable":false}}' reply 503 "$NO_LEADER"
    run -4 "$RAFTKV_BIN/raftkv-ctl" --timeout 200ms --endpoints "$scripted_url" get --at 1h key
    refute_output --partial 'too old'
}

@test "a write that is sent twice is applied once" {
    scripted_server reply 200 ok reset 0 ''
    run ctl --endpoints "$scripted_url,$(url_of node1)" put twice v
    assert_success
    assert_equal "$(ask node1 '/kv?prefix=twice' | field '.items[0].version')" "$output"
    run -1 ctl get twice --at $((output - 1))
}

@test "not allowed is exit status 6" {
    # A name that resolves to this machine and is none of the node's.
    run --separate-stderr "$RAFTKV_BIN/raftkv-ctl" \
        --endpoints "http://stranger.localhost:$(port_of node1)" get a
    assert_equal "$status" 6
    assert_complaint stranger.localhost
}

@test "too stale is exit status 8" {
    scripted_server reply 503 '{"error":{"code":"too_stale","message":"m","retryable":false}}'
    run "$RAFTKV_BIN/raftkv-ctl" --endpoints "$scripted_url" --consistency stale get a
    assert_equal "$status" 8
}

@test "output that cannot be written is exit status 70, closed or full" {
    local how
    ctl put full v
    export CTL="$RAFTKV_BIN/raftkv-ctl" RAFTKV_ENDPOINTS
    RAFTKV_ENDPOINTS=$(endpoints)
    for command in 'get full' 'put full v' 'scan full' 'status' '-o json status' 'node' 'health' \
        'leader' 'member list' 'delete nowhere' '--help' 'get --help' '--version'; do
        for how in '>/dev/full' '>&-'; do
            run --separate-stderr bash -c "\"\$CTL\" $command $how"
            [ "$status" -eq 70 ] || fail_with "exit status $status of: $command $how"
            assert_complaint 'cannot write the output'
        done
    done
    # A message that cannot be written changes nothing.
    for how in '2>/dev/full' '2>&-'; do
        run --separate-stderr bash -c "\"\$CTL\" get nowhere $how"
        [ "$status" -eq 1 ] || fail_with "exit status $status, $how"
    done
    # shellcheck disable=SC2016
    run --separate-stderr bash -c '"$CTL" put full - <&-'
    assert_equal "$status" 2
    assert_complaint 'standard input'
    run ctl get full
    assert_output v
}

# ---- changes of members and leadership whose answer is lost

member_json() { # NAME ID ROLE STATE PORT MATCH
    printf '{"name":"%s","id":"%016x","url":"http://127.0.0.1:%s","role":"%s","state":"%s","match":%s,"last_contact_ms":0,"reachable":true}' \
        "$1" "$2" "$5" "$3" "$4" "$6"
}

status_json() { # MEMBERS_JSON [CHANGE_JSON]
    printf '{"cluster":"%032x","leader":"node1","term":1,"index":{"commit":9,"applied":9},"fault_tolerance":0,"members":[%s],"change":%s}' \
        1 "$1" "${2:-null}"
}

scripted_ctl() { # ARGUMENT…: with --timeout 1s at the scripted server
    run --separate-stderr timeout 30 "$RAFTKV_BIN/raftkv-ctl" --timeout 1s --endpoints "$scripted_url" "$@"
}

assert_unknown() {
    assert_equal "$status" 5
    assert_output ''
    [[ $stderr == *'outcome unknown'* ]] || fail_with "stderr: $stderr"
}

@test "member replace by a node of the same name, told a second time, goes on waiting" {
    local one old new both after
    one=$(member_json node1 1 voter leader 1 9)
    old=$(member_json node3 7 voter follower 3 9)
    new=$(member_json node3 2 learner follower 4 5)
    both=$(status_json "$one,$new,$old")
    after=$(status_json "$one,$(member_json node3 2 voter follower 4 9)")
    scripted_server reply 200 "$both" reply 200 "$both" reply 200 "$both" reply 200 "$after"
    scripted_ctl member replace node3 node3 http://127.0.0.1:4
    assert_success
    assert_output 'node3  0000000000000002  voter'
}

# With -o json, the command prints the status that has ended its wait.
@test "member remove waits until the configuration without the member is committed" {
    local one before uncommitted
    one=$(member_json node1 1 voter leader 1 9)
    before=$(status_json "$one,$(member_json node2 2 voter follower 2 9)")
    uncommitted=$(status_json "$one" '{"kind":"remove","phase":"final"}')
    scripted_server reply 200 "$before" reply 200 "$uncommitted" reply 200 "$uncommitted" reply 200 "$(status_json "$one")"
    scripted_ctl -o json member remove node2
    assert_success
    assert_equal "$(jq -c '[.members[].name, .change]' <<<"$output")" '["node1",null]'
    # A learner that is still catching up belongs to another change.
    scripted_server reply 200 "$before" \
        reply 200 "$(status_json "$one,$(member_json node3 3 learner follower 3 5)" '{"kind":"add","phase":"catching_up"}')"
    scripted_ctl member remove node2
    assert_success
}

@test "a lost change that the membership does not show is of unknown outcome" {
    local one
    one=$(status_json "$(member_json node1 1 voter leader 1 9)")
    # Whom it is about is not known to the node that was asked.
    scripted_server reply 200 "$one" reset 0 '' reply 200 "$one"
    scripted_ctl member remove node7
    assert_unknown
    scripted_server reply 200 "$one" reset 0 '' reply 200 "$one"
    scripted_ctl member promote node7
    assert_unknown
    # Another member has the name.
    scripted_server reset 0 '' reply 200 "$one"
    scripted_ctl member add node1 http://127.0.0.1:2
    assert_unknown
    # It is still there, or not there yet.
    scripted_server reply 200 "$one" reset 0 '' reply 200 "$one"
    scripted_ctl member remove node1
    assert_unknown
    scripted_server reply 200 "$one" reset 0 '' reply 200 "$one"
    scripted_ctl leader transfer
    assert_unknown
}

@test "a lost change that the membership shows is done" {
    local one
    one=$(status_json "$(member_json node1 1 voter leader 1 9)")
    scripted_server reply 200 "$(status_json "$(member_json node1 1 voter leader 1 9),$(member_json node2 2 voter follower 2 9)")" \
        reset 0 '' reply 200 "$one"
    scripted_ctl member remove node2
    assert_success
    scripted_server reset 0 '' reply 200 "$one"
    scripted_ctl member add node1 http://127.0.0.1:1
    assert_success
    assert_output 'node1  0000000000000001  voter'
}

@test "a lost change and nobody to tell of it: unknown, and not after ten minutes" {
    local one
    one=$(status_json "$(member_json node1 1 voter leader 1 9)")
    scripted_server reset 0 ''
    scripted_ctl member add node9 http://127.0.0.1:1
    assert_unknown
    [[ $stderr == *'cannot read the progress'* ]]
    scripted_server reply 200 "$one" reset 0 ''
    scripted_ctl leader transfer node2
    assert_unknown
}

@test "only the member that was removed can tell so by being removed" {
    local members removed
    members=$(member_json node1 1 voter leader 1 9),$(member_json fake 2 voter follower 2 9)
    removed='{"error":{"code":"removed","message":"m","retryable":false}}'
    scripted_server reply 200 "$(status_json "$members")" reset 0 '' reply 503 "$removed"
    scripted_ctl member remove node1
    assert_unknown
    scripted_server reply 200 "$(status_json "$members")" reset 0 '' reply 503 "$removed"
    scripted_ctl member remove fake # as the scripted server calls itself
    assert_success
}

@test "member replace under the same name shows the catch-up of the new one" {
    local old new change='{"kind":"replace","phase":"catching_up","id":"0000000000000003"}'
    old=$(member_json node2 2 voter unknown 2 8)
    new=$(member_json node2 3 learner follower 3 5)
    scripted_server reply 200 "$(status_json "$old")" reply 200 '{}' \
        reply 200 "$(status_json "$old,$new" "$change")" \
        reply 200 "$(status_json "$(member_json node2 3 voter follower 3 9)")"
    scripted_ctl member replace node2 node2 http://127.0.0.1:3
    assert_success
    assert_output 'node2  0000000000000003  voter'
    assert_equal "${stderr#*an empty data directory?}" 'raftkv-ctl: node2: learner, 4 entries behind the leader'
}

@test "another program's server is told from a node: exit status 70, of a write 5" {
    local command
    # What it says could be an answer to everything.
    scripted_server stranger 200 '{"key":"a","value":"v","version":1,"deleted":true,"items":[],"next":null,"index":1,"name":"x","status":"ok","members":[]}'
    for command in 'get a' 'get a -o json' 'scan' 'status' 'node' 'health' 'leader' 'member list' \
        'leader transfer' 'member remove x'; do
        # shellcheck disable=SC2086
        run --separate-stderr "$RAFTKV_BIN/raftkv-ctl" --endpoints "$scripted_url" $command
        [ "$status" -eq 70 ] || fail_with "exit status $status of: $command"
        assert_complaint "$scripted_url"
        [ "$command" = health ] || assert_output ''
    done
    for command in 'put a b' 'delete a' 'member add x http://127.0.0.1:1 --wait 0s'; do
        # shellcheck disable=SC2086
        run --separate-stderr "$RAFTKV_BIN/raftkv-ctl" --timeout 1s --endpoints "$scripted_url" $command
        [ "$status" -eq 5 ] || fail_with "exit status $status of: $command"
        assert_complaint "$scripted_url"
    done
}

@test "a syntax error in a transaction is reported with its line and column" {
    run --separate-stderr ctl txn - <<<$'{"then": [\n  {"op": "get", "key": "a"},\n  {"op" "get"}]}'
    assert_failure
    assert_complaint 'line 3, column 9: '
}

@test "results that are gone, and a position before the history, are explained without guessing" {
    scripted_server reply 200 '{"succeeded":true,"version":7,"results_gone":true}'
    run --separate-stderr "$RAFTKV_BIN/raftkv-ctl" --endpoints "$scripted_url" txn - <<<'{"then":[{"op":"get","key":"a"}]}'
    assert_equal "$status" 70
    assert_complaint 'too busy to return them, or they have left the history'
    run --separate-stderr ctl watch a --from 1
    assert_equal "$status" 9
    [[ $stderr == *'any events before the history cannot be reported'* ]] || fail_with "stderr: $stderr"
}
