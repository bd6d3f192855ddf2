#!/usr/bin/env bats
# raftkv-ctl ls, du, history, diff and revert, and times in place of versions.
# shellcheck disable=SC2154 # set by run

load helper
load ctl_jobs
load mirror
load shard
load etcd
load auth

setup() {
    # shellcheck disable=SC2034 # read by the teardown of ctl_jobs.bash
    started=()
    cd "$BATS_TEST_TMPDIR" || return
    mkdir plans
    export RAFTKV_ENDPOINTS RAFTKV_TIMEOUT=30s TMPDIR=$PWD/plans PATH=$RAFTKV_BIN:$PATH
}

one_node() {
    start_site a 1 "$@"
    wait_ready a1
    RAFTKV_ENDPOINTS=$(site_urls a)
}

version() { raftkv-ctl -o json put mark x | field .version; }
time_of() { raftkv-ctl history "$1" | tail -n 1 | cut -f 2; } # KEY: of its last change
later_than() { (($(date +%s%3N) > $(date -d "$1" +%s%3N) + 20)); }
instant() { # a time after all writes so far, and before the next
    local when
    version >/dev/null
    when=$(time_of mark)
    await later_than "$when"
    echo "$when"
}
stamps_ahead() { [[ $(version >/dev/null && time_of mark) > $(date -u -d "30 min" +%FT%T) ]]; }
fill() { seq -f '{"key":"big/%05g","value":"v"}' "$1" | raftkv-ctl load -; }
catches_term() { [ "$(<"/proc/$1/comm")" = raftkv-ctl ] && (($(sed -n 's/^SigCgt:\s*/0x/p' "/proc/$1/status") >> 14 & 1)); }
no_plans() { assert_equal "$(ls plans)" ''; }
compacted() { raftkv-ctl scan --at "$1" --limit 1 2>&1 | grep -q 'older than the history'; }

# Runs a revert up to its question, then the command, and then answers.
answer_after() { # ANSWER COMMAND REVERT_ARGUMENT…
    rm -f screen
    { await grep -qs 'Type yes' screen && eval "$2" >/dev/null && echo "$1"; } |
        SHELL=$BASH script -qfec "set -m; raftkv-ctl revert ${*:3}; exit \$?" screen
}

@test "ls, du, history and diff show keys, folders and changes" {
    one_node
    for key in cfg/a cfg/db/host cfg/db/port cfg/db0 $'cfg/line\nbreak' other; do raftkv-ctl put "$key" one; done
    first=$(version)
    run -0 raftkv-ctl ls
    assert_output $'cfg/\nmark\nother'
    run -0 raftkv-ctl ls cfg/
    assert_output $'cfg/a\ncfg/db/\ncfg/db0\ncfg/line\\nbreak'
    run -0 raftkv-ctl du cfg/
    assert_output $'2\t28\tcfg/db/\n5\t63\ttotal'
    for query in delimiter=ab delimiter= 'delimiter=/&reverse' 'delimiter=/&count' 'delimiter=/&index=i' at=yesterday at=2999-01-01T00:00:00Z; do
        http GET a1 "/kv?$query"
        assert_equal "$query $http_status" "$query 400"
    done

    when=$(instant)
    raftkv-ctl put cfg/a two
    raftkv-ctl delete cfg/a cfg/db/host cfg/db/port
    raftkv-ctl put cfg/a three
    raftkv-ctl put cfg/new 1
    raftkv-ctl put cfg/db0 one
    assert_equal "$(raftkv-ctl history cfg/a | cut -f 3-)" $'put\tone\nput\ttwo\ndelete\nput\tthree'
    assert_equal "$(raftkv-ctl history -o json cfg/db/host | field .op)" $'put\ndelete'
    run -1 raftkv-ctl history never
    for past in "$first" "$when"; do
        run -1 --separate-stderr raftkv-ctl diff --prefix cfg/ --from "$past"
        [[ $stderr == *"version $first"* || $stderr == *"the moment is $when, which is version"* ]]
        assert_output $'-cfg/a\tone\n+cfg/a\tthree\n-cfg/db/host\tone\n-cfg/db/port\tone\n+cfg/new\t1'
        assert_equal "$(raftkv-ctl get --at "$past" cfg/a)" one
        assert_equal "$(raftkv-ctl ls --at "$past" cfg/d)" $'cfg/db/\ncfg/db0'
        assert_equal "$(raftkv-ctl watch --from "$past" --key cfg/a --limit 1 | cut -f 4)" two
    done
    run -0 raftkv-ctl diff --prefix cfg/ --from "$first" --to "$when"
    run -0 raftkv-ctl diff cfg/db0 --from "$first"
    run -1 --separate-stderr raftkv-ctl diff cfg/a --from '1 hour ago'
    assert_output $'+cfg/a\tthree'
    run -9 raftkv-ctl revert cfg/a --to 1h
    run -2 raftkv-ctl diff cfg/ --from "$first"
    assert_output --partial 'give --prefix'
    assert_equal "$(TZ=ABC-3 raftkv-ctl get cfg/a --at "$(TZ=ABC-3 date -d "$when" +%T.%N)")" one
}

