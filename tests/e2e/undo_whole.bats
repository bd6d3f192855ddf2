#!/usr/bin/env bats
# A delete, load or revert is undone as a whole, and load drops nothing without saying so.
# shellcheck disable=SC2154 # set by run

load helper
load etcd
load mirror
load shard

setup() {
    cd "$BATS_TEST_TMPDIR" || return
    export RAFTKV_ENDPOINTS RAFTKV_TIMEOUT=60s TMPDIR=$PWD PATH=$RAFTKV_BIN:$PATH
}

one_node() {
    start_etcd_node node1
    wait_ready node1
    RAFTKV_ENDPOINTS=$(url_of node1)
}

lines_of() { seq -f "{\"key\":\"$1%06g\",\"value\":\"${3:-v}\"}" "$2"; } # PREFIX COUNT [VALUE]
count() { raftkv-ctl scan --count "$1"; }
ttl_of() { raftkv-ctl -o json lease show "$(raftkv-ctl get -o json "$1" | field .lease)" | grep -o '"ttl_ms":[0-9]*' | cut -d : -f 2; }
last_write() { raftkv-ctl history --prefix "$1" | tail -n 1 | cut -f 1; }

# Runs raftkv-ctl, and sets `undo` to the command that it prints and `range` to the versions in that.
undoable() {
    run -0 --separate-stderr raftkv-ctl "$@"
    undo=${stderr_lines[-1]}
    range=$(grep -oE '[0-9]+\.\.[0-9]+' <<<"$undo")
}

parts_are_refused() {
    for version in "${range%..*}" $((${range%..*} + 1)) "${range#*..}"; do
        run -2 raftkv-ctl undo "$version"
        assert_output --partial "give $range for all"
    done
}

@test "load and revert print their undo, and the undo of one of their writes names the range" {
    one_node
    raftkv-ctl put "it's/000001" old
    undoable load - < <(lines_of "it's/" 2100)
    other=$(raftkv-ctl put "it's/later" 1)
    parts_are_refused
    raftkv-ctl undo "$other"
    RAFTKV_ENDPOINTS=$(etcd_url_of node1) eval "$undo"
    assert_equal "$(raftkv-ctl scan | cut -f 2)" old

    undoable revert --all --to "${range#*..}"
    parts_are_refused
    eval "$undo"
    assert_equal "$(raftkv-ctl scan | cut -f 2)" old
}

@test "the writes of a load are recognized among those of other clients" {
    local first last
    one_node
    first=$(lines_of load/a 1024 | raftkv-ctl load - 2>/dev/null >&2; last_write load/)
    lines_of other/ 2 | raftkv-ctl load -
    lines_of load/b 1024 | raftkv-ctl load -
    lines_of other/ 3 | raftkv-ctl load -
    lines_of another/ 300 | raftkv-ctl load -
    last=$(last_write another/)
    raftkv-ctl put load/b001025 mine
    lines_of other/ 4 new | raftkv-ctl load -
    for version in "$first" "$last"; do
        run -2 raftkv-ctl undo "$version"
        assert_output --partial "give $first..$last for all"
    done
    raftkv-ctl undo "$(last_write other/)"
}

@test "a load is recognized whatever the sizes and the order of its keys" {
    local large input
    one_node
    large=$(head -c 900000 /dev/zero | tr '\0' x)
    {
        lines_of small/ 100
        printf '{"key":"%s","value":"%s"}\n' z "$large" y "$large" x "$large"
        lines_of a/ 3
    } >sizes
    {
        lines_of b/ 700
        lines_of b/ 1 again
        lines_of c/ 1349
        lines_of a/ 1
    } >repeated
    for input in sizes repeated; do
        undoable load "$input"
        for version in $(seq "${range%..*}" "${range#*..}"); do
            run -2 raftkv-ctl undo "$version"
            assert_output --partial "..${range#*..} for all"
        done
    done
    assert_equal "$(raftkv-ctl get b/000001)" again
    run -2 raftkv-ctl undo "${range%..*}" --prefix c/
}

@test "a large delete prints its undo, and one of its writes is undone only as a range" {
    one_node
    lines_of big/ 10010 | raftkv-ctl load -
    undoable delete --prefix big/
    parts_are_refused
    raftkv-ctl undo "${range#*..}..${range#*..}" --all
    assert_equal "$(count big/)" 10
    eval "$undo"
    assert_equal "$(count big/)" 10010
}

@test "the printed undo goes by time if the keys belong to several shards" {
    two_clusters
    move b --start m --yes
    RAFTKV_ENDPOINTS=$(site_urls a)
    undoable delete --prefix p
    eval "$undo"
    run -0 --separate-stderr raftkv-ctl delete --all
    [[ ${stderr_lines[-1]} == *' revert --to '* ]]
    eval "${stderr_lines[-1]}"
    assert_equal "$(raftkv-ctl scan | xargs)" 'apple 1 pear 2'
}

