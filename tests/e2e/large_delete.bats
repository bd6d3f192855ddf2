# Writes that delete more keys than format 3 allows, in one version.
# shellcheck disable=SC2016,SC2030,SC2031,SC2154
load helper
load ctl_jobs
load mirror
load shard
load etcd

KEYS=20000

# A single node holds no election, and these limits outlast a pause.
start_one() { # SITE
    prepare_node "${1}1"
    start_etcd_node "${1}1" --cluster "${1}1=$(site_urls "$1")" --election-timeout 10s --memory-limit 256MiB
    wait_ready "${1}1"
}

put_thousand() { # NUMBER FIELDS
    seq -s, -f "{\"op\":\"put\",\"key\":\"dir/$1/%g\",\"value\":\"$1\"$2}" 1000 | sed 's/.*/{"then":[&]}/' |
        curl -sf -o /dev/null -H 'Content-Type: application/json' --data-binary @- "$(url_of a1)/txn"
}

fill() { # [FIELDS]: the keys below dir/ at site a; sets $before
    local i
    for ((i = 0; i < KEYS / 1000; i++)); do
        await put_thousand $i "${1:-}"
    done
    before=$(at a put kept 1)
}

has_keys() { # NODE COUNT [REVISION]
    curl -sf "$(etcd_url_of "$1")/v3/kv/range" \
        -d "{\"key\":\"ZGlyLw==\",\"range_end\":\"ZGlyMA==\",\"count_only\":true,\"serializable\":true,\"revision\":${3:-0}}" |
        jq -es "length == 1 and (.[0].count // 0 | tonumber) == $2" >/dev/null
}

went_at_once() { # NODE
    curl -sf "$(url_of "$1")/watch?prefix=dir/&from=$((before + 1))&wait=10s" |
        jq -es "[.[0].events[].version] | length == $KEYS and min == max" >/dev/null
}

has_sound_data() { # NODE
    flushed "$1"
    stop_node "$1"
    "$RAFTKV_BIN/raftkv-check" data "$(data_dir_of "$1")"
}

@test "a large DeleteRange is one version, keeps the past, and survives kill -9" {
    start_one a
    fill
    await etcd_ctl_at a1 del --prefix dir/
    kill_node a1
    restart_node a1
    await went_at_once a1
    await has_keys a1 0
    await has_keys a1 "$KEYS" "$before"
    has_sound_data a1
}

@test "transactions that pass many keys wait for their turns, and so does a flood of renewals" {
    local http etcd
    start_one a
    fill
    http=$(url_of a1) etcd=$(etcd_url_of a1)
    /usr/bin/python3 -B "$REPO/tests/e2e/turns.py" "${http##*:}" "${etcd##*:}"
}

# bats test_tags=long
@test "a large lease with indexed keys ends in one version, also on a standby" {
    local lease
    start_one a
    start_one b
    at a mirror start --to "$(site_urls b)" --wait "${E2E_WAIT_SECONDS}s"
    at a index create n --prefix dir/ --path '' --type number
    lease=$(at a lease grant 1h)
    fill ",\"lease\":\"$lease\""
    at a --timeout 1m lease revoke "$lease"
    await went_at_once a1
    same_keys a b
    await has_keys b1 "$KEYS" "$before"
    has_sound_data a1
    has_sound_data b1
}

# bats test_tags=long
@test "a large DeleteRange during a move reaches the new owner" {
    start_one a
    start_one b
    fill
    in_background moved move b --start d --end e
    has_begun() { shard_is a '.move' || ! kill -0 "$job"; }
    await has_begun
    await etcd_ctl_at a1 del --prefix dir/
    wait "$job"
    await has_keys b1 0
    has_sound_data b1
}