@test "revert writes the former state as new versions, and spares leases and later changes" {
    one_node
    lease=$(raftkv-ctl lease grant 1h)
    for key in gone edited raced timed; do raftkv-ctl put "r/$key" old; done
    for key in released held; do raftkv-ctl put --lease "$lease" "r/$key" old; done
    head -c 1000000 /dev/zero | raftkv-ctl put large -
    past=$(version)
    raftkv-ctl delete r/gone r/released large
    for key in edited raced added; do raftkv-ctl put "r/$key" new; done
    for key in held timed lock; do raftkv-ctl put --lease "$lease" "r/$key" new; done
    run -0 --separate-stderr raftkv-ctl revert --prefix r/ --to "$past" --dry-run
    assert_equal "$(xargs <<<"$output")" \
        'delete r/added overwrite r/edited create r/gone overwrite r/held skip r/lock overwrite r/raced skip r/released skip r/timed'
    run -2 answer_after no true --prefix r/ --to "$past"
    assert_output --partial "$RAFTKV_ENDPOINTS"
    run -3 raftkv-ctl --if mark=1 revert --prefix r/ --to "$past"
    run -1 raftkv-ctl get r/gone

    run -3 answer_after yes 'raftkv-ctl put r/raced later' --prefix r/ --to "$past"
    assert_output --regexp '"r/raced" has changed.*3 put and 1 deleted, in one atomic write'
    assert_equal "$(raftkv-ctl scan r/ | xargs)" 'r/edited old r/gone old r/held old r/lock new r/raced later r/timed new'
    assert_equal "$(raftkv-ctl scan -o json r/ | jq -r '.items[] | select(.lease) | .key' | xargs)" 'r/held r/lock r/timed'
    run -3 raftkv-ctl revert r/released --to "$past"
    assert [ "$(raftkv-ctl get -o json r/gone | field .version)" -gt "$past" ]
    raftkv-ctl put larger 1
    run -0 raftkv-ctl revert large --to "$past"
    assert_equal "$(raftkv-ctl get large | wc -c) $(raftkv-ctl get larger)" '1000000 1'
    run -0 --separate-stderr raftkv-ctl revert large --to "$past"
    assert_output 'no key was reverted'
    no_plans
}

