#!/usr/bin/env bats
# Additions that keep a lease, as a rate limit needs them, and the input that put refuses.
# shellcheck disable=SC2016,SC2030,SC2031,SC2154 # jq's variables; bats' subshells; shared with api.bash

load helper

lease_of() { ctl -o json get "$1" | jq -r '.lease // "none"'; }
counter() { echo "$(ctl get "$1") $(lease_of "$1")"; }
add_once() { http POST "$1" "/kv/$2" -H "RaftKV-Client: $3" -H 'RaftKV-Seq: 1' -H "RaftKV-Since: $since"; } # NODE TARGET CLIENT

# Prints the lease and the sum of each of COUNT additions.
add_by_http() { # NODE KEY COUNT
    curl -fsS -X POST "$(url_of "$1")/kv/$2?add=1&ttl=1h&timeout=2[0001-$(printf %04d "$3")]ms" |
        jq -r '"\(.lease) \(.value)"'
}

additions_keep_leases() {
    local lease shared node jobs=()
    run -0 ctl add --ttl 1h calls 2
    assert_output 2
    lease=$(lease_of calls)
    [ "$lease" != none ]
    ctl add --ttl 1s calls 3
    ctl add calls 1
    RAFTKV_IF=absent=9 run -3 ctl add calls 1
    http POST node1 '/kv/calls?add=1&keep_lease=true'
    http POST node2 '/kv/calls?add=1' -H 'If-None-Match: *'
    assert_equal "$http_status" 412
    RAFTKV_IF=absent=0 ctl txn - <<<'{"then":[{"op":"add","key":"plain","by":1},{"op":"add","key":"calls","by":1}]}'
    run -0 ctl txn - <<<'{"if":[{"key":"no","present":true}],"then":[],"else":[{"op":"add","key":"calls","by":1,"ttl":"1s"}]}'
    assert_equal "$(counter calls), $(counter plain)" "9 $lease, 1 none"
    ctl put text x
    run -3 ctl txn - <<<'{"then":[{"op":"add","key":"calls","by":1},{"op":"add","key":"text","by":1}]}'
    assert_output --partial 'then[1]: the key'

    ctl add --ttl 1h plain 1
    [ "$(lease_of plain)" != none ]
    shared=$(ctl lease grant 1h)
    http POST node1 "/kv/plain?add=1&lease=$shared"
    ctl add --ttl 1s plain 1
    assert_equal "$(counter plain)" "4 $shared"
    ctl lease revoke "$shared"
    run -1 ctl get plain

    http POST node2 '/kv/calls?add=1&keep_lease=false&ttl=1h'
    refute_regex "$(lease_of calls)" "^(none|$lease)$"
    ctl txn - <<<'{"then":[{"op":"add","key":"calls","by":1,"keep_lease":false}]}'
    assert_equal "$(counter calls)" '11 none'

    for node in node1 node2 node3; do
        add_by_http $node limit 20 >"$BATS_TEST_TMPDIR/$node.sums" &
        jobs+=($!)
    done
    wait "${jobs[@]}"
    assert_equal "$(sort -k2n "$BATS_TEST_TMPDIR"/*.sums)" "$(seq -f "$(lease_of limit) %g" 60)"
}

@test "an addition keeps the lease of its key, and its TTL applies only to a key without one" {
    start_cluster 3
    since=$(ctl -o json put first 1 | field .version)
    additions_keep_leases
    local lease
    lease=$(lease_of limit)
    add_once node1 'limit?add=1&ttl=1s' ann
    add_once node2 'limit?add=1&ttl=1s' ann
    assert_equal "$http_status $(counter limit)" "200 61 $lease"
}

@test "so it does in format 6, but not in a session, which recognizes a retry after the upgrade" {
    start_cluster 3 --data-format 6
    since=$(ctl -o json put first 1 | field .version)
    additions_keep_leases
    local lease many
    lease=$(lease_of limit)
    add_once node1 'limit?add=1' ann
    assert_regex "$http_status $http_body" '^409 .*upgrade_pending'
    assert_regex "$http_body" 'raftkv-ctl upgrade'
    add_once node1 'n?add=1' bob
    many=$(jq -nc '[range(100) | {op: "add", key: "m/\(.)", by: 1}]')
    ctl txn - <<<"{\"then\":$many}"
    many="{\"if\":[{\"key\":\"n\",\"present\":true}],\"then\":$many,\"else\":[]}"
    run -4 ctl txn - <<<"$many"
    assert_output --partial 'raftkv-ctl upgrade'
    ctl upgrade
    ctl get n --endpoints "$(url_of node1)"
    ctl txn - <<<"$many"
    add_once node1 'n?add=1' bob
    assert_equal "$http_status $(counter n)" '200 1 none'
    add_once node1 'n?add=2' bob
    assert_regex "$http_status $http_body" '^409 .*seq_reused'
    add_once node1 'limit?add=1' cy
    assert_equal "$(counter limit), $(counter m/99)" "61 $lease, 2 none"
}

# bats test_tags=long
@test "additions work beside members of the last release" {
    build_release "$LAST_RELEASE"
    NODE_PROGRAM=$old_node start_cluster 3
    since=$(ctl -o json put first 1 | field .version)
    local lease new old
    old=$(leader)
    new=node$((${old#node} % 3 + 1))
    add_once "$old" 'n?add=1' ann
    upgrade_node "$new"
    add_once "$new" 'n?add=1' ann
    assert_equal "$http_status $(counter n)" '200 1 none'
    add_once "$new" 'n?add=1' bob
    assert_equal "$http_status $(counter n)" '200 2 none'
    ctl --endpoints "$(url_of "$new")" add --ttl 1h calls 1
    lease=$(lease_of calls)
    ctl --endpoints "$(url_of "$new")" add calls 1
    ctl --endpoints "$(url_of "$old")" add --ttl 1h calls 1
    "${old_node%/*}/raftkv-ctl" --endpoints "$(url_of "$new")" add --ttl 1h calls 1
    ctl --endpoints "$(url_of "$old")" add calls 1
    assert_equal "$(counter calls)" "5 $lease"
    upgrade_node "$old"
    add_once "$old" 'n?add=1' ann
    assert_equal "$http_status $(counter n)" '200 2 none'
}

@test "put refuses input that is missing, and a dash that may mean its input" {
    start_cluster 1
    cd "$BATS_TEST_TMPDIR"
    ctl put key good
    printf better >value
    run -2 ctl put key - < <(false)
    assert_output --partial 'standard input is empty'
    run -2 ctl put key - </dev/null
    run -2 ctl put key --file <(false)
    {
        cat >/dev/null
        run -2 ctl put key -
    } <value
    run -2 ctl put -- key - <value
    assert_output --partial 'give --file -'
    run -2 ctl put -- key - < <(cat value)
    assert_equal "$(ctl get key)" good
    ctl put --file - -- key <value
    assert_equal "$(ctl get key)" better
    ctl put -- key - </dev/null
    assert_equal "$(ctl get key)" -
    : >empty
    ctl put a --file empty
    ctl put b - <empty
    ctl put key ''
    assert_equal "$(ctl scan | xargs)" 'a b key'
}