@test "delete has a dry run, points out a folder, and prints only the number with --yes" {
    one_node
    lines_of cfg/ 2 | raftkv-ctl load -
    run -0 --separate-stderr raftkv-ctl delete --prefix cfg/ --dry-run
    assert_output $'delete\tcfg/000001\ndelete\tcfg/000002'
    run -1 raftkv-ctl delete --prefix none/ --dry-run --must-exist
    run -2 raftkv-ctl delete cfg/000001 --dry-run
    run -0 raftkv-ctl delete cfg/
    assert_output --regexp 'not there.*give --prefix'
    run -0 raftkv-ctl delete --prefix cfg/ --yes
    assert_output 2
    run -0 raftkv-ctl delete cfg/
    assert_output 'not there'
}

@test "load honours TTLs, and fails if it skips a key or the input was cut" {
    one_node
    printf '{"key":"t/%s","value":"v"%s}\n' seconds ',"ttl":600' text ',"ttl":"2h"' ms ',"ttl_ms":90000,"lease":"7"' \
        never ',"ttl":-1' plain '' leased ',"lease":"7"' >keys
    run -3 raftkv-ctl load keys
    assert_equal "$(count t/) $(ttl_of t/seconds) $(ttl_of t/text) $(ttl_of t/ms)" '5 600000 7200000 90000'
    raftkv-ctl delete --all
    undoable load --ttl 1h keys
    assert_equal "$(ttl_of t/leased) $(ttl_of t/ms)" '3600000 90000'
    assert_equal "$(raftkv-ctl dump | jq -r 'select(.lease | not).key' | xargs)" 't/never t/plain'
    run -3 raftkv-ctl load - < <(etcd_ctl get --prefix t/n --limit 1 -w json | jq '.more = true')
    raftkv-ctl delete t/never
    eval "$undo"
    assert_equal "$(count t/)" 0

    raftkv-ctl load - <<<'{"key":"alone","value":"v","ttl":"600"}'
    assert_equal "$(ttl_of alone)" 600000
    for ttl in '"soon"' '""' true -5 99999999; do
        run -2 raftkv-ctl load - <<<"{\"key\":\"bad\",\"value\":\"v\",\"ttl\":$ttl}"
        assert_output --partial 'line 1: '
    done
}

@test "load names the line of a value that is refused, and counts no line that this has replaced" {
    start_cluster 1
    RAFTKV_ENDPOINTS=$(url_of node1)
    {
        lines_of k/ 10
        printf '{"key":"k/000006","value":"%s"}\n' "$(head -c 1100000 /dev/zero | tr '\0' x)"
    } >input
    run -7 raftkv-ctl load input
    assert_output --partial 'lines 11 to 11'
    assert_output --partial 'the first 5 lines'
}

@test "load fails for empty input, and reads etcd's spelling of a TTL" {
    one_node
    run -3 raftkv-ctl load - </dev/null
    assert_output --partial 'has no keys'
    raftkv-ctl load - <<<'{"key":"k","value":"v","TTL":60}'
    assert_equal "$(ttl_of k)" 60000
}

@test "load refuses an export without values, unless they are meant to be empty" {
    one_node
    lines_of cfg/ 1100 | raftkv-ctl load -
    etcd_ctl get --prefix cfg/ --keys-only -w json >keys
    run -2 raftkv-ctl load keys
    assert_output --partial --empty-values
    assert_equal "$(raftkv-ctl scan | cut -f 2 | uniq)" v
    raftkv-ctl load --empty-values keys
    assert_equal "$(raftkv-ctl scan | cut -f 2 | uniq)" ''
}

# bats test_tags=long
@test "history and undo work for a write whose events exceed a reply" {
    one_node
    lines_of "k/$(printf %04000d 0)" 34000 | raftkv-ctl load -
    raftkv-ctl put k/+ new
    raftkv-ctl put other 1
    etcd_ctl del --prefix k/0
    raftkv-ctl put k/+ last
    raftkv-ctl -o json history --prefix k/ | tail -n 2 >writes
    assert_equal "$(jq -r '.op, .keys' writes | xargs)" 'delete 34000 put 1'
    raftkv-ctl undo "$(jq -s '.[0].version' writes)"
    assert_equal "$(count k/0)" 34000
}

# bats test_tags=full
@test "undo spares the keys that were deleted again, even if they are too many to hold at once" {
    one_node
    lines_of k/ 270000 | raftkv-ctl load -
    etcd_ctl del --prefix k/
    mistake=$(last_write k/)
    lines_of k/ 270000 | sed '0~1000d' | raftkv-ctl load -
    etcd_ctl del --prefix k/
    raftkv-ctl undo "$mistake" --dry-run >plan
    assert_equal "$(grep -c ^spare plan) $(grep -c '^create.*000$' plan) $(wc -l <plan)" '269730 270 270000'
}
