#!/usr/bin/env bats
# Versions after any sequence of recoveries: they ascend, they stay short, and those of lost writes are refused.
# shellcheck disable=SC2016,SC2030,SC2031,SC2154

load helper
load ctl_jobs
load mirror
load shard

SHORT=100000000000000 AHEAD=90000000000000

new_site() { # SITE [FLAG…]
    start_site "$1" 1 "${@:2}"
    wait_ready "${1}1"
}

restore_site() { # SITE FILE [OPTION…]
    prepare_node "${1}1"
    "$RAFTKV_BIN/raftkv-node" restore --data-dir "$(data_dir_of "${1}1")" "${@:2}" && new_site "$1"
}

recover_site() { # SITE FORMER_SITE [OPTION…]
    prepare_node "${1}1"
    "$RAFTKV_BIN/raftkv-check" recover --write "$(data_dir_of "${1}1")" "$(data_dir_of "${2}1")" "${@:3}" && new_site "$1"
}

follow() { # SITE SOURCE [FLAG…]
    new_site "$1" "${@:3}"
    at "$2" mirror start --to "$(site_urls "$1")" --wait "${E2E_WAIT_SECONDS}s"
}

advance() { curl -sf "$(url_of "${1}1")/advance" --json "{\"version\":$2}"; }

# Takes and releases a lock, and sets $token, which must be short and above all earlier ones.
ascends() { # SITE [KEY]
    local before=${token:-0}
    token=$(curl -sf -X PUT -d holder -H 'If-None-Match: *' "$(url_of "${1}1")/kv/${2:-lock}?ttl=1h" | field .version)
    at "$1" delete "${2:-lock}"
    ((token > before && token < SHORT)) || fail_with "the token $token follows $before"
}

# A get, a scan and a transaction must all end like this. The first read fills the cache.
reads_end() { # CODE SITE KEY VERSION…
    local version query url
    url=$(url_of "${2}1")
    curl -s "$url/kv/$3"
    for version in "${@:4}"; do
        query="consistency=stale&min_index=$version"
        assert_equal "$({
            curl -s "$url/kv/$3?$query" "$url/kv?prefix=$3&$query"
            curl -s "$url/txn?$query" --json "{\"then\":[{\"op\":\"get\",\"key\":\"$3\"}]}"
        } | jq -rs 'map(.error.code // "ok") | join(" ")')" "$1 $1 $1"
    done
}
accepts() { reads_end ok "$@"; }
refuses() { reads_end wrong_cluster "$@"; }

is_sound() { # SITE
    stop_node "${1}1"
    "$RAFTKV_BIN/raftkv-check" data "$(data_dir_of "${1}1")"
}

log_ends_at() { [ "$(ask a1 /node | field .index.last)" -ge "$1" ]; }

# Sends a request to a1, and waits until its entry is the one after $last. Its headers go to FILE.
propose() { # FILE PATH CURL_ARGUMENT…
    in_background "$1" curl -si "$(url_of a1)$2?timeout=60s" "${@:3}"
    last=$((last + 1))
    await log_ends_at "$last"
}

index_in() { # FILE STATUS
    await grep -qi '^RaftKV-Index' "$1" && grep -q "^HTTP/1.1 $2" "$1" && tr -d '\r' <"$1" | sed -n 's/^RaftKV-Index: //Ip'
}

# The follower gets all entries at once when it returns, so the leader applies them in one batch.
@test "a write has the version of its own entry as index, although the next entry raises the versions" {
    local last grant=(--json '{"ttl":"1h"}' -H 'RaftKV-Client: c' -H 'RaftKV-Seq: 1')
    new_site a --election-timeout 1m # it leads on without a majority
    start_standby follower
    at a member add follower "$(url_of follower)"
    kill_node follower
    last=$(ask a1 /node | field .index.last)
    propose granted /leases "${grant[@]}"
    propose replayed /leases "${grant[@]}"
    propose refused /kv/k -X PUT -d v -H 'If-Match: "1"'
    propose advanced /advance --json '{"version":1000000}'
    restart_node follower
    assert [ "$(index_in advanced 200)" -ge 1000000 ]
    assert [ "$(index_in granted 201)" -lt 1000 ]
    assert [ "$(index_in replayed 201)" -lt 1000 ]
    assert [ "$(index_in refused 412)" -lt 1000 ]
}

