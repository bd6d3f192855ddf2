# What the tests of whole clusters share, on top of helper.bash and api.bash: load in the
# background (tests/tools/load.c), and what must hold afterwards.
#
#   begin_load [FLAG…]            `load write` at all nodes that run, $write_rate writes a second (-r 0: all it can)
#   begin_register [FLAG…]        `load register`: counts and reads, complains of stale reads
#   await_acks N                  N more writes were acknowledged
#   end_load                      stops it; sets $load_line, and $gap_ms: the longest time without
#                                 an acknowledged write
#   verify_load [NODE]            nothing acknowledged is lost, nothing applied twice
#   same_everywhere [NODE…]       digests of these nodes (default: all that run) come to agree
# shellcheck disable=SC2034,SC2154 # read by the tests; set by http

load_setup() {
    load_dir=$BATS_TEST_TMPDIR/load
    mkdir -p "$load_dir"
}

setup() {
    answers=$BATS_TEST_TMPDIR/answers
    load_setup
}

teardown() {
    [ -z "${load_pid:-}" ] || kill -KILL "$load_pid" 2>/dev/null || true
    end_test
}

node_urls() {
    local name
    for name in $(running_nodes); do
        url_of "$name"
    done
}

in_background() {
    : >"$load_dir/log"
    "$RAFTKV_TEST_TOOLS/load" "$@" >"$load_dir/out" 2>&1 3>&- 4>&- </dev/null &
    load_pid=$!
}

begin_load() {
    load_setup
    # shellcheck disable=SC2046
    in_background write -r "$write_rate" "$@" "$load_dir/log" $(node_urls)
}

begin_register() {
    load_setup
    # shellcheck disable=SC2046
    in_background register -r "$register_rate" "$@" "$load_dir/log" register $(node_urls)
}

acks() {
    grep -c ^ok "$load_dir/log" || true
}

more_acks_than() {
    kill -0 "$load_pid" && [ "$(acks)" -ge "$1" ]
}

await_acks() {
    wait_until "$E2E_WAIT_SECONDS" more_acks_than $(($(acks) + $1))
}

end_load() {
    local status=0
    kill -TERM "$load_pid"
    wait "$load_pid" || status=$?
    load_pid=
    load_line=$(tail -n 1 "$load_dir/out")
    gap_ms=$(sed -n 's/.*gap_ms=\([0-9]*\).*/\1/p' <<<"$load_line")
    echo "load: $load_line"
    [ "$status" -eq 0 ] || fail_with "load ended with $status: $(<"$load_dir/out")"
}

verify_load() {
    "$RAFTKV_TEST_TOOLS/load" verify "$load_dir/log" "$(url_of "${1:-$(running_nodes | head -n 1)}")"
}

digests() {
    ask_nodes 2 "$@" | jq -c '[.index.applied, .index.commit, .digest.index, .digest.value]'
}

# At some time all nodes were at one index, and each has shown the same digest for it. That may have been
# later: while a lease lives, ticks and flushes can alternate so that no flush is ever at the latest index,
# or even so that the nodes never flush at the same one. After a while they are therefore asked to.
digests_agree() {
    local seen=$BATS_TEST_TMPDIR/digests name index
    echo "[$(digests "$@" | paste -sd,)]" >>"$seen"
    if ((SECONDS > ${digests_began:-SECONDS} + 10)); then
        index=$(tail -n 1 "$seen" | jq 'map(.[0]) | max // 1')
        for name; do ask "$name" "/node?digest_at=$index" 2 >/dev/null; done
    fi
    jq -es --argjson count $# 'map(select(length == $count)) | . as $polls |
        [.[] | map(.[:2]) | unique | select(length == 1)[0][0]] | any(. as $index |
            [range($count) as $node | [$polls[][$node] | select(.[2] == $index)[3]] | unique] |
            unique | length == 1 and (.[0] | length) == 1)' "$seen" >/dev/null
}

same_everywhere() {
    local digests_began=$SECONDS
    # shellcheck disable=SC2046
    [ $# -gt 0 ] || set -- $(running_nodes)
    : >"$BATS_TEST_TMPDIR/digests"
    wait_until "$E2E_WAIT_SECONDS" digests_agree "$@" || fail_with "digests: $(digests "$@")"
}

# On a node's own authority: its metric, without labels.
metric_of() { # NODE NAME
    ask "$1" /metrics 2 | awk -v name="$2" '$1 == name { print $2 }'
}

term_of() {
    ask "$1" /node 2 | field .term
}

now_ms() {
    date +%s%3N
}

put_answers() { # NODE STATUS
    http PUT "$1" '/kv/probe?timeout=500ms' --data-binary x && [ "$http_status" = "$2" ]
}

other_leads() { # NAME: it is not that one
    local found
    # shellcheck disable=SC2046
    found=$(find_leader $(running_nodes | grep -vx "$1")) && [ "$found" != "$1" ]
}

role_is() { # NAME ROLE
    [ "$(ask "$(leader)" /members 2 |
        jq -r ".members[] | select(.name == \"$1\") | .role")" = "$2" ]
}

problem_named() { # NODE TEXT
    http GET "$1" /health
    jq -e --arg text "$2" 'any(.problems[]; contains($text))' <<<"$http_body" >/dev/null
}

# The console of a node, in a browser.
visit() { # VISIT NODE [ARGUMENT]
    HOME=$BATS_TEST_TMPDIR /usr/bin/python3 -B "$REPO/tests/e2e/live_page.py" "$1" "$(url_of "$2")" "${@:3}"
}
