#!/usr/bin/env bats
# raftkv-ctl's index and find commands, and indexes in doctor, backups and restores. The tests share one node, unless they
# call own_nodes.
# shellcheck disable=SC2030,SC2031,SC2034,SC2154 # set by the helpers and by run; ctl_jobs exports RAFTKV_ENDPOINTS

# bats file_tags=quick
load helper
load backup
load ctl_jobs
load page_commands

setup_file() {
    export E2E_DIR=$BATS_FILE_TMPDIR
    start_node node1
    wait_ready node1
}

own_nodes() { unset E2E_DIR; }

numbered() { # PREFIX COUNT: the field /n counts down to 1 as the keys ascend
    awk -v prefix="$1" -v count="$2" 'BEGIN {
        for (i = 0; i < count; i++)
            printf "{\"key\":\"%s%06d\",\"value\":\"{\\\"n\\\":%d}\"}\n", prefix, i, count - i
    }' | raftkv-ctl load - >/dev/null
}

found() { { raftkv-ctl find --keys-only "$@" || echo failed; } | paste -sd' '; }

described() { # STATE [PATH]: the reply to GET /indexes/x
    printf '{"name":"x","id":"7","prefix":"p/","path":"%s","type":"string","state":"%s","done":1024,"truncated":0}' "${2:-/a}" "$1"
}

# Steps of a scripted server: the version that a session begins with, and a refusal.
livez=(reply 200 '{}')
refusal() { printf '{"error":{"code":"%s","message":"%s","retryable":false,"outcome":"not_applied"}}' "$1" "$1"; }
create_x() { raftkv-ctl --endpoints "$scripted_url" index create x --prefix p/ --path /a "$@"; }

normalized() { tr -s ' \t\n' ' ' <"$1"; }
expected_status() { echo 0; }

@test "the examples of raftkv-index(7) print what the page shows" {
    run_page raftkv-index.7 10 -e "s/127.0.0.1:5001/127.0.0.1:$(port_of node1)/"
}

@test "an index is created once, listed, shown, completed and dropped" {
    local prefix=$'life\xff/'
    raftkv-ctl put "${prefix}a" '{"a/b":"x y&z"}'
    run -0 raftkv-ctl index create life --prefix "$prefix" --path /a~1b
    assert_output 'created, ready'
    run -0 raftkv-ctl index create life --prefix "$prefix" --path /a~1b --wait 0s
    assert_output 'exists already'
    raftkv-ctl -o json index create life --prefix "$prefix" --path /a~1b | jq -e '.state == "ready"'
    run -3 raftkv-ctl index create life --prefix "$prefix" --path /other
    run -0 raftkv-ctl find --keys-only life 'x y&z'
    assert_output "${prefix}a"
    run -0 raftkv-ctl index list
    assert_line --regexp '^life +ready +string +0 +"life\\xff/" +"/a~1b"$'
    run -0 raftkv-ctl index show life
    assert_line 'prefix     life\xff/'
    assert_line 'state      ready'
    assert_equal "$(raftkv-ctl __complete find li) $(raftkv-ctl __complete index drop li)" $'words\nlife words\nlife'
    run -0 raftkv-ctl lock migration -- raftkv-ctl index drop life
    assert_output dropped
    run -1 raftkv-ctl index drop life
    run -1 raftkv-ctl index show life
    run -1 raftkv-ctl find life x
}

@test "find pages, limits, reverses and counts as scan does" {
    numbered page/ 2500
    raftkv-ctl index create page --prefix page/ --path /n --type number
    diff <(raftkv-ctl find page 2>&1) <(raftkv-ctl scan --reverse page/)
    cmp <(raftkv-ctl find page -0 --reverse --limit 1500) <(raftkv-ctl scan -0 --limit 1500 page/)
    assert_equal "$(raftkv-ctl -o json find page --gt 400 | jq '.items | length' | paste -sd' ')" '1000 1000 100'
    assert_equal "$(raftkv-ctl find page --count --gte 2 --lt 2500)" 2498
    assert_equal "$(raftkv-ctl -o json find page 7 --count | field .count)" 1
}