@test "tokens ascend when one backup is restored twice, and then an older one" {
    local step
    new_site a
    ascends a
    at a backup a.db
    for step in b:a c:b d:b e:a; do
        restore_site "${step%:*}" "${step#*:}.db"
        at "${step%:*}" backup "${step%:*}.db"
        ascends "${step%:*}"
    done
}

@test "restores, promotions, recoveries and a switch in a row forget no lost write" {
    local step kept_all=() lost_all=()
    new_site a
    kept_all+=("$(at a put key 1)")
    at a backup a.db
    ascends a
    lost_all+=("$token")
    restore_site b a.db
    kept_all+=("$(at b put key 2)")
    for step in c:b d:c; do
        follow "${step%:*}" "${step#*:}"
        at "${step#*:}" mirror stop
        ascends "${step#*:}"
        lost_all+=("$token")
        at "${step%:*}" mirror promote --yes
        await_mirror "${step%:*}" '.role == "none"'
        kept_all+=("$(at "${step%:*}" put key 3)")
    done
    at d backup d.db
    ascends d
    lost_all+=("$token")
    restore_site e d.db
    for step in f:e g:f; do
        ascends "${step#*:}"
        kept_all+=("$token")
        kill_node "${step#*:}1"
        recover_site "${step%:*}" "${step#*:}"
    done
    follow h g
    refuses h key "${lost_all[@]}"
    at gh mirror switch
    ascends h
    refuses h key "${lost_all[@]}"
    accepts h key "${kept_all[@]}" "$token"
    is_sound g
    is_sound h
}

old_site() { # SITE FORMAT
    build_release "$LAST_RELEASE"
    NODE_PROGRAM=$old_node new_site "$1" --data-format "$2"
}

lost_after_switch() { # FORMAT_OF_BACKUP
    local kept lost port
    old_site a "$1"
    kept=$(at a put key old)
    at a backup a.db
    lost=$(at a put key new)
    restore_site b a.db
    ask b1 "/kv/key?min_index=$kept"
    curl -s "$(url_of b1)/kv/key?min_index=$lost" | grep wrong_cluster
    free_port port
    follow c b --etcd-port "$port"
    at bc mirror switch
    refuses c key "$lost"
    accepts c key "$kept"
    in_background watched curl -sN "http://127.0.0.1:$port/v3/watch" \
        --json "{\"create_request\":{\"key\":\"a2V5\",\"start_revision\":$((lost + 1))}}"
    await grep -q '"canceled":true' watched
    at bc mirror switch
    refuses b key "$lost"
}

@test "a standby refuses reads and watches from a lost write" { lost_after_switch 6; }
@test "a standby refuses reads and watches from a lost write: a backup in format 2" { lost_after_switch 2; }

@test "a restored cluster accepts its own writes after moves, and the lost ones follow the keys" {
    local own lost
    new_site z
    at z put pear 1
    at z backup z.db
    lost=$(at z put pear 2)
    restore_site a z.db
    own=$(at a put apple 1)
    new_site b
    move b --start m
    put_many b1 z 1 100
    move a --start x
    accepts a apple "$own"
    accepts b pear "$own"
    refuses a apple "$lost"
    refuses b pear "$lost"
    refuses a pear "$lost"
    refuses a z000001 "$lost"
}

