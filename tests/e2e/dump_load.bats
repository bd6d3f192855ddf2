#!/usr/bin/env bats
# A copy with dump and load, or with scan and batch, is complete, or its exit status is not 0.
# shellcheck disable=SC2154 # set by run

load helper
load ctl_jobs
load mirror
load shard

setup() {
    cd "$BATS_TEST_TMPDIR" || return
    export RAFTKV_ENDPOINTS RAFTKV_TIMEOUT=60s PATH=$RAFTKV_BIN:$PATH
}

one_node() {
    start_cluster 1
    RAFTKV_ENDPOINTS=$(url_of node1)
}

all() { raftkv-ctl scan "$@" | xargs; }
lease_of() { raftkv-ctl get -o json "$1" | field .lease; }
now_ms() { date +%s%3N; }

# Prints lines of a dump whose keys share a lease that ends in MS milliseconds.
leased() { # LEASE MS KEY…
    printf "{\"key\":\"%s\",\"value\":\"v\",\"lease\":\"$1\",\"expires\":$(($(now_ms) + $2))}\n" "${@:3}"
}

# Prints the keys of each lease in a line.
groups() { raftkv-ctl dump "$@" | jq -rs 'map(select(.lease)) | group_by(.lease) | map(map(.key) | join(" ")) | sort[]'; }

# bats test_tags=quick
@test "load recognizes a dump that was cut at any line, and accepts one that was filtered" {
    local kept filter
    one_node
    printf '{"key":"%s","value":"v"}\n' a/1 a/2 b/1 | raftkv-ctl load -
    raftkv-ctl dump >whole
    assert_equal "$(jq -Rr 'fromjson.key' whole | xargs)" 'a/1 a/2 b/1'
    for ((kept = 0; kept < $(wc -l <whole); kept++)); do
        run -3 raftkv-ctl load - < <(head -n "$kept" whole)
    done
    assert_output --partial 'a dump without its last line'
    run -2 raftkv-ctl load - < <(head -c -20 whole)
    run -3 raftkv-ctl load - < <(head -n 2 whole | cat - whole)
    run -3 raftkv-ctl load - < <(head -n 2 whole | sed 's/$/\r/' | iconv -t UTF-16)
    run -0 raftkv-ctl load --no-strict - < <(head -n 2 whole)
    run -3 raftkv-ctl load --no-strict --strict - < <(head -n 2 whole)
    for filter in 'grep a/2' 'grep -v a/' 'jq .' 'jq -s .' 'jq -c {key,value}' 'tail -n +3' 'head -c -1' sort 'cat - whole'; do
        run -0 raftkv-ctl load - < <($filter <whole)
    done
    run -0 raftkv-ctl load - < <(raftkv-ctl dump b/)
    run -3 raftkv-ctl load - < <(raftkv-ctl dump none/)
}

@test "a dump that is killed, fails or cannot be written is never loaded with status 0" {
    local dump
    one_node
    seq -f "{\"key\":\"%04g\",\"value\":\"$(printf %0200d 0)\"}" 1500 | raftkv-ctl load -
    mkfifo pipe
    raftkv-ctl dump >pipe 3>&- &
    dump=$!
    {
        head -c 2000
        kill -KILL "$dump"
        cat
    } <pipe >killed
    wait "$dump" || true
    run -70 bash -c "trap '' XFSZ; ulimit -f 64; raftkv-ctl dump >full"
    scripted_server reply 200 "{\"items\":[$(head -n 3 killed | paste -sd,)],\"next\":\"AQQ\",\"index\":9}" \
        reply 410 '{"error":{"code":"compacted","message":"too old","retryable":false,"oldest":10}}'
    run -9 bash -c "raftkv-ctl --endpoints $scripted_url dump >failed"
    for dump in killed full failed; do
        run ! raftkv-ctl load "$dump"
        run -3 raftkv-ctl load - < <(sed '$d' "$dump")
        assert_output --partial 'a dump without its last line'
    done
}

@test "keys keep the time that they have left, and those that shared a lease share one" {
    local lease
    one_node
    lease=$(raftkv-ctl lease grant 2h)
    raftkv-ctl put --lease "$lease" a 1
    raftkv-ctl put --lease "$lease" b 1
    raftkv-ctl put --lease "$lease" z 1
    raftkv-ctl put --ttl 1h own 1
    # These put z into a later write, and make dump read the list of all leases.
    seq -f '{"key":"m/%04g","value":"v"}' 2000 | raftkv-ctl load -
    seq -f '{"key":"t/%03g","value":"v","ttl":600}' 300 | raftkv-ctl load -
    raftkv-ctl dump >before
    groups >shared
    jq -se --argjson now "$(now_ms)" 'map(select(.key == "own"))[0].expires - $now | . > 3500000 and . < 3601000' before
    raftkv-ctl delete --all
    assert_equal "$(raftkv-ctl load -o json before)" '{"keys":2304,"skipped":0,"expired":0}'
    groups | cmp - shared
    [ "$(lease_of a)" != "$lease" ]
    raftkv-ctl dump >after
    jq -ne --slurpfile a before --slurpfile b after \
        '[$a, $b] | transpose | all(.[0].key == .[1].key and ((.[1].expires // 0) - (.[0].expires // 0) | fabs) < 30000)'

    # The first key of this lease is alone in its write.
    leased 7 600000 far/1 far/2 >far
    raftkv-ctl load - < <(head -n 1 far && grep '"m/' before && tail -n 1 far)
    assert_equal "$(groups far/)" 'far/1 far/2'
}

