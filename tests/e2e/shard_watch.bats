#!/usr/bin/env bats
# Watches in a sharded store.
# shellcheck disable=SC2016,SC2030,SC2031,SC2154

load helper
load ctl_jobs
load mirror

shards_of() { curl -sf "$(site_urls "$1")/shards"; }
is_idle() { shards_of "$1" | jq -e '.move.state == "idle" and .move.outcome == "done"' >/dev/null; }
has_lines() { [[ -f $1 ]] && (($(wc -l <"$1") >= $2)); }

soon() { wait_until "$E2E_WAIT_SECONDS" "$@"; }

move_from_m() { # SOURCE TARGET
    local offer
    offer=$(jq -n --argjson to "$(shards_of "$2")" --arg url "$(site_urls "$2")" \
        '{role: "source", partner: $to.cluster, urls: [$url], start: "m"}' |
        curl -sf --json @- "$(site_urls "$1")/moves")
    jq --arg url "$(site_urls "$1")" \
        '{role: "target", partner: .cluster, urls: [$url], start: "m", store, id: .move.id}' <<<"$offer" |
        curl -sf --json @- "$(site_urls "$2")/moves" >/dev/null
    soon is_idle "$2"
    soon is_idle "$1"
}

stream() { # SITE QUERY [CURL_OPTION…]
    curl -sN -m 20 -H 'Accept: application/x-ndjson' "${@:3}" "$(site_urls "$1")/watch?$2"
}

status_of_watch() { stream "$@" -o /dev/null -w '%{http_code}'; }

start_two() {
    start_site a 1
    start_site b 1
    wait_ready
    curl -s -X DELETE "$(site_urls a)/kv/absent[1-10]" >/dev/null # passes the versions that b has had
}

@test "each shard has the events of its own time, and sends a watch elsewhere for the others" {
    local epoch first
    start_two
    first=$(at a put pear 1)
    move_from_m a b
    at b put pear 2
    epoch=$(shards_of a | field '.ranges[1].epoch')

    run -0 stream a "prefix=p&from=$first"
    assert_equal "$(jq -sc '[.[].events[]? | [.op, .value]]' <<<"$output")" '[["put","1"]]'
    assert_equal "$(jq -sc 'last | [.error.code, .next]' <<<"$output")" "[\"wrong_shard\",$((epoch + 1))]"
    run -0 curl -sL "$(site_urls a)/watch?prefix=p&from=$((epoch + 1))"
    assert_equal "$(jq -c '[.events[].value]' <<<"$output")" '["2"]'
    run -0 curl -sL "$(site_urls b)/watch?prefix=p&from=$first"
    assert_equal "$(jq -c '[.events[].value]' <<<"$output")" '["1"]'
    assert_equal "$(field .index <<<"$output")" "$epoch"
    assert_equal "$(status_of_watch a prefix=p)" 307
    assert_equal "$(status_of_watch a prefix=p -H 'RaftKV-Direct: 1')" 421
    run -0 stream b ''
    assert_equal "$(jq -c '.error | [.code, .owner.start]' <<<"$output")" '["cross_shard","m"]'

    move_from_m b a
    assert_equal "$(status_of_watch a "prefix=p&from=$first")" 410
}

@test "raftkv-ctl watch follows a split and a merge, with a position for each range" {
    local out=$BATS_TEST_TMPDIR/out cursor=$BATS_TEST_TMPDIR/cursor pid
    start_two
    at a put pear 1
    timeout 60 "$RAFTKV_BIN/raftkv-ctl" --endpoints "$(site_urls a)" watch --from 0 --limit 4 \
        --cursor-file "$cursor" >"$out" 3>&- &
    pid=$!
    soon has_lines "$out" 1
    move_from_m a b
    at b put pear 2
    at a put apple 1
    soon has_lines "$out" 3
    move_from_m b a
    at a put pear 3
    wait "$pid"
    assert_equal "$(cut -f2- "$out" | sort -s -k2,2 | xargs)" 'put apple 1 put pear 1 put pear 2 put pear 3'
    assert_equal "$(sed 's/^[0-9]*/N/' "$cursor" | xargs)" 'N N 6d'

    at a put pear 4
    at a watch --limit 1 --cursor-file "$cursor" >"$out"
    assert_regex "$(<"$out")" $'^[0-9]+\tput\tpear\t4$'
    move_from_m a b
    run -0 at b watch --from 0 --limit 2
    assert_equal "$(cut -f3- <<<"$output" | sort | xargs)" 'apple 1 pear 4'

    at b put pear 5
    at b watch --limit 1 --cursor-file "$cursor" >"$out"
    assert_regex "$(<"$out")" $'^[0-9]+\tput\tpear\t5$'
}
