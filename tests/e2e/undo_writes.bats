#!/usr/bin/env bats
# raftkv-ctl undo and history --prefix, and what revert selects and reports.
# shellcheck disable=SC2154 # set by run

load helper
load etcd

setup() {
    cd "$BATS_TEST_TMPDIR" || return
    mkdir plans
    start_etcd_node node1
    wait_ready node1
    RAFTKV_ENDPOINTS=$(url_of node1)
    export RAFTKV_ENDPOINTS RAFTKV_TIMEOUT=30s TMPDIR=$PWD/plans PATH=$RAFTKV_BIN:$PATH
}

last_write() { raftkv-ctl history --prefix "$1" | tail -n 1 | cut -f 1; } # PREFIX
all() { raftkv-ctl scan "$@" | xargs; }
lease_of() { raftkv-ctl get -o json "$1" | field .lease; }

@test "undo reverses one write, and spares and names the keys that have changed since" {
    for key in n/again n/kept n/x other; do raftkv-ctl put "$key" old; done
    raftkv-ctl delete --prefix n/
    mistake=$(last_write n/)
    for key in n/again n/x n/y; do raftkv-ctl put "$key" new; done
    raftkv-ctl delete n/again
    run -0 raftkv-ctl history --prefix n/
    assert_line --regexp "^$mistake"$'\t[0-9T:.-]+Z\tdelete\t3 keys\tn/again\tn/x$'
    run -0 --separate-stderr raftkv-ctl undo "$mistake" --dry-run
    assert_equal "$(xargs <<<"$output")" 'spare n/again create n/kept spare n/x'
    run -3 eval "${stderr_lines[-1]}"
    assert_output --regexp '"n/again" is left alone.*"n/x" is left alone.*1 put and 0 deleted'
    assert_equal "$(all)" 'n/kept old n/x new n/y new other old'

    first=$(raftkv-ctl put other 2)
    raftkv-ctl put n/made 1
    last=$(raftkv-ctl put other 3)
    raftkv-ctl undo "$first..$last" --prefix o
    assert_equal "$(all)" 'n/kept old n/made 1 n/x new n/y new other old'
    run -2 raftkv-ctl undo "$first..$last"
    raftkv-ctl undo "$first..$last" --all
    assert_equal "$(all)" 'n/kept old n/x new n/y new other old'
    run -1 raftkv-ctl undo "$last" --prefix n/
    run -1 raftkv-ctl undo 1000
    run -0 raftkv-ctl undo "1..$last" --prefix n/
    assert_equal "$(all n/)" ''
    for argument in 0 9..8 10m n/x; do run -2 raftkv-ctl undo "$argument"; done
    assert_equal "$(ls plans)" ''
}

