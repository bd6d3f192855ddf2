#!/usr/bin/env bats
# One archiver across upgrades, restores, switches and moves, in a secured cluster, and under raftkv-etcd.
# shellcheck disable=SC2154,SC2119,SC2034 # shared with archive.bash; arguments are optional

load helper
load ctl_jobs
load etcd
load auth
load dropin
load mirror
load shard
load archive
load former

knows_no_archive() { ask "$1" /metrics | grep -x 'raftkv_archives 0'; }
await_bases() { await_archive "[.lines[] | select(.windows != [])] | length == $1"; }

@test "a line continues through an upgrade of the format" {
    start_cluster 1 --data-format 6
    use_archive
    start_archiver
    ctl put old 1
    ctl upgrade --yes
    ctl put --ttl 1h new 2
    stop_archiver
    ctl backup expected.db
    same_as_archived expected.db
    assert_equal "$(raftkv-ctl archive log | cut -f 5 | xargs)" 'old new'
    start_archiver --base-interval 200ms
    await_verified
    archive_is '.lines | length == 1'
}

# An archiver that gets no terms cannot see at once that a copy of its cluster writes the same line.
hide_terms() { # NODE
    local port
    free_port port
    disguise "$1" no-terms "$port" "$(port_of "$1")"
    echo "http://127.0.0.1:$port" >"$1.url"
}

