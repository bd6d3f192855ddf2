#!/usr/bin/env bats
# A read of many keys shows one moment, or fails and says how to go on.
# shellcheck disable=SC2016,SC2154 # set by the helpers and by run

load helper
load ctl_jobs
load mirror
load shard

one_node() { # OPTION…
    start_node node1 "$@"
    wait_ready node1
    RAFTKV_ENDPOINTS=$(endpoints)
    export RAFTKV_ENDPOINTS
}

# Each key is in a folder of its own, and its long name lets the first page fill a pipe.
fill() { # COUNT
    awk -v count="$1" 'BEGIN {
        for (i = 0; i < count; i++)
            printf "{\"key\":\"k/%06d%0100d/\",\"value\":\"%d\"}\n", i, 0, i
    }' | raftkv-ctl load - >/dev/null
}

keys_at() { curl -sf "$1/kv?$2" | tee page | field '[.items[].key] | join(" ")'; } # URL QUERY
next_page() { keys_at "$1" "cursor=$(field .next page)&${2:-limit=100}"; }         # URL [QUERY]
is_compacted() { [ "$(curl -s -o /dev/null -w '%{http_code}' "$(url_of node1)/kv?limit=1&at=$1")" = 410 ]; }

page() { printf '{"items":[{"key":"%s","value":"v","version":1,"timestamp":1}],"next":%s,"index":%s}' "$@"; } # KEY NEXT INDEX
compacted='{"error":{"code":"compacted","message":"too old","retryable":false,"oldest":9}}'
# The third character of a cursor tells whether it keeps a version.
with_version='"AQQ"' without_version='"AQA"'
scripted() { raftkv-ctl --endpoints "$scripted_url" "$@"; }

# bats test_tags=quick
@test "readers that wait until the history is trimmed still get one moment" {
    local commands=(scan 'scan --reverse' 'scan --keys-only' 'ls k/' 'du k/' 'find n' 'delete --dry-run --all' dump) i fd
    local readers=() version first
    one_node --history-time 1s
    raftkv-ctl index create n --all --path '' --type number
    fill 2500
    for i in "${!commands[@]}"; do
        # shellcheck disable=SC2086 # the words of the command
        raftkv-ctl ${commands[i]} >"wanted.$i"
        # shellcheck disable=SC2086
        exec {fd}< <(raftkv-ctl ${commands[i]} 2>"errors.$i" 3>&- 4>&-; echo "status $?")
        readers+=("$fd")
        read -r -N 1 -u "$fd" first
        printf %s "$first" >"got.$i"
    done
    version=$(curl -sf "$(url_of node1)/kv?limit=1" | field .index)
    raftkv-ctl delete --yes --prefix k/00
    await is_compacted "$version"
    for i in "${!commands[@]}"; do
        cat <&"${readers[i]}" >>"got.$i"
        diff <(cat "wanted.$i"; echo 'status 0') "got.$i"
    done
}

@test "the pages of a lookup show the first one's moment, although all its keys are deleted" {
    local url
    one_node
    url=$(url_of node1)
    raftkv-ctl index create n --all --path '' --type number
    fill 2500
    raftkv-ctl find n --keys-only >wanted
    curl -sf "$url/kv?index=n&limit=1" >first
    raftkv-ctl delete --yes --prefix k/00
    raftkv-ctl put new 7
    cp first page
    field '.items[].key' page >got
    while jq -e .next page >/dev/null; do
        next_page "$url" limit=5000 | xargs -rn1000 printf '%s\n' >>got
        [ "$(field .index page)" = "$(field .index first)" ]
    done
    diff wanted got
    cp first page
    [ "$(next_page "$url" snapshot=false)" = new ]
}

@test "a cursor whose moment is trimmed fails, and continues with snapshot=false" {
    local url query cursors=() cursor
    one_node --history-time 1s
    url=$(url_of node1)
    raftkv-ctl index create n --all --path '' --type number
    raftkv-ctl put a 1
    raftkv-ctl put b 2
    for query in limit=1 'limit=1&index=n'; do
        [ "$(keys_at "$url" "$query")" = a ]
        cursors+=("$(field .next page)")
    done
    raftkv-ctl put c 3
    await is_compacted "$(field .index page)"
    for cursor in "${cursors[@]}"; do
        curl -s "$url/kv?cursor=$cursor" | jq -e '.error | .code == "compacted" and (.message | contains("snapshot=false"))'
        [ "$(keys_at "$url" "cursor=$cursor&snapshot=false")" = 'b c' ]
    done
}

@test "scan, ls, du and find say how to go on when their moment is lost" {
    local lost=(reply 200 "$(page m "$with_version" 5)" reply 410 "$compacted") command
    scripted_server "${lost[@]}" reply 200 "$(page 'n x' null 9)"
    run -9 scripted scan
    assert_line --index 0 $'m\tv'
    assert_line --partial 'version 5, which the earlier pages show, can no longer be read'
    assert_line --partial "as of a later moment, give --start 'n x'"
    scripted_server "${lost[@]}"
    run -9 scripted scan --reverse
    assert_line --partial 'as of a later moment, give --end m'
    for command in ls du 'find n'; do
        scripted_server "${lost[@]}"
        # shellcheck disable=SC2086 # the words of the command
        run -9 scripted $command
        assert_line --partial 'the output is incomplete; repeat the command, or give --no-snapshot'
    done
    run -2 scripted scan --at 5 --no-snapshot
    run -2 scripted du --at 5 --no-snapshot
}

@test "a member whose cursors keep no version cannot make a command mix moments" {
    scripted_server reply 200 "$(page early "$without_version" 5)" reply 200 "$(page a "$with_version" 6)" \
        reply 200 "$(page b null 6)"
    run -0 scripted scan --keys-only
    assert_output $'a\nb'
    scripted_server reply 200 "$(page a "$without_version" 5)" reply 200 "$(page b null 5)"
    run -0 scripted find n --keys-only
    assert_output $'a\nb'
    scripted_server reply 200 "$(page a "$without_version" 5)" reply 200 "$(page b null 6)"
    run -9 scripted find n --keys-only
    refute_line b
    scripted_server reply 200 "$(page a "$without_version" 5)" reply 200 "$(page b null 6)"
    run -0 scripted find n --keys-only --no-snapshot
    assert_output $'a\nb'
}

@test "in a sharded store, a cursor keeps the moment of each shard, and fails after a move" {
    local a b
    two_clusters
    a=$(site_urls a) b=$(site_urls b)
    at a index create n --all --path '' --type number
    at a put fig 3
    at a put quince 4
    move b --start m
    await at a find n
    [ "$(keys_at "$a" 'start=m&limit=1')" = pear ]
    mv page scan
    [ "$(keys_at "$a" 'index=n&limit=1')" = apple ]
    cp page lookup
    at a put fig 0
    at a delete quince
    at a put zebra 9
    [ "$(next_page "$b" limit=2)" = 'pear fig' ]
    [ "$(next_page "$a")" = quince ]
    cp lookup page
    [ "$(next_page "$a" snapshot=false)" = 'pear zebra' ]
    cp scan page
    [ "$(next_page "$a")" = quince ]
    cp scan page
    [ "$(next_page "$a" snapshot=false)" = zebra ]
    move b --start f --end m
    curl -s "$a/kv?cursor=$(field .next lookup)" | jq -e '.error.code == "compacted"'
}