@test "find takes negative numbers and the empty string, and passes pages that are empty" {
    local n
    for n in -5 -0.5 0 1e+2; do
        raftkv-ctl put "sign/$n" -- "$n"
    done
    raftkv-ctl put sign/empty '""'
    raftkv-ctl index create sign --prefix sign/ --path '' --type number
    assert_equal "$(found sign -5) $(found sign -0.50) $(found sign 1E+2)" 'sign/-5 sign/-0.5 sign/1e+2'
    assert_equal "$(found sign --gt -5 --lte -0)" 'sign/-0.5 sign/0'
    raftkv-ctl index create text --prefix sign/ --path ''
    assert_equal "$(found text '')/$(found text a)" sign/empty/
    for n in {1..9}; do
        raftkv-ctl put "many/$n" "[$(seq -s, 256)]"
    done
    raftkv-ctl put many/last 999
    raftkv-ctl index create many --prefix many/ --path '' --type number
    assert_equal "$(found many)" "$(echo many/{1..9} many/last)"
}

@test "mistakes on the command line are named" {
    local words message
    raftkv-ctl index create numbers --prefix none/ --path /n --type number
    while IFS='|' read -r words message; do
        # shellcheck disable=SC2086 # several words
        run -2 raftkv-ctl $words
        assert_output --partial -- "$message"
    done <<'END'
index create a --path /a|needs --prefix
index create a --prefix p|--path POINTER
index create a --prefix= --path /a|use --all
index create a --prefix p --all --path /a|cannot be combined
index create a --all --path email|JSON Pointer
index drop ..|the name of an index
index show a/b|the name of an index
index drop a --wait 1s|only with create
index list a|unexpected argument
index show|too few arguments
index make a|unknown subcommand
find numbers 1 --lt 2|cannot be combined
find numbers --gt 1 --gte 2|--gt and --gte
find numbers ten|must be a number
END
}

@test "find finds a key by every element of a long array, in the order of the lowest match" {
    raftkv-ctl put crowd/a "[$(seq -s, 1000 -1 1)]"
    raftkv-ctl put crowd/b '[2,700]'
    run -0 raftkv-ctl index create crowd --prefix crowd/ --path '' --type number
    assert_output 'created, ready'
    raftkv-ctl put crowd/c "[$(seq -s, 3 2000)]"
    assert_equal "$(raftkv-ctl find crowd 2000 --keys-only)" crowd/c
    assert_equal "$(raftkv-ctl find crowd --keys-only | xargs)" 'crowd/a crowd/b crowd/c'
    assert_equal "$(raftkv-ctl find crowd --gt 600 --reverse --keys-only | xargs)" 'crowd/b crowd/c crowd/a'
    assert_equal "$(raftkv-ctl find crowd 700 --count)" 3
    raftkv-ctl put crowd/d "[$(seq -s, 2000)]"
    raftkv-ctl delete --prefix crowd/c
    assert_equal "$(raftkv-ctl find crowd 2000 --keys-only)" crowd/d
}

@test "create and show warn of an index without fields" {
    raftkv-ctl put warn/a '{"n":1}'
    run -0 raftkv-ctl index create mistyped --prefix warn/ --path /n
    assert_output --partial 'none of their values is JSON with a string at "/n"'
    run -0 raftkv-ctl index show mistyped
    assert_output --partial 'check --path and --type'
    run -0 raftkv-ctl index create unused --prefix unused/ --path /n
    assert_output 'created, ready'
}

@test "create shows progress on a terminal, outlasts failed polls, and ends if the index goes or time runs out" {
    local made=("${livez[@]}" reply 201 '{"version":0,"created":true}')
    scripted_server "${made[@]}" reply 200 "$(described building)" reply 200 '{"count":5000}' \
        reply 500 "$(refusal internal)" reply 200 "$(described building)" reply 200 "$(described ready)"
    run -0 script -qec "raftkv-ctl --endpoints $scripted_url index create x --prefix p/ --path /a" /dev/null
    assert_output --regexp 'still trying.*building x: 1024 of about 5000 keys.*created, ready'
    scripted_server "${made[@]}" reply 200 "$(described building)"
    run -5 create_x --wait 200ms
    assert_output --regexp '^raftkv-ctl: index create "x": the index exists, but was not ready in time'
    scripted_server "${made[@]}" reply 200 "$(described building)" reply 200 "$(described ready /other)"
    run -1 create_x
    assert_output --partial 'dropped before it was ready'
}