# The last release still archives without terms, as 0.4.0 did.
archive_without_terms() { # NODE [OPTION…]
    build_release "$LAST_RELEASE"
    PATH=${old_node%/*}:$PATH archived_endpoints=$(<"$1.url") start_archiver "${@:2}"
}

# Starts an archiver of node1, and sets original, original_log and line. The node "copy" then gets a copy
# of its data directory, and archive.copy is a copy of the archive.
fork_cluster() { # OPTION… of the archiver
    start_cluster 1 --data-format 6
    hide_terms node1
    use_archive
    ctl put key 1
    start_archiver "$@"
    original=$archiver original_log=$archiver_log
    await compgen -G 'archive/*/1/border-*' >/dev/null
    line=$(raftkv-ctl -o json archive status | field '.lines[0].line')
    kill -STOP "$original"
    cp -a archive archive.copy
    prepare_node copy
    cp -a "$(data_dir_of node1)" "$(data_dir_of copy)"
    start_unnoticed_copy
    hide_terms copy
}

put_at() { raftkv-ctl --endpoints "$(url_of "$1")" put "$2" "$1"; }

# Adds the node's log to the line, as an archiver would that has not yet seen the other cluster's entries.
upload_unchecked() { # NODE
    local object
    RAFTKV_ARCHIVE=archive.copy archive_without_terms "$1"
    stop_archiver
    for object in "archive.copy/$line"/log-*; do ln -f "$object" "archive/$line"; done
}

# The copy continues the line, and its retention deletes the log that follows the original's last entry.
outrun_original() {
    put_many copy other 1 8
    archive_without_terms copy --base-interval 100ms --keep 0 --keep-daily 0
    await_archive '.lines[0].windows[0].first_version > 10'
    stop_archiver
}

resume_original() {
    archiver=$original archiver_log=$original_log
    kill -CONT "$original"
}

@test "a line that ends without a term or a time is kept whole beside a new one" {
    local version
    start_cluster 1 --data-format 6
    hide_terms node1
    use_archive
    archive_without_terms node1
    version=$(ctl put old 1)
    stop_node node1
    restart_node node1 # the last entry is now the leader's empty one
    await_version $((version + 1))
    stop_archiver
    find archive -path '*/1/*' -type f | sort >before

    archived_endpoints=$(<node1.url) launch_archiver
    await_event 'archiving failed.*sends no nonce'
    stop_archiver 4
    start_archiver --base-interval 200ms --keep 0 --keep-daily 0
    await_event 'line begun.*/1001 .*nothing shows'
    ctl put new 1
    await_event 'expired objects deleted'
    stop_archiver
    assert_equal "$(find archive -type f | sort | comm -13 - before)" ''
    raftkv-ctl archive verify
    run -0 raftkv-ctl archive get --at "$version" state.db
    assert_output --partial '1 keys'
}

# Restarts a node without its term history, and so with a new empty entry, which has no time.
restart_without_nonces() { # NODE
    stop_node "$1"
    rm "$(data_dir_of "$1")/raft.terms"
    restart_node "$1"
    wait_ready
}

# Leaves a line whose last entry has no time, and a leader that lacks its nonce.
archive_until_nonce_is_lost() {
    start_cluster 1
    use_archive
    start_archiver
    ctl put old 1
    stop_archiver
    restart_without_nonces node1
    start_archiver
    stop_archiver
    restart_without_nonces node1
}

launch_archiver_unable_to_read() { # FILE ERROR
    archiver_log=archiver.failing.log
    TMPDIR=$PWD in_background "$archiver_log" strace -D -f -o /dev/null -P "$PWD/$1" -e trace=read -e "inject=read:error=$2" \
        raftkv-ctl --endpoints "$(endpoints)" archive run --interval 50ms --base-interval 366d
    archiver=$job
}

@test "a leader that lacks the nonce of a line's last entry continues the line after a replay" {
    archive_until_nonce_is_lost
    ctl put between 2
    ctl put new 3
    start_archiver
    await_event 'line replayed'
    stop_archiver
    archive_is '.lines | length == 1'
    assert_equal "$(raftkv-ctl archive log | cut -f 5 | xargs)" 'old between new'
    ctl backup expected.db
    same_as_archived expected.db
}

@test "a line that cannot be replayed, because its base is refused, gives way to a new one" {
    archive_until_nonce_is_lost
    launch_archiver_unable_to_read archive/*/1/part-* EACCES
    await_event 'line not continued.*Permission denied'
    await_bases 2
    await_version "$(ctl put new 2)"
}

@test "an archiver that cannot read the archive's settings at its start replaces them" {
    start_cluster 1
    use_archive
    start_archiver
    stop_archiver
    launch_archiver_unable_to_read archive/settings/* EIO
    await_version "$(ctl put new 1)"
    await_event 'archive settings damaged'
    compgen -G 'archive/settings/settings-*02-*'
}

@test "a replay tells a log that only ends like a line from that line's own" {
    local value
    start_cluster 1
    use_archive
    ctl put key first
    stop_node node1
    cp -a "$(data_dir_of node1)" earlier
    for value in archived other; do
        rm -r "$(data_dir_of node1)"
        cp -a earlier "$(data_dir_of node1)"
        restart_node node1
        wait_ready
        ctl put key "$value"
        restart_without_nonces node1
        [ "$value" = archived ] || restart_without_nonces node1
        start_archiver
        [ "$value" = archived ] || await_event 'line not continued.*does not lead to'
        await_event 'base archived'
        stop_archiver
        stop_node node1
    done
    archive_is '.lines | length == 2'
}

@test "two clusters that have written one line leave it, and report the loss" {
    fork_cluster --interval 10ms
    resume_original
    await_version "$(put_at node1 key)"
    put_at copy key
    upload_unchecked copy
    await_bases 2
    archived_endpoints=$(url_of copy) start_archiver
    await_bases 3
    run -70 raftkv-ctl archive status
    assert_output --partial 'two clusters with one id have written the log'
    stop_archiver 70
    archiver=$original stop_archiver 70
    raftkv-ctl archive accept-loss
    raftkv-ctl archive status
    raftkv-ctl archive verify
    run -2 raftkv-ctl archive get state.db
    assert_output --partial '3 lines match'
    assert_output --partial "line $line has a fork"
}

@test "an archiver that finds a fork as it stops fails, and get refuses the line's end" {
    local version
    fork_cluster --interval 1m
    archive_without_terms copy
    put_at copy key
    put_at copy second
    version=$(put_at copy third)
    stop_archiver
    put_at node1 key
    kill "$original"
    resume_original
    ends_with 4 "$original"
    grep 'two clusters with one id' "$original_log"
    run -1 grep 'are missing' "$original_log"
    run -70 raftkv-ctl archive get --at "$version" state.db
    assert_output --partial 'accept-disproved'
    run -70 raftkv-ctl archive get state.db
    assert_output --partial 'two clusters with one id'
    raftkv-ctl archive get --or-earlier state.db
    run -70 raftkv-ctl archive log
    assert_output --partial 'two clusters with one id'
    raftkv-ctl --endpoints "$(url_of copy)" backup expected.db
    same_as_archived expected.db --accept-disproved --at "$version"
    # Only the original's last object is left of the fork.
    find "archive/$line" -name 'log-*' -not -name 'log-*4-4-*' -printf '%T@ %p\n' | sort -n | head -n -1 | cut -d ' ' -f 2 | xargs rm
    raftkv-ctl archive get --accept-disproved --or-earlier state.db
}

# bats test_tags=full
@test "an archiver leaves a line that has entries which its cluster lacks" {
    fork_cluster --interval 10ms
    outrun_original
    put_at node1 key
    resume_original
    await_bases 2
    stop_archiver
    raftkv-ctl archive status
    run -2 raftkv-ctl archive get state.db
    assert_line --regexp "line $line has 9 keys"
    assert_line --regexp 'has 1 keys'
}

# bats test_tags=full
@test "the check of an idle cluster's line finds that a copy has continued it" {
    fork_cluster --interval 10ms
    resume_original
    put_at copy other
    upload_unchecked copy
    await_bases 2
    archiver=$original stop_archiver
    raftkv-ctl archive status
}

@test "a fork is reported although the retention has deleted the log that differs" {
    fork_cluster --interval 1m
    outrun_original
    put_at node1 key
    kill "$original"
    resume_original
    ends_with 4 "$original"
    grep 'two clusters with one id' "$original_log"
    run -70 raftkv-ctl archive status
    assert_output --partial 'two clusters with one id'
    run -70 raftkv-ctl archive get state.db
    run -0 raftkv-ctl archive get --accept-disproved state.db
    assert_output --partial '9 keys'
    raftkv-ctl archive accept-loss
    archive_is '.lines[0].fork_entry > 0'
}

# bats test_tags=full
@test "the entries that a killed archiver has added to the line of another cluster are a fork" {
    fork_cluster
    kill -KILL "$original"
    outrun_original
    put_at node1 key
    upload_unchecked node1
    archived_endpoints=$(url_of node1) start_archiver
    await_bases 1
    run -70 raftkv-ctl archive status
    assert_output --partial 'two clusters with one id'
    run -2 raftkv-ctl archive get state.db
    assert_output --partial "line $line has a fork"
}

# bats test_tags=full
@test "a second archiver adds nothing to the line of a cluster whose directory was put back" {
    local version
    start_cluster 1
    use_archive
    start_archiver --interval 1m
    original=$archiver original_log=$archiver_log
    kill -STOP "$original"
    ctl put key 1
    cp -a "$(data_dir_of node1)" earlier
    start_archiver
    put_many node1 lost 1 9
    version=$(ctl put lost 1)
    stop_archiver
    put_back node1 earlier
    restart_node node1
    wait_ready
    run -2 ctl revert --all --yes --from-archive "$version"
    assert_output --partial 'which the cluster has not continued'
    start_archiver
    await_bases 2
    stop_archiver
    kill "$original"
    resume_original
    ends_with 0 "$original"
    raftkv-ctl archive status
    run -0 raftkv-ctl archive get --at "$version" state.db
    assert_output --partial '11 keys'
}

@test "a wiped cluster is not taken for the lost one, and its restore is archived" {
    local line time
    start_cluster 1
    use_archive
    start_archiver
    put_many node1 key 1 19
    await_version "$(ctl put last 1)"
    line=$(raftkv-ctl -o json archive status | field '.lines[0].line')
    kill_node node1
    time=$(moment)
    rm -r "$(data_dir_of node1)"
    restart_node node1
    await_bases 2
    run -2 raftkv-ctl archive get state.db
    assert_line --regexp "line $line has 20 keys"
    assert_line --regexp 'has 0 keys'
    run -9 raftkv-ctl archive get --at "$time" state.db
    assert_output --partial 'lies in a gap'
    time=$(moment)
    await_archive "any(.lines[].windows[]; .until_ms > $(date +%s%3N))"
    run -2 raftkv-ctl archive get --at "$time" state.db
    assert_output --partial "line $line had already reached"

    raftkv-ctl archive get --line "${line:0:6}/1" state.db
    stop_node node1
    rm -r "$(data_dir_of node1)"
    raftkv-node restore --data-dir "$(data_dir_of node1)" state.db
    restart_node node1
    await_bases 3
    ctl put restored 1
    time=$(moment)
    stop_archiver
    cp state.db former.db
    run -2 raftkv-ctl archive get --at "$time" state.db
    assert_output --partial 'state.db has 20 keys of another cluster'
    cmp state.db former.db
    run -0 raftkv-ctl archive get --at "$time" restored.db
    assert_output --partial '21 keys'
}

@test "the archiver follows a switch to the standby" {
    local before after
    start_mirror
    use_archive
    archived_endpoints=$(site_urls b a)
    start_archiver
    at a put first 1
    before=$(moment)
    at ab mirror switch --yes
    await_bases 2
    await_event 'archiving ended'
    await knows_no_archive a1
    ls archive/*/1/end-*
    at b put second 2
    after=$(moment)
    stop_archiver
    run -0 raftkv-ctl archive get --at "$before" state.db
    assert_output --partial '1 keys'
    at b backup expected.db
    same_as_archived expected.db --at "$after"
}

@test "withdraw goes to each site of a mirror, and fails while either site is silent" {
    local id=0123456789abcdef name
    start_mirror
    for name in a1 b1; do
        curl -sSf -o /dev/null "$(url_of "$name")/log?archive=$id"
    done
    run -1 knows_no_archive a1
    at ba archive withdraw "$id"
    await knows_no_archive a1
    await knows_no_archive b1
    run -1 at ab archive withdraw 0123456789abcde0
    for name in a1 b1; do
        curl -sSf -o /dev/null "$(url_of "$name")/log?archive=$id"
    done
    stop_node b1
    run -4 at ab --timeout 500ms archive withdraw "$id"
    assert_output --partial 'nothing was withdrawn'
    run -1 knows_no_archive a1
    restart_node b1
    wait_ready b1
    curl -sSf -o /dev/null "$(url_of b1)/log?archive=$id"
    stop_node a1
    run -4 at ba --timeout 500ms archive withdraw "$id"
    run -1 knows_no_archive b1
    run -0 at b archive withdraw "$id"
    assert_output --partial "repeat this at $(url_of a1)"
    await knows_no_archive b1
}

@test "an outage of the archived cluster does not lead to one with lower versions" {
    two_clusters
    use_archive
    stop_node b1
    start_archiver --timeout 1s
    revive b
    stop_node a1
    await_event 'cluster not found.*restart the archiver'
    kill "$archiver"
    ends_with 4 "$archiver"
    grep 'the archive may lack the last writes' "$archiver_log"
    archive_is '.lines | length == 1'
    run -6 env -u RAFTKV_ARCHIVE_KEY raftkv-ctl --endpoints "$(site_urls b)" archive run
    assert_output --partial 'the archive is encrypted'
}

@test "a new shard is found while the one at the endpoints is down, and stays when that is wiped" {
    two_clusters
    start_site c 1
    wait_ready c1
    use_archive
    archived_endpoints=$(site_urls a)
    move b --start m
    start_archiver --timeout 1s
    await_bases 2
    await shard_is a '.move.state == "idle"'
    stop_node a1
    at b shard move --start x --to "$(site_urls c)" --wait "${E2E_WAIT_SECONDS}s"
    await_bases 3
    rm -r "$(data_dir_of a1)"
    restart_node a1
    await_bases 4
    await_archive "[.lines[].windows[] | select(.until_ms > $(date +%s%3N))] | length == 3"
    run -1 grep 'archiving ended' "$archiver_log"
}

@test "a new shard gets a base at once, and --max-age, withdraw and verify cover every shard" {
    local added
    two_clusters
    use_archive
    archived_endpoints=$(site_urls a)
    start_archiver --interval 5m
    move b --start m
    await_bases 2
    added=$(grep -o 'line begun line=[0-9a-f]*' "$archiver_log" | tail -1 | cut -d= -f2)
    stop_archiver
    start_archiver --timeout 1s
    await eval "[ \$(grep -c 'line continued' $archiver_log) = 2 ]"
    stop_node b1
    await eval "at a put a 1 && ! raftkv-ctl archive status --max-age 1s"
    run -8 raftkv-ctl archive status --max-age 1s
    restart_node b1
    await raftkv-ctl archive status --max-age 1s
    stop_archiver
    at a archive withdraw
    await knows_no_archive a1
    await knows_no_archive b1
    raftkv-ctl archive verify
    rm -r "archive/$added"
    run -70 raftkv-ctl archive verify
    assert_output --partial 'has no base of shard'
}

@test "the shards of a store are archived, and a range without an owner is cut before its move" {
    local version moved torn
    two_clusters
    use_archive
    archived_endpoints=$(site_urls a)
    start_archiver
    move b --start x
    await_bases 2
    version=$(at a put yam 3)
    moved=$(moment)
    at a delete yam
    await_archive "all(.lines[]; .windows[0].until_ms > $(date +%s%3N))"
    run -2 raftkv-ctl archive get --at "$moved" state.db
    raftkv-ctl archive get --at "$moved" moved/
    assert_equal "$(jq -c '[.shards[].keys] | sort' moved/manifest.json)" '[1,2]'
    run -2 at a revert --all --from-archive "$version"
    at a revert --all --from-archive "$moved"
    assert_equal "$(at a get yam)" 3
    at a diff --all --from-backup moved/

    crash_target
    torn=$(moment)
    revive b
    await at b put pear 2
    stop_archiver
    run -0 raftkv-ctl archive get --at "$torn" torn/
    assert_output --partial 'is cut earlier'
    at a diff --all --from-backup torn/
    raftkv-ctl archive get latest/
    at a diff --all --from-backup latest/
}

# bats test_tags=full
@test "revert compares the archive with the log of a shard that is not at the endpoints" {
    local version time
    two_clusters
    use_archive
    archived_endpoints=$(site_urls a)
    move b --start m
    start_archiver
    await_bases 2
    await shard_is a '.move.state == "idle"'
    cp -a "$(data_dir_of b1)" earlier
    put_many b1 pear 1 40
    version=$(at a put pear lost)
    time=$(moment)
    stop_archiver
    at a revert pear --from-archive "$version"
    put_back b1 earlier
    revive b
    prepare_node down
    run -2 raftkv-ctl --endpoints "$(site_urls a),$(url_of down)" revert pear --yes --from-archive "$version"
    assert_output --partial 'which the cluster has not continued'
    run -2 at a revert --all --from-archive "$time"
    assert_output --partial 'emptied or forced'
    at a revert apple --from-archive "$time"
    move a --start m
    stop_node b1
    run -2 at a --timeout 1s revert pear --from-archive "$version"
    assert_output --regexp 'cannot tell whether.*--yes'
}

@test "the archive of a store goes on when its last shard becomes an ordinary cluster" {
    local sharded ordinary line
    two_clusters
    use_archive
    archived_endpoints=$(site_urls a)
    start_archiver
    line=$(raftkv-ctl -o json archive status | field '.lines[0].line')
    move b --start m
    await_bases 2
    sharded=$(moment)
    move a --start m
    at b shard retire --wait "${E2E_WAIT_SECONDS}s"
    await at a shard disable
    at a put yam 3
    ordinary=$(moment)
    await_archive "any(.lines[] | select(.line == \"$line\").windows[]; .until_ms > $(date +%s%3N))"
    raftkv-ctl archive get --at "$sharded" sharded/
    raftkv-ctl archive get --at "$ordinary" state.db
    at a diff --all --from-backup state.db
    run -2 raftkv-ctl archive get latest/
    assert_output --partial 'the store was not sharded at that moment'
    raftkv-ctl archive get latest.db
    at a diff --all --from-backup latest.db
    raftkv-ctl archive verify
}

@test "an archiver at a retired shard finds the shards of a later split" {
    two_clusters
    start_site c 1
    wait_ready c1
    use_archive
    archived_endpoints=$(site_urls a)
    start_archiver
    move b --start ''
    await_bases 2
    at a shard retire --wait "${E2E_WAIT_SECONDS}s"
    at b shard disable
    at b shard move --start m --to "$(site_urls c)" --wait "${E2E_WAIT_SECONDS}s"
    await_bases 3
    await eval 'rm -rf latest; raftkv-ctl archive get latest/ && [ -e latest/shard2.db ]'
    at b diff --all --from-backup latest/
}

@test "in a secured cluster the archiver needs the role admin, and log names the user" {
    local token
    start_secure_cluster 1
    enable_auth
    token=$(make_user ann readwrite:cfg/ monitor)
    use_archive
    run -6 secure_ctl "$token" archive run
    archived_endpoints=$(secure_endpoints)
    RAFTKV_TOKEN=$ADMIN_TOKEN start_archiver --tls-ca "$CERTS/ca.crt"
    secure_ctl "$token" put cfg/a 1
    stop_archiver
    assert_equal "$(RAFTKV_TLS_CA=lost.crt raftkv-ctl archive log | cut -f 3-)" $'ann\tput\tcfg/a'
}

@test "under raftkv-etcd versions are revisions, and a fork by --force-new-cluster begins a line" {
    local revision key
    start_members 1
    stop_node m1
    cp -a "$(data_dir_of m1)" lagging
    restart_node m1
    use_archive
    start_archiver
    etcd_ctl lease grant 3600
    revision=$(etcd_ctl put a 1 -w json | field .header.revision)
    etcd_ctl del a
    stop_archiver

    put_back m1 lagging
    restart_node m1 --force-new-cluster
    wait_healthy m1
    for key in b c d e f g; do etcd_ctl put $key 1; done
    run -2 ctl revert --all --yes --from-archive "$revision"
    assert_output --partial 'which the cluster has not continued'
    start_archiver --base-interval 200ms --keep 0 --keep-daily 0
    await_event "line begun.*/1001 .*another log"
    await_event 'expired objects deleted'
    stop_archiver
    run -2 raftkv-ctl archive get state.db
    run -2 ctl revert --all --yes --from-archive "$revision"
    assert_output --partial 'which the cluster has not continued'
    run -0 raftkv-ctl archive get --at "$revision" state.db
    assert_output --partial "1 keys at version $revision,"
    run -0 raftkv-ctl archive status
    assert_line --regexp '^  gap +from '
}

@test "under raftkv-etcd a script's revert needs --yes if the log cannot be compared with the archive" {
    local revision
    start_members 1
    use_archive
    start_archiver
    revision=$(etcd_ctl put a 1 -w json | field .header.revision)
    etcd_ctl put a 2
    stop_archiver
    etcd_ctl user add root:secret
    etcd_ctl user grant-role root root
    etcd_ctl role add writer
    etcd_ctl role grant-permission writer readwrite a
    etcd_ctl user add ann:secret
    etcd_ctl user grant-role ann writer
    etcd_ctl auth enable
    echo secret >password
    RAFTKV_USER=ann RAFTKV_PASSWORD_FILE=password run -2 ctl revert a --from-archive "$revision"
    assert_output --regexp 'cannot tell whether the cluster has been emptied.*--yes'
    RAFTKV_USER=root RAFTKV_PASSWORD_FILE=password run -0 ctl revert a --from-archive "$revision"
    refute_output --partial 'cannot tell'
    assert_equal "$(etcd_ctl --user ann:secret get a --print-value-only)" 1
}