@test "a delete that takes several writes is one line, and its undo can be resumed" {
    seq -f '{"key":"big/%05g","value":"v"}' 10500 | raftkv-ctl load -
    raftkv-ctl delete --prefix big/
    run -0 raftkv-ctl history --all
    assert_line --index -1 --regexp $'^[0-9]+\\.\\.[0-9]+\t.*\tdelete\t10500 keys\tbig/00001\tbig/10500$'
    versions=$(last_write big/)
    raftkv-ctl put big/05000 new
    run -3 raftkv-ctl --if big/00001=0 undo "$versions" --prefix big/
    run -3 raftkv-ctl -o json undo --resume plans/*
    jq -e '.put == 10499 and .changed == 1' <<<"$output"
    assert_equal "$(raftkv-ctl scan --count big/) $(raftkv-ctl get big/05000)" '10500 new'
}

@test "keys with a lease are named, and come back only with --with-leases" {
    alive=$(raftkv-ctl lease grant 1h) ended=$(raftkv-ctl lease grant 1h)
    raftkv-ctl put --lease "$alive" s/alive 1
    for key in s/ended1 s/ended2; do past=$(raftkv-ctl put --lease "$ended" "$key" 1); done
    raftkv-ctl delete --prefix s/
    mistake=$(last_write s/)
    raftkv-ctl lease revoke "$ended"
    run -3 raftkv-ctl revert --prefix s/ --to "$past"
    assert_output --regexp '"s/alive" is left alone.*"s/ended2" is left alone.*give --with-leases'
    run -3 raftkv-ctl undo "$mistake"
    assert_equal "$(all)" ''
    run -3 raftkv-ctl revert --prefix s/ --to "$past" --with-leases
    assert_output --regexp '"s/ended1" is left alone, because its lease has ended.*give --ttl'
    assert_equal "$(all) $(lease_of s/alive)" "s/alive 1 $alive"
    run -2 raftkv-ctl undo "$mistake" --ttl 2h
    raftkv-ctl undo "$mistake" --with-leases --ttl 2h
    assert_equal "$(lease_of s/ended1)" "$(lease_of s/ended2)"
    raftkv-ctl lease revoke "$(lease_of s/ended1)"
    assert_equal "$(all)" 's/alive 1'

    raftkv-ctl put --ttl 720h certificate same
    raftkv-ctl undo "$(raftkv-ctl put --ttl 1m certificate same)" --with-leases --ttl 720h
    raftkv-ctl -o json lease show "$(lease_of certificate)" | grep 2592000000
}

@test "revert refuses what selects nothing or is repeated, and a dry run ends with the exact command" {
    key=$'it\'s a/\t'
    past=$(raftkv-ctl put "${key}x" good)
    run -0 --separate-stderr raftkv-ctl revert --dry-run --prefix "$key" --to=now
    command=${stderr_lines[-1]}
    mistake=$(raftkv-ctl put "${key}x" bad)
    run -0 raftkv-ctl revert --prefix "$key" --to "$mistake"
    assert_output --regexp 'use undo.*no key was reverted'
    run -2 raftkv-ctl revert --all --to 20270102
    run -2 raftkv-ctl revert "$key" --to "$past"
    assert_output --partial 'give --prefix'
    run -1 raftkv-ctl revert --prefix misspelt/ --to "$past"
    for arguments in "revert --prefix a --prefix i --to $past" "revert --all --to 1m --to $past" 'delete --prefix a --prefix i' \
        '--context a get x --context b'; do
        # shellcheck disable=SC2086
        run -2 raftkv-ctl $arguments
        assert_output --partial 'can be given only once'
    done
    [[ $command == *" --to $past" ]]
    RAFTKV_ENDPOINTS=$(etcd_url_of node1) eval "$command"
    assert_equal "$(raftkv-ctl get "${key}x")" good
}

@test "etcd's snapshot is a backup too, and a value that the etcd port has taken can be restored" {
    head -c 1200000 /dev/zero | tr '\0' x | etcd_ctl put k/large
    seq -f '{"key":"k/%04g","value":"v"}' 1200 | raftkv-ctl load -
    raftkv-ctl put k/0001 last
    raftkv-ctl delete k/0002
    raftkv-ctl put other 1
    raftkv-ctl dump k/ | jq -c '[.key, .value]' >before
    etcd_ctl snapshot save etcd.db
    raftkv-ctl delete --all
    run -2 raftkv-ctl revert --prefix k/ --from-backup etcd.db
    assert_output --partial 'give --yes'
    raftkv-ctl revert --prefix k/ --from-backup etcd.db --yes
    raftkv-ctl dump | jq -c '[.key, .value]' | cmp - before
    run -1 raftkv-ctl diff --all --from-backup etcd.db
    assert_output $'-other\t1'
    run -70 raftkv-ctl diff --all --from-backup - <etcd.db
    assert_output --partial 'this is a snapshot of etcd'
    run -0 raftkv-check backup etcd.db
    assert_line 'etcd.db: a snapshot of etcd'
    head -c -32 etcd.db >unsummed.db
    run -0 raftkv-check backup unsummed.db
    assert_output --partial 'without a checksum'
    run -10 raftkv-check backup - <etcd.db
    refute_output --partial salvage
    for command in 'raftkv-node restore --data-dir new etcd.db' 'raftkv-etcd export etcd.db again.db'; do
        # shellcheck disable=SC2086
        run -70 $command
        assert_output --partial 'this is a snapshot of etcd'
        refute_output --partial salvage
    done
    printf x | dd of=etcd.db bs=1 seek=500000 conv=notrunc
    printf y | dd of=etcd.db bs=1 seek=500001 conv=notrunc
    run -70 raftkv-ctl diff --all --from-backup etcd.db
    assert_output --partial checksum
    run -9 raftkv-check backup etcd.db
    assert_output --partial 'its checksum is wrong'
    refute_output --partial salvage
    assert_equal "$(ls plans)" ''
}

@test "load reads arrays, pages of a scan, and the exports of etcd and Consul" {
    printf '\xff\0' | raftkv-ctl put e/binary -
    raftkv-ctl put e/empty ''
    raftkv-ctl put e/text '"kvs":[{'
    raftkv-ctl dump | jq -c 'del(.version, .timestamp, .created, .writes)' >expected
    raftkv-ctl put --ttl 1h e/lock 1
    raftkv-ctl -o json scan >page
    raftkv-ctl dump | jq -s 'map(del(.expires))' | sed 's/$/\r/' >array
    etcd_ctl get --prefix e/ -w json >etcd
    jq -c '.kvs[]' etcd >etcd-lines
    for file in page array etcd etcd-lines; do
        raftkv-ctl delete --all
        run -3 --separate-stderr raftkv-ctl load -o json "$file"
        assert_output '{"keys":3,"skipped":1,"expired":0}'
        raftkv-ctl dump | jq -c 'del(.version, .timestamp, .created, .writes)' | cmp - expected
    done
    assert_equal "$(etcd_ctl get nothing -w json | raftkv-ctl load --no-strict -)" 0
    run -2 raftkv-ctl load - < <(head -c -20 etcd)

    raftkv-ctl load - <<<$'[\n\t{\n\t\t"key": "c/",\n\t\t"flags": 0,\n\t\t"value": ""\n\t},\n\t{"key":"c/host","flags":0,"value":"ZGIx"}\n]'
    run -2 raftkv-ctl load - <<<'{"items":[],"key":"c/own","value":"ZGIx"}'
    raftkv-ctl load - <<<'{"key":"c/jq","create_revision":2,"mod_revision":2,"value":"no base64"}'
    run -2 raftkv-ctl load - <<<$'{"key":"c/","flags":0,"value":""}\n{"key":"c/port","flags":0,"value":"5432"}'
    run -2 raftkv-ctl load - <<<$'{"key":"c/","value":""}\n{"key":"c/host","flags":0,"value":"ZGIx"}'
    raftkv-ctl load --format dump - <<<'{"key":"c/port","flags":0,"value":"5432"}'
    assert_equal "$(all c/)" 'c/ c/host db1 c/jq no base64 c/port 5432'
    run -2 raftkv-ctl load - <<<'[{"key":"c/bad","flags":0,"value":"not base64"}]'
    assert_output --regexp 'line 1: .*Consul.*base64'
    run -2 raftkv-ctl load - <<<'[{"key":"c/a","flags":0,"value":""},{"key":"c/b","value":""}]'
    run -3 raftkv-ctl load - < <(etcd_ctl get --prefix c/ --limit 3 -w json)
    assert_output --partial 'a limit has cut it'
}

@test "the commands and options of etcdctl get a hint" {
    for pair in 'snapshot save x:backup' 'endpoint status:status' 'get --prefix a:scan' 'get a --rev=3:--at' '-w json get a:-o json'; do
        # shellcheck disable=SC2086
        run -2 raftkv-ctl ${pair%:*}
        assert_output --regexp "(mean|;).*${pair#*:}"
    done
}
