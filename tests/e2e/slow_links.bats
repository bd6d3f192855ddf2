#!/usr/bin/env bats
# Transfers over narrow links, and a quiet client beside a noisy one.
# shellcheck disable=SC2034,SC2154,SC2030,SC2031
load helper
load api
load cluster
load heal
load mirror
load shard
load ctl_jobs
load narrow

@test "a large value crosses a narrow link once, and deposes nobody" {
    start_narrow_site a 3 --election-timeout 2s
    local leader term before
    leader=$(wait_leader) term=$(term_of "$leader") before=$(metric_of "$leader" raftkv_peer_bytes_sent_total)
    limit_rate 100000
    put_random "$leader" large 400000
    replied 200
    assert_equal "$(term_of "$leader")" "$term"
    assert [ $(($(metric_of "$leader" raftkv_peer_bytes_sent_total) - before)) -lt 1200000 ] # two copies, and heartbeats
}

@test "a backup and a dump take as long as the link needs, but a timeout that was asked for holds" {
    start_narrow_site a 1
    put_random a1 large 500000
    limit_rate 200000
    in_background backup.out raftkv-ctl --endpoints "$narrow_urls" backup backup.db
    raftkv-ctl --endpoints "$narrow_urls" dump >dumped
    ends_with 0
    raftkv-ctl dump | cmp - dumped
    raftkv-check backup backup.db
    run -4 raftkv-ctl --endpoints "$narrow_urls" --timeout 1s dump
    assert_output --partial 'no reply within 1000 ms'
}

# bats test_tags=full
@test "a server that trickles does not hold a client" {
    start_narrow_site a 1
    put_random a1 large 100000
    limit_rate 500
    run -4 timeout 40 raftkv-ctl --endpoints "$narrow_urls" dump
}

# Keeps 48 writes of 100 kB open at a node. Each line of noise.out is a status and a key.
make_noise() { # NODE
    head -c 100000 /dev/urandom >noise
    in_background noise.out stdbuf -oL curl -s --parallel --parallel-max 48 --parallel-immediate -X PUT --data-binary @noise \
        -o /dev/null -w '%{http_code} %{url}\n' "$(url_of "$1")/kv/noise/[1-5000]?timeout=2s"
    await grep -q ^429 noise.out
}

quiet_beside_noise() { # NOISY_NODE QUIET_NODE SECONDS TIMEOUT
    limit_rate 1000000
    make_noise "$1"
    local until=$((SECONDS + $3))
    while ((SECONDS <= until)); do
        http PUT "$2" "/kv/quiet?timeout=$4" --data-binary x
        replied 200
        http GET "$2" "/kv/quiet?timeout=$4"
        replied 200
    done
    assert [ "$(metric_of "$1" raftkv_queue_refusals_total)" -gt 0 ]
    kill "$job"
    rm rate
    raftkv-ctl scan noise/ --keys-only | sort >stored
    sed -nE 's|^429 .*/kv/(.*)\?.*|\1|p' noise.out | sort >refused
    assert [ -s stored ]
    assert_equal "$(comm -12 stored refused)" ''
}

@test "a noisy client costs no other its writes, and its refused writes are not applied" {
    start_narrow_site a 3 --election-timeout 2s
    quiet_beside_noise "$(wait_leader)" "$(wait_leader)" 1 20s
}

queues_at_least() { [ "$(metric_of "$1" raftkv_queued_writes)" -ge "$2" ]; }

# bats test_tags=full
@test "a small write overtakes the queued writes of a noisy client" {
    start_narrow_site a 3 --election-timeout 2s
    local leader quiet
    leader=$(wait_leader)
    limit_rate 200000
    head -c 100000 /dev/urandom >noise
    in_background noise.out curl -sSf --parallel --parallel-immediate -X PUT --data-binary @noise \
        "$(url_of "$leader")/kv/noise/[1-24]?timeout=60s"
    await queues_at_least "$leader" 18
    quiet=$(raftkv-ctl --endpoints "$(url_of "$leader")" --timeout 60s put quiet x)
    rm rate
    wait "$job"
    # At most six of the noisy writes can have arrived after the small one.
    assert [ "$(grep -o '"version":[0-9]*' noise.out | awk -F: -v quiet="$quiet" '$2 > quiet' | wc -l)" -gt 6 ]
}