@test "a key that has lost its lease since the moment of the dump has expired only if it is gone" {
    local ended='{"error":{"code":"lease_unknown","message":"m","retryable":false}}' key items=
    for key in gone kept renewed; do
        items+=",{\"key\":\"$key\",\"value\":\"v\",\"version\":1,\"timestamp\":1,\"lease\":\"7\"}"
    done
    scripted_server reply 200 "{\"items\":[${items#,}],\"next\":null,\"index\":9}" reply 404 "$ended" \
        reply 404 '{"error":{"code":"not_found","message":"m","retryable":false}}' \
        reply 200 '{"key":"kept","value":"v","version":10,"timestamp":1}' \
        reply 200 '{"key":"renewed","value":"v","version":11,"timestamp":1,"lease":"11"}' \
        reply 200 '{"lease":"11","ttl_ms":3600000,"remaining_ms":3600000,"keys":[],"next":null}'
    raftkv-ctl --endpoints "$scripted_url" dump >keys
    one_node
    run -3 --separate-stderr raftkv-ctl load -o json keys
    assert_output '{"keys":1,"skipped":1,"expired":1}'
    assert_equal "$(groups)" renewed
}

@test "a stale dump of a standby has the keys with leases, but not their times" {
    start_mirror
    at a put --ttl 1h k/leased 1
    at a put k/plain 1
    await_copy a b
    at b --consistency stale dump k/ >keys
    assert_equal "$(jq -c '[.key, has("lease"), has("expires")]' keys | xargs)" '[k/leased,true,false] [k/plain,false,false]'
}

@test "a key whose time has run out is not revived, and one whose time is unknown makes load fail" {
    one_node
    leased 7 -1000 gone >keys
    run -0 --separate-stderr raftkv-ctl load -o json keys
    assert_output '{"keys":0,"skipped":0,"expired":1}'
    run -3 raftkv-ctl load - <<<'{"key":"old","value":"v","lease":"7"}'
    assert_output --partial 'give --ttl'
    run -2 raftkv-ctl load - <<<"{\"key\":\"seconds\",\"value\":\"v\",\"expires\":$(date +%s)}"
    assert_output --partial milliseconds
    run -2 raftkv-ctl load - < <(leased 7 $((31 * 86400000)) long)
    assert_equal "$(all)" ''
    raftkv-ctl load --ttl 1h keys
    assert_equal "$(groups)" gone
}

@test "load takes no lock from its holder, also if that is acquired meanwhile, and can be repeated" {
    local before
    one_node
    raftkv-ctl put --ttl 1h lock ann
    raftkv-ctl put --ttl 1h other ann
    raftkv-ctl dump >keys
    before=$(raftkv-ctl -o json get lock)
    run -0 raftkv-ctl load keys
    raftkv-ctl put --ttl 1h other bob
    run -3 raftkv-ctl load keys
    assert_output --partial --with-leases
    assert_equal "$(raftkv-ctl -o json get lock) $(raftkv-ctl get other)" "$before bob"
    raftkv-ctl put --ttl 1m other ann
    run -3 raftkv-ctl load keys
    raftkv-ctl put other permanent
    raftkv-ctl load keys
    assert_equal "$(all)" 'lock ann other ann'
    raftkv-ctl put --ttl 1h other bob
    raftkv-ctl load --with-leases keys
    assert_equal "$(all)" 'lock ann other ann'

    # The blank lines exceed a pipe, so load has examined the keys before the lock is taken.
    run -3 raftkv-ctl load - < <(leased 7 600000 r/free r/taken && printf '%0300000d' 0 | tr 0 '\n' &&
        raftkv-ctl put --ttl 1h r/taken bob >&2)
    assert_equal "$(all r/)" 'r/free v r/taken bob'
}

@test "keys of one lease are loaded into several shards" {
    two_clusters
    move b --start m
    RAFTKV_ENDPOINTS=$(site_urls a)
    leased 7 600000 k/a k/b x/a x/b | raftkv-ctl load -
    assert_equal "$(raftkv-ctl dump | jq -r 'select(.expires).key' | xargs)" 'k/a k/b x/a x/b'
}