@test "after a lost reply, only an answer of the state machine settles a creation or a drop" {
    scripted_server "${livez[@]}" close 0 '' reply 409 "$(refusal index_exists)"
    run -3 create_x
    scripted_server "${livez[@]}" close 0 '' reply 400 "$(refusal bad_request)"
    run -5 create_x
    scripted_server "${livez[@]}" close 0 '' reply 404 "$(refusal not_found)" reply 200 '{"format":3}'
    run -1 raftkv-ctl --endpoints "$scripted_url" index drop x
}

@test "a creation and a drop whose replies break off are sent again, and applied once" {
    between break:/indexes/once node1
    run -0 raftkv-ctl --endpoints "$via" index create once --prefix once/ --path /a --wait 0s
    assert_output created
    assert_equal "$(grep -c /indexes/once "$heard")" 2
    between break:/indexes/once node1
    run -0 raftkv-ctl --endpoints "$via" index drop once
    assert_equal "$(grep -c /indexes/once "$heard")" 2
}

restore_as() { # NODE: from backup.db
    prepare_node "$1"
    raftkv-node restore --data-dir "$(data_dir_of "$1")" backup.db
    start_node "$1"
    wait_ready "$1"
    RAFTKV_ENDPOINTS=$(url_of "$1")
}

@test "a restored cluster has the indexes, and keeps them up to date" {
    numbered kept/ 3
    raftkv-ctl index create kept --prefix kept/ --path /n --type number
    raftkv-ctl backup backup.db
    raftkv-check backup backup.db
    own_nodes
    restore_as restored
    raftkv-ctl put kept/000002 '{"n":9}'
    assert_equal "$(found kept)" 'kept/000001 kept/000000 kept/000002'
}

building_has_begun() { raftkv-ctl -o json index show big | jq -e '.state == "building" and .done > 2000'; }

# bats test_tags=long
@test "create waits through an election, and a backup taken meanwhile is completed after its restore" {
    local writer
    own_nodes
    start_cluster 3
    RAFTKV_ENDPOINTS=$(endpoints)
    numbered big/ 200000
    # Writes slow the building down to about 12,000 keys a second.
    in_background bench.out raftkv-bench -w put -r 500 -c 4 -d 10m
    writer=$job
    in_background create.out raftkv-ctl index create big --prefix big/ --path /n --type number
    await building_has_begun
    raftkv-ctl backup backup.db
    run -0 raftkv-ctl doctor
    assert_line --regexp '^note: index big refuses lookups until it is built'
    run -4 raftkv-ctl find big 1
    kill_node "$(leader)"
    await building_has_begun
    kill "$writer"
    ends_with 0
    assert_equal "$(tail -n 1 create.out) $(raftkv-ctl find big --count)" 'created, ready 200000'
    restore_as restored
    run -0 raftkv-ctl index create big --prefix big/ --path /n --type number
    assert_output 'exists already, ready'
    assert_equal "$(raftkv-ctl find big --count) $(found big 1)" '200000 big/199999'
}

@test "a batch whose keys have too many indexed fields is refused unchanged, and load divides it" {
    local dump=$BATS_TEST_TMPDIR/dump
    raftkv-ctl index create wide --prefix wide/ --path '' --type number
    jq -nc 'range(66) | {key: "wide/\(.)\("x" * 4088)", value: ([range(256)] | tojson)}' >"$dump"
    jq -s '{ops: map(.op = "put")}' "$dump" |
        curl -s -H 'Content-Type: application/json' --data-binary @- "$(url_of node1)/batch?timeout=60s" |
        jq -e '.error | .code == "too_large" and .outcome == "not_applied" and (.message | contains("indexed fields"))'
    assert_equal "$(raftkv-ctl scan wide/ --count)" 0
    assert_equal "$(raftkv-ctl load --timeout 60s "$dump")" 66
    assert_equal "$(raftkv-ctl find --timeout 60s wide 255 --count)" 66
}