@test "an adoption and a take-over lose versions of their own keys only" {
    local kept lost own
    two_clusters
    move b --start m
    kept=$(at b put pear 3)
    at b backup --shard b.db
    lost=$(at b put pear 4)
    put_many a1 fig 1 50
    own=$(at a put apple 2)
    ((own > lost))
    ascends b plum
    kill_node b1
    restore c b.db
    at ac shard adopt
    ascends c plum
    refuses c pear "$lost"
    move c --start '' --end b
    accepts c apple "$own"
    move a --start p --end q
    refuses a pear "$lost"
    accepts a pear "$kept"
    accepts a fig000001 "$own"

    ascends c zebra
    lost=$token
    is_sound c
    at a shard adopt --start q --force
    ascends a zebra
    refuses a zebra "$lost"
    accepts a fig000001 "$lost"
}

@test "versions ahead of the clock are reported, and a restore or recovery then needs a bound" {
    new_site a
    ask a1 /health | jq -e 'has("warnings") | not'
    ask a1 /metrics | grep -x 'raftkv_versions_ahead_seconds 0'
    advance a $AHEAD
    ask a1 /health | jq -e '.status == "ok" and (.warnings[0] | contains("--above-version"))'
    ask a1 /metrics | grep '^raftkv_versions_ahead_seconds [1-9]'
    run -0 at a health
    assert_output --partial 'warning: the versions are ahead'
    run at a doctor
    assert_output --partial 'the versions are ahead'
    at a backup a.db
    kill_node a1
    run -2 "$RAFTKV_BIN/raftkv-node" restore --data-dir never a.db
    assert_output --partial --above-version
    run -2 "$RAFTKV_BIN/raftkv-node" restore --data-dir never --above-version 5 a.db
    assert_output --partial '5 is below version'
    run ! "$RAFTKV_BIN/raftkv-check" recover --write never "$(data_dir_of a1)"
    assert_output --partial --above-version
    [ ! -e never ]
    run -2 restore_site b - <a.db
    token=$((AHEAD + 1000))
    restore_site b a.db --above-version $token
    ascends b
    token=$((AHEAD + 2000))
    recover_site c a --above-version $token
    ascends c
}

@test "a promotion that needs a bound takes it through a follower" {
    local follower
    new_site a
    advance a $AHEAD
    start_site b 2
    wait_ready b1 b2
    at a mirror start --to "$(site_urls b)"
    at a mirror stop
    run -4 at b mirror promote --yes
    assert_output --partial --above-version
    run -2 at b mirror switch --above-version 1
    follower=$(site_nodes b | grep -vx "$(wait_leader b1 b2)")
    post "$follower" /mirror/promote '{"above_version":9000000000000000}'
    assert_equal "$http_status" 400
    token=$((AHEAD + 1000))
    raftkv-ctl --endpoints "$(url_of "$follower")" mirror promote --yes --above-version $token
    ascends b
}

@test "a store with versions of 16 digits is restored without a bound" {
    local last next step
    old_site a 3
    advance a $((EPOCHSECONDS * 1000000 + 2000000000000))
    at a backup a.db
    last=$(at a put key 1)
    for step in b:a c:b d:a; do
        restore_site "${step%:*}" "${step#*:}.db"
        at "${step%:*}" backup "${step%:*}.db"
        next=$(at "${step%:*}" put key 1)
        ((next > last))
        last=$next
    done
    ask d1 /health | jq -e 'has("warnings") | not'
}

# bats test_tags=full
@test "a backup from before a jump to versions of 16 digits gets a warning, whose bound keeps the versions ascending" {
    local last
    old_site a 3
    at a backup a.db
    advance a $((EPOCHSECONDS * 1000000)) # as a restore by 0.2.0 did
    upgrade_node a1
    last=$(at a put key 1)
    run at a doctor
    assert_output --partial "--above-version $SHORT"
    run -0 raftkv-node restore --data-dir unused a.db
    assert_output --partial "--above-version $SHORT"
    restore_site c a.db --above-version $SHORT
    (($(at c put key 1) > last))
}