# bats test_tags=quick
@test "an unknown field is an error, and Consul's files are decoded or refused" {
    one_node
    for field in tll op Value; do
        run -2 raftkv-ctl load - <<<"{\"key\":\"k\",\"value\":\"v\",\"$field\":\"60\"}"
        assert_output --partial "line 1: field '$field' is unknown"
    done
    run -2 raftkv-ctl load - <<<'[{"key":"k","flags":0,"value":"ZGIx","comment":""}]'
    echo '[{"key":"c/","value":""},{"key":"c/host","value":"ZGIx"},{"key":"c/port","value":"NTQzMg=="}]' >import
    jq '.[1].value += "\n"' import >wrapped
    for file in import wrapped <(echo '[{"key":"binary","value":"//4="}]'); do
        run -2 raftkv-ctl load "$file"
        assert_output --partial '--format consul'
    done
    assert_equal "$(all)" ''
    raftkv-ctl load --format consul wrapped
    assert_equal "$(all c/)" 'c/ c/host db1 c/port 5432'
    raftkv-ctl load --format dump import
    assert_equal "$(raftkv-ctl get c/host)" ZGIx

    run -3 raftkv-ctl load - <<<'[{"LockIndex":0,"Key":"h/","Flags":0,"Value":null,"CreateIndex":7,"ModifyIndex":7},
        {"LockIndex":0,"Key":"h/host","Flags":0,"Value":"ZGIx","CreateIndex":7,"ModifyIndex":7},
        {"LockIndex":1,"Key":"h/lock","Flags":0,"Value":"ZGIx","Session":"adf4238a-882b","CreateIndex":7,"ModifyIndex":7}]'
    assert_output --partial '1 keys with a lease were skipped'
    assert_equal "$(all h/)" 'h/ h/host db1'
    run -3 raftkv-ctl load - <<<'[{"key":"flagged","flags":42,"value":"ZGIx"}]'
    assert_output --partial 'flags of 1 keys were dropped'

    raftkv-ctl load - <<<'[{"key":"w/on","value":"true"},{"key":"w/port","value":"5432"}]'
    raftkv-ctl load - <<<'[{"key":"w/a","value":"ZGIx"},{"key":"w/b","value":"db1"}]'
    raftkv-ctl load - <<<'{"key":"w/line","value":"ZGIx"}'
    assert_equal "$(all w/)" 'w/a ZGIx w/b db1 w/line ZGIx w/on true w/port 5432'
}

@test "batch refuses a scan that has a lease, and load one that is incomplete" {
    one_node
    raftkv-ctl put a 1
    raftkv-ctl put b 1
    raftkv-ctl put --ttl 1h lock 1
    raftkv-ctl -o json scan >pages
    raftkv-ctl -o json scan --limit 1 >first
    raftkv-ctl delete --all
    run -2 raftkv-ctl batch pages
    assert_output --partial 'a key with a lease'
    assert_equal "$(all)" ''
    run -3 raftkv-ctl load first
    run -3 raftkv-ctl load - < <(cat first && jq -c '.items = []' first)
}

@test "load reads the target's keys in batches, and a later line replaces an earlier one" {
    local before
    requests() { curl -sS "$(url_of node1)/metrics" | awk '/^raftkv_client_wait_seconds_count/ { n += $NF } END { print n }'; }
    one_node
    seq 2000 | awk -v end=$(($(now_ms) + 600000)) \
        '{ printf "{\"key\":\"k/%d\",\"value\":\"v\",\"lease\":\"%d\",\"expires\":%s}\n", $1, $1, end }' >keys
    for _ in empty copied; do
        before=$(requests)
        assert_equal "$(raftkv-ctl load keys)" 2000
        (($(requests) > before))
        (($(requests) - before < 40))
    done
    seq -f '{"key":"p/%g","value":"old"}' 1500 >twice
    leased 7 600000 p/{1500..1} >>twice
    assert_equal "$(raftkv-ctl load twice)" 3000
    assert_equal "$(groups p/ | wc -w)" 1500
}

# Prints lines of 200 bytes.
wide_lines() { seq -f "{\"key\":\"%05g\",\"value\":\"$(printf %0173d 0)\"}" "$1"; } # COUNT

has_read() { (($(awk '/^pos:/ { print $2 }' "/proc/$1/fdinfo/0") >= $2)); } # PID BYTES

@test "load prepares a batch while another is in flight" {
    local loader
    one_node
    wide_lines 4000 >keys
    pause_node node1
    raftkv-ctl load - <keys >count 3>&- &
    loader=$!
    # The first batch is sent after 1,280 lines, and the second after 2,304.
    await has_read "$loader" $((2304 * 200))
    resume_node node1
    wait "$loader"
    assert_equal "$(<count) $(raftkv-ctl scan --count)" '4000 4000'
}

@test "load sends nothing after a batch has failed, and reports that without waiting for more input" {
    local input file
    start_cluster 1 --max-value-size 1000
    RAFTKV_ENDPOINTS=$(url_of node1)
    wide_lines 4000 | sed "1025s/000\"}/$(printf %01000d 0)\"}/" >keys
    echo 'not JSON' | cat <(head -n 2400 keys) - >invalid
    mkfifo pipe
    exec {input}<>pipe
    head -n 2400 keys >pipe 3>&- {input}>&- &
    for file in pipe keys invalid; do
        run ! raftkv-ctl load "$file"
        assert_output --partial 'lines 1025 to 1025'
        assert_output --partial 'the first 1024 lines, with 1024 keys, were written'
        assert_equal "$(raftkv-ctl scan --count)" 1024
    done
    exec {input}>&-
}