# bats test_tags=full
@test "a noisy client at the leader or at a follower costs no other its lock" {
    start_narrow_site a 3 --election-timeout 2s
    local name holder
    hold job --ttl 6s
    holder=$job
    for name in "$(wait_leader)" "$(followers | head -n 1)"; do
        quiet_beside_noise "$name" "$name" 7 5s
        refute is_gone "$holder"
        raftkv-ctl delete --prefix noise/ --yes
    done
}

# bats test_tags=full
@test "a write that cannot commit within its timeout is refused as not applied" {
    start_narrow_site a 3 --election-timeout 2s
    local leader
    leader=$(wait_leader)
    limit_rate 100000
    put_random "$leader" first 200000
    put_random "$leader" second 200000
    put_random "$leader" third 300000 2s
    replied 429
    assert_equal "$(field .error.outcome <<<"$http_body")" not_applied
    assert_regex "$http_body" 'this write needs [0-9]+ ms to commit'
    put_random "$leader" fourth 300000 30s
    replied 200
}

# bats test_tags=full
@test "a node that stops refuses its queued writes" {
    start_narrow_site a 3 --election-timeout 2s
    local leader
    leader=$(wait_leader)
    limit_rate 500000
    make_noise "$leader"
    stop_node --now "$leader"
    await grep -q ^503 noise.out
}

# bats test_tags=full
@test "a standby copies a primary of three members over a narrow link" {
    start_narrow_site a 3 --election-timeout 2s
    start_site b 3
    wait_ready
    put_random a1 large 1000000
    limit_rate 150000
    raftkv-ctl --endpoints "$narrow_urls" mirror start --to "$(site_urls b)" --wait 60s
    rm rate
    same_keys a b
}

# bats test_tags=full
@test "a range moves between shards of three members over a narrow link" {
    start_narrow_site a 3 --election-timeout 2s
    start_site b 3
    wait_ready
    put_random a1 m/large 1000000
    limit_rate 150000
    raftkv-ctl --endpoints "$narrow_urls" shard move --start m --yes --to "$(site_urls b)" --wait 60s
    at b get m/large | head -c 1000000 | cmp - value
}

# bats test_tags=full
@test "a dump gets smaller pages from a shard behind a narrow link" {
    start_narrow_site b 1
    start_site a 1
    wait_ready
    head -c 20000 /dev/urandom >value
    curl -fsS -o /dev/null -X PUT --data-binary @value "$(url_of a1)/kv/m[1-40]"
    at a shard move --start m --yes --to "$narrow_urls" --wait 60s
    at a dump >quick
    limit_rate 100000
    at a dump | cmp - quick
    assert_equal "$(wc -l <quick)" 40
}

# bats test_tags=full
@test "two damaged members are repaired in turn over a narrow link" {
    start_narrow_site a 3 --election-timeout 2s
    local leader name damaged
    leader=$(wait_leader)
    mapfile -t damaged < <(followers)
    fill "$leader"
    put_random "$leader" large 900000
    for name in "${damaged[@]}"; do
        stop_node "$name"
        damage_cold "$name"
        restart_node "$name"
        wait_ready "$name"
    done
    limit_rate 70000
    for name in "${damaged[@]}"; do
        http GET "$name" '/kv/cold?consistency=stale'
        replied 503
    done
    for name in "${damaged[@]}"; do
        wait_until 90 metric_is "$name" raftkv_repairs_total 1
        has_cold "$name"
    done
    assert_equal "$(metric_of "$leader" raftkv_snapshots_sent_total)" 2
}