@test "an interrupted revert continues from its plan after the history has moved on" {
    one_node --history-time 1h
    fill 3000
    past=$(version)
    raftkv-ctl delete --prefix big/
    # The first write changes the key of the fence, which stops the second.
    run -3 raftkv-ctl --if big/00001=0 revert --prefix big/ --to "$past"
    assert_output --partial "1024 of 3000 keys are known to be done; continue with --resume $(echo "$TMPDIR"/*)"
    plan=$(echo plans/*)
    assert_equal "$(stat -c %a "$plan")" 600
    raftkv-ctl delete big/00002
    raftkv-ctl put big/02000 v
    stop_node a1
    restart_node a1 --history-time 1s
    await compacted "$past"
    run -9 raftkv-ctl revert --prefix big/ --to "$past"
    assert_equal "$(raftkv-ctl scan --count big/)" 1024

    start_site b 1
    wait_ready b1
    run -2 at b revert --resume "$plan"
    head -c 70000 "$plan" >cut.plan
    run -2 raftkv-ctl revert --resume cut.plan
    assert_output --partial damaged
    run -0 --separate-stderr raftkv-ctl revert --resume "$plan"
    assert_output '3000 put and 0 deleted, in several writes, so not atomically'
    assert_equal "$(raftkv-ctl scan --count big/)" 2999
    no_plans
}

@test "a time is served as long as no later change has left the history" {
    one_node --history-time 1s
    early=$(instant)
    raftkv-ctl put key old
    last=$(version)
    await compacted $((last - 1))
    quiet=$(date --iso-8601=ns | tr , .)
    stop_node a1
    restart_node a1 --history-time 1h
    wait_ready a1
    raftkv-ctl delete key
    run -9 raftkv-ctl revert key --to "$early"
    assert_equal "$(raftkv-ctl history key | cut -f 3-)" $'put\told\ndelete'
    raftkv-ctl revert key --to "$quiet"
    assert_equal "$(raftkv-ctl get key)" old
}

@test "a time is refused, and not misread, where a leader's clock was ahead" {
    one_node --enable-faults
    fill 10
    early=$(instant)
    raftkv-ctl fault add clock-offset offset_ms=3600000
    await stamps_ahead
    raftkv-ctl put ahead 1
    raftkv-ctl fault clear
    run -9 raftkv-ctl get mark --at 0s
    await eval 'version >/dev/null && raftkv-ctl get mark --at 0s'
    for i in {1..11}; do raftkv-ctl put "cfg/$i" good; done
    when=$(instant)
    raftkv-ctl put cfg/1 oops
    run -9 raftkv-ctl diff --all --from "$early"
    run -9 raftkv-ctl diff ahead --from "$early"
    run -0 --separate-stderr raftkv-ctl revert --prefix cfg/ --to "$when"
    assert_output '1 put and 0 deleted, in one atomic write'
}

@test "a page of the past ends early where it passes many changed keys, and no key is missed" {
    one_node
    seq -f '{"key":"big/%05g/a","value":"v"}' 300 | raftkv-ctl load -
    past=$(version)
    raftkv-ctl delete --prefix big/
    http GET a1 "/kv?prefix=big/&delimiter=/&at=$past"
    jq -e '.next and (.items | length) < 300' <<<"$http_body"
    assert_equal "$(raftkv-ctl ls big/ --at "$past")" "$(seq -f 'big/%05g/' 300)"
}

@test "a revert keeps its plan at a signal, and passes over a refused value" {
    start_site b 1 --max-value-size 2MiB
    wait_ready b1
    one_node --enable-faults
    for key in k/a k/c; do at b put "$key" old; done
    head -c 1500000 /dev/zero | at b put k/b -
    at b backup other.db
    run -2 raftkv-ctl revert --prefix k/ --from-backup other.db
    assert_output --regexp 'the backup is of cluster.*nothing was changed; give --yes'
    run -1 raftkv-ctl get k/a
    run -7 raftkv-ctl revert --prefix k/ --from-backup other.db --yes
    assert_output --regexp 'the backup is of cluster.*"k/b" is left alone.*2 put'

    past=$(version)
    raftkv-ctl delete k/a
    raftkv-ctl fault add disk-stall file=raft.db
    in_background said raftkv-ctl --timeout 60s revert k/a --to "$past"
    await eval '[ -s plans/* ] && ask a1 /node | jq -e ".index.last > .index.commit"'
    kill -TERM "$job"
    ends_with 143
    raftkv-ctl fault clear
    grep -- "--resume $(echo "$TMPDIR"/*)" said

    await raftkv-ctl put mark x
    raftkv-ctl fault add disk-stall file=raft.db
    in_background said raftkv-ctl --timeout 60s revert --resume plans/*
    await catches_term "$job"
    kill -TERM "$job"
    ends_with 143
    raftkv-ctl fault clear
    grep -- "--resume $(echo plans/*)" said
    raftkv-ctl revert --resume plans/*
    assert_equal "$(raftkv-ctl get k/a)" old
}

@test "a node that may be behind is not trusted, whatever its read mode" {
    start_site a 2 --read-mode stale
    wait_ready a1 a2
    RAFTKV_ENDPOINTS=$(url_of a1)
    past=$(version)
    await raftkv-ctl get mark
    kill_node a2
    raftkv-ctl get mark
    for command in 'history mark' "diff mark --from $past" "revert mark --to $past"; do
        # shellcheck disable=SC2086
        run -4 raftkv-ctl --consistency stale --timeout 300ms $command
    done
}

@test "one prefix is restored from a backup, and a shard's backup affects only its own keys" {
    two_clusters
    RAFTKV_ENDPOINTS=$(site_urls a)
    fill 1500
    raftkv-ctl backup - | gzip >whole.db.gz
    before_move=$(instant)
    raftkv-ctl put pear 3
    move b --start big/01000
    raftkv-ctl backup shards/
    run -9 raftkv-ctl get pear --at "$before_move"
    assert_equal "$(raftkv-ctl history pear | cut -f 4 | xargs)" '2 3'
    when=$(instant)
    raftkv-ctl delete --all
    assert_equal "$(raftkv-ctl watch --from "$when" --limit 1503 | wc -l)" 1503
    raftkv-ctl put big/new 1
    run -0 --separate-stderr raftkv-ctl revert --prefix big/ --from-backup whole.db.gz
    assert_output --partial '1500 put and 1 deleted'
    run -1 raftkv-ctl get apple
    run -2 raftkv-ctl revert --prefix '' --from-backup shards/shard1.db
    run -3 raftkv-ctl revert --all --from-backup shards/shard1.db
    assert_output --partial 'shards that the backup lacks were not reverted'
    raftkv-ctl revert apple --from-backup shards/shard1.db
    assert_equal "$(raftkv-ctl ls | xargs) $(raftkv-ctl scan --count big/)" 'apple big/ 1500'
    run -2 raftkv-ctl revert pear --from-backup shards/shard1.db
    raftkv-ctl delete big/00001 big/01400
    cp -r shards packed
    gzip <shards/shard2.db >packed/shard2.db
    run -1 raftkv-ctl diff --all --from-backup packed --keys-only
    assert_output $'-big/00001\n-big/01400\n-mark\n-pear'
    run -0 --separate-stderr raftkv-ctl revert --all --from-backup shards/
    assert_output --partial '4 put and 0 deleted'
    run -2 raftkv-ctl revert pear --from-backup plans
    run -2 raftkv-ctl revert --prefix big/ --to 5
    assert_output --partial 'several shards'
    run -2 raftkv-ctl undo 5
    run -0 raftkv-ctl history --prefix big/
    assert_line --partial 'belong to another shard'
    run -0 raftkv-ctl history pear
    assert_line --partial 'can go back only to version'
    run -2 raftkv-ctl revert --prefix mark/ --from-backup whole.db.gz
    assert_output --partial 'has none of these keys'
    run -2 raftkv-ctl revert pear --from-backup missing.db
    printf x | dd of=shards/shard2.db bs=1 seek=9000 conv=notrunc
    run ! raftkv-ctl revert pear --from-backup shards/shard2.db
    no_plans
}

@test "a script needs consent for the backup of another store, but not for that of a sibling or partner" {
    two_clusters
    at a backup whole.db
    move b --start m
    at a backup shards/
    at a delete --all
    at b revert apple --from-backup shards/shard1.db
    at a revert pear --from-backup shards/shard2.db
    assert_equal "$(at a ls | xargs)" 'apple pear'
    at a delete --all
    at b revert --all --from-backup whole.db
    assert_equal "$(at a ls | xargs)" 'apple pear'

    start_site c 1
    start_site d 1
    wait_ready c1 d1
    at c mirror start --to "$(site_urls d)" --wait "${E2E_WAIT_SECONDS}s"
    for file in whole.db shards/shard{1,2}.db; do
        run -2 at c revert --all --from-backup "$file"
        assert_output --regexp 'the backup is of cluster.*nothing was changed; give --yes'
    done
    assert_equal "$(at c ls)" ''
    at c put apple mirrored
    at c backup source.db
    run -2 at a revert apple --from-backup source.db
    at cd mirror switch
    at d delete apple
    at d revert apple --from-backup source.db
    assert_equal "$(at a get apple) $(at d get apple)" '1 mirrored'
}

@test "folders, times and reverts agree with a model, with borders of shards inside folders" {
    start_site a 1
    start_site b 1
    wait_ready a1 b1
    move b --start m/a --end m/m/
    RAFTKV_SEED=${RAFTKV_SEED:-1} /usr/bin/python3 -B "$REPO/tests/e2e/undo_model.py" "$(url_of a1)" "$(url_of b1)"
}

@test "the commands need the rights of the keys that they touch, and no others" {
    start_secure_cluster 1
    RAFTKV_ENDPOINTS=$(secure_endpoints)
    export RAFTKV_TLS_CA=$CERTS/ca.crt RAFTKV_TOKEN
    enable_auth node1
    RAFTKV_TOKEN=$ADMIN_TOKEN
    for key in mine/a read/a only secret/a; do raftkv-ctl put "$key" old; done
    past=$(instant)
    raftkv-ctl delete --all
    token=$(make_user app readwrite:mine/ read:read/)
    raftkv-ctl role grant app readwrite --key only
    RAFTKV_TOKEN=$token
    for command in ls du 'ls secret/' 'history secret/a' "diff secret/a --from $past" "revert --prefix read/ --to $past"; do
        # shellcheck disable=SC2086
        run -6 raftkv-ctl $command
    done
    run -1 raftkv-ctl diff --prefix read/ --from "$past"
    raftkv-ctl revert --prefix mine/ --to "$past"
    raftkv-ctl revert only --to "$past"
    assert_equal "$(raftkv-ctl ls mine/) $(raftkv-ctl history only | wc -l)" 'mine/a 3'
    RAFTKV_TOKEN=$ADMIN_TOKEN raftkv-ctl role grant app read --all
    raftkv-ctl delete mine/a
    run -0 --separate-stderr raftkv-ctl revert --all --to "$past" --dry-run
    assert_equal "$(xargs <<<"$output")" 'deny mark create mine/a deny read/a deny secret/a'
    run -6 raftkv-ctl revert --all --to "$past"
    assert_output --regexp '"secret/a" is left alone.*1 put'
    no_plans
}
