# A cluster of raftkv-etcd: its members, its quota and history, and how it takes over from etcd.
# shellcheck disable=SC2030,SC2031,SC2154,SC2317
load helper
load etcd
load dropin

at() { etcd_ctl_at "$@"; }
value() { at "$1" get --print-value-only "${@:2}"; }
revision_of_put() { at "$1" put -w json "${@:2}" | field .header.revision; }
id_of() { at "$1" member list | grep -F "$(peer_url_of "$2")" | cut -d, -f1; }
lists() { at "$1" member list | grep -qE "$2"; }
votes() { member_get "$1" /status | jq -e --arg name "$1" '.members[] | select(.name == $name).role == "voter"'; }
eventually() { wait_until "$E2E_WAIT_SECONDS" "$@"; }

# A change is refused while the leader still writes a name.
add() { eventually at m1 member add "$1" --peer-urls="$(peer_url_of "$1")" "${@:2}"; }
join() { start_member "$1" --initial-cluster="$(initial_cluster "$@")" --initial-cluster-state=existing; }

gives_up() { # NAME TEXT
    local status=0
    wait_exit "$1" || status=$?
    ((status != 0 && status != 99)) && grep -q "$2" "$(log_of "$1")" && return
    fail_with "status $status: $(tail -n 5 "$(log_of "$1")")"
}

# ---- members

@test "a voter that never starts costs no majority, and its URL can be corrected" {
    start_members 1
    at m1 put early yes
    eventually at m1 member add m2 --peer-urls=http://127.0.0.1:1
    lists m1 ', unstarted, , http://127.0.0.1:1, , false$'
    at m1 put later yes
    eventually at m1 member update "$(at m1 member list | awk -F, '/unstarted/ { print $1 }')" --peer-urls="$(peer_url_of m2)"
    join m2 m1
    wait_healthy m2
    assert_equal "$(value m2 early)" yes
    eventually lists m2 ", started, m2, $(peer_url_of m2), $(client_url_of m2), false$"
    run -2 --separate-stderr "$RAFTKV_BIN/raftkv-ctl" --endpoints "$(url_of m1)" member add m3 "$(peer_url_of m3)"
    [[ $stderr == *'etcdctl member'* ]]
}

@test "a member joins although its --initial-cluster lacks the leader" {
    start_members 2
    eventually at m1 --endpoints="$(client_url_of m2)" move-leader "$(id_of m1 m2)"
    add m3
    join m3 m1
    wait_healthy m3
}

# bats test_tags=quick
@test "a learner is promoted only when it runs, and exits when it is removed" {
    local id
    start_members 1
    add m2 --learner
    id=$(id_of m1 m2)
    run -1 at m1 member promote "$id"
    assert_output --partial 'in sync with leader'
    run -1 at m1 member add twin --peer-urls="$(peer_url_of m2)"
    assert_output --partial 'Peer URLs already exists'
    join m2 m1
    eventually lists m1 "^$id, started, m2, .*, true$"
    eventually at m1 member promote "$id"
    lists m1 "^$id, .*, false$"
    eventually at m2 get any # a member that is removed before it has served exits with an error
    eventually at m1 member remove "$id"
    wait_exit m2
    at m1 put alone yes
}

@test "a wiped member does not return, with or without a leader, and one member can force a new cluster" {
    start_members 3
    at m1 put kept yes
    all_claimed() { [ "$(at m1 member list | grep -c ', started,')" = 3 ]; }
    eventually all_claimed
    assert_equal "$(value m1 kept)" yes
    kill_node m2
    rm -r "$(data_dir_of m2)"
    restart_node m2
    gives_up m2 'has already run with another data directory'
    kill_node m3
    restart_node m2
    gives_up m2 'has already run with another data directory'
    kill_node m1
    restart_node m1 --force-new-cluster
    wait_healthy m1
    assert_equal "$(value m1 kept)" yes
    assert_equal "$(at m1 member list | wc -l)" 1
}

@test "a member without a majority saves a snapshot, and once it is forced, the former members exit" {
    start_members 3
    at m1 put kept yes
    assert_equal "$(value m1 kept)" yes
    kill_node m1
    eventually at m2 put missed yes
    eventually at m2 member add m4 --learner --peer-urls="$(peer_url_of m4)"
    kill_node m3
    at m2 snapshot save "$BATS_TEST_TMPDIR/alone.db"
    grep -qa missed "$BATS_TEST_TMPDIR/alone.db"
    restart_node m3
    wait_healthy m2 m3
    restart_node m1 --force-new-cluster
    wait_healthy m1
    at m1 put forced yes
    gives_up m2 'm1 has left this cluster'
    gives_up m3 'm1 has left this cluster'
    assert_equal "$(value m1 kept) $(value m1 forced) $(value m1 missed)" 'yes yes '
    kill_node m1
    restart_node m2
    restart_node m3
    wait_healthy m2 m3
    assert_equal "$(value m2 missed)" yes
}

@test "members that were added after a copy was made cannot take over the member that is forced from it" {
    start_members 1
    kill_node m1
    cp -a "$(data_dir_of m1)" "$BATS_TEST_TMPDIR/copy"
    restart_node m1
    wait_healthy m1
    add m2
    join m2 m1
    wait_healthy m2
    eventually votes m2
    kill_node m1
    rm -r "$(data_dir_of m1)"
    mv "$BATS_TEST_TMPDIR/copy" "$(data_dir_of m1)"
    restart_node m1 --force-new-cluster
    gives_up m2 'm1 has left this cluster'
    wait_healthy m1
}

@test "a forced member whose clock was behind is not taken over by a former leader with a later term" {
    start_members 1
    at m1 put kept yes
    kill_node m1
    restart_node m1 --force-new-cluster
    wait_healthy m1
    refuses_heartbeat() { # JQ_CONDITION
        member_get m1 /status | jq -c '{v: 1, cluster, from: "00000000000000aa", to: .members[0].id, type: "heartbeat",
            term: (.term + 86400e6), commit: 0, round: 1, sent_us: 1, digest_index: 0, digest: ("0" * 32)}' |
            curl -s --json @- "$(peer_url_of m1)/raft/message" | jq -e ".error | (.message | test(\"force-new\")) and $1"
    }
    refuses_heartbeat '.configuration_index > 0'
    kill_node m1
    start_member m1
    wait_healthy m1
    refuses_heartbeat '.configuration_index == null'
    at m1 put still yes
}

@test "forcing does not hide that the log is older than the state" {
    local files
    start_members 1
    files=$(data_dir_of m1)/raftkv
    stop_node m1
    mkdir "$BATS_TEST_TMPDIR/old"
    cp -a "$files"/raft.* "$BATS_TEST_TMPDIR/old"
    restart_node m1
    wait_healthy m1
    stop_node m1
    rm -r "$files"/raft.*
    cp -a "$BATS_TEST_TMPDIR"/old/* "$files"
    restart_node m1 --force-new-cluster
    gives_up m1 'the log is an older copy'
    run -1 grep 'cluster forced' "$(log_of m1)"
}

@test "the leader of two members is removed through the other" {
    start_members 2
    local leader=m1 other=m2
    [ "$(member_metric m1 etcd_server_is_leader)" = 1 ] || leader=m2 other=m1
    all_claimed() { [ "$(at m1 member list | grep -c ', started,')" = 2 ]; }
    eventually all_claimed
    eventually at $other member remove "$(id_of $other $leader)"
    wait_exit $leader
    restart_node $leader --force-new-cluster
    gives_up $leader 'cannot be forced'
    eventually at $other put alone yes
}

@test "a backup that raftkv-node has restored is served" {
    start_members 1
    at m1 put kept yes
    "$RAFTKV_BIN/raftkv-ctl" --endpoints "$(url_of m1)" backup "$BATS_TEST_TMPDIR/backup"
    prepare_member m2
    mkdir "$(data_dir_of m2)"
    "$RAFTKV_BIN/raftkv-node" restore --data-dir "$(data_dir_of m2)/raftkv" "$BATS_TEST_TMPDIR/backup"
    start_member m2
    wait_healthy m2
    assert_equal "$(value m2 kept)" yes
    eventually lists m2 ', started, m2, '
}

# ---- the quota and the history

@test "the alarm of the quota survives its leader, allows deletes, and ends by itself" {
    local lead other
    start_members 3 --quota-backend-bytes=4000000
    large_put_fails() { ! head -c 500000 /dev/zero | tr '\0' x | at m1 put "large/$((count += 1))"; }
    eventually large_put_fails
    lead=$(leader) other=$(followers | head -n 1)
    kill_node "$lead"
    refuses() { at "$other" put small 1 2>&1 | grep -q 'database space exceeded'; }
    eventually refuses
    at "$other" alarm list | grep NOSPACE
    at "$other" compact "$(at "$other" del --prefix large/ -w json | field .header.revision)"
    eventually at "$other" put small 1
    assert_equal "$(at "$other" alarm list)" ''
    at "$other" put small 2
}

@test "the history ends at a compaction, also for the native API, and not before" {
    local first second
    start_members 1
    first=$(revision_of_put m1 a 1) second=$(revision_of_put m1 a 2)
    at m1 put a 3
    assert_equal "$(value m1 a --rev="$first")" 1
    at m1 compact $((second + 1))
    trimmed() { [ "$(curl -s -o /dev/null -w '%{http_code}' "$(url_of m1)/kv/a?at=$first")" = 410 ]; }
    eventually trimmed
    assert_equal "$(value m1 a --rev=$((second + 1)))" 3
}

@test "--auto-compaction-retention compacts what is older, and then rests" {
    local first revision
    start_members 1 --auto-compaction-retention=1s
    first=$(revision_of_put m1 a 1) revision=$(revision_of_put m1 a 2)
    compacted() { value m1 a --rev="$first" 2>&1 | grep -q 'has been compacted'; }
    eventually compacted
    assert_equal "$(value m1 a)" 2
    [ "$(at m1 get a -w json | field .header.revision)" -le $((revision + 4)) ]
}

# ---- taking over from etcd

run_as() { # NAME PROGRAM [FLAG…]
    stop_or_kill "$1"
    sed -zi "1s|.*|$2|" "$(node_dir "$1")/command"
    restart_node "$1" "${@:3}"
}
stop_or_kill() { ! node_runs "$1" || kill_node "$1"; }

start_etcd() { # COUNT
    etcd=$(command -v etcd) || skip 'needs etcd'
    MEMBER_PROGRAM=$etcd start_members "$1"
}

teardown() {
    local name
    for name in $(running_nodes); do
        [ "$(head -zn 1 "$(node_dir "$name")/command" | tr -d '\0')" = "$MEMBER_PROGRAM" ] || kill_node "$name"
    done
    end_test
}

@test "etcd goes on beside the first member that is replaced, and the others bring what it has written since" {
    start_etcd 3
    at m1 put before yes
    run_as m1 "$MEMBER_PROGRAM"
    eventually grep -q 'etcd can still be started' "$(log_of m1)"
    # etcd would exit if its peer answered 403.
    assert_equal "$(curl -s -o /dev/null -w '%{http_code}' -H 'X-Etcd-Cluster-ID: 1' -d x "$(peer_url_of m1)/raft")" 404
    eventually at m2 put meanwhile yes
    [ ! -e "$(data_dir_of m1)/proxy" ]
    run_as m2 "$MEMBER_PROGRAM"
    wait_healthy m1 m2
    run_as m3 "$MEMBER_PROGRAM"
    wait_healthy m3
    assert_equal "$(value m1 meanwhile) $(value m3 before)" 'yes yes'
}

@test "a conversion that is stuck is not ready, with or without a leader, and goes on when it can" {
    local name port
    start_etcd 3
    at m1 put before yes
    for name in m1 m2 m3; do
        kill_node $name
    done
    fails() { http GET "$1" "$2" && [[ $http_status == 503 && $http_body == *"$3"* ]]; } # NAME PATH REASON
    is_unready() { fails "$1" /readyz "$2" && fails "$1" /health "${3:-$2}"; }
    free_port port
    has_formed() { grep -q 'cluster formed' "$(log_of "$1")"; }
    run_as m1 "$MEMBER_PROGRAM" --election-timeout=50000 --listen-peer-urls="http://127.0.0.1:$port"
    eventually is_unready m1 'waiting for 2 of the 3 voters' 'RAFT NO LEADER'
    hides_reports() { # NAME; etcd's data may have users
        local path
        for path in /debug/{raft,log,trace,cluster,cluster/trace,doctor} /status /members /node /leader; do
            fails "$1" "$path" 'does not know its users' || fail_with "$path: $http_status $http_body" || return
        done
        member_get "$1" /metrics >/dev/null && member_get "$1" /livez
    }
    hides_reports m1

    # m2 loses etcd's files before the first election, so the leader never has the logs of a majority. It
    # reaches m1 only after a restart, which keeps that from voting for one election timeout.
    run_as m2 "$MEMBER_PROGRAM" --election-timeout=50000
    eventually has_formed m1
    run_as m1 "$MEMBER_PROGRAM" --election-timeout=50000 --listen-peer-urls="$(peer_url_of m1)"
    eventually has_formed m2
    kill_node m1
    kill_node m2
    rm -r "$(data_dir_of m2)"/member/*
    rm "$(data_dir_of m1)"/raftkv/raft.timeout "$(data_dir_of m2)"/raftkv/raft.timeout # there has been no leader, and so no lease
    restart_node m1 --election-timeout=500
    restart_node m2 --election-timeout=500
    leader_waits() { is_unready m1 "$1" || is_unready m2 "$1"; }
    eventually leader_waits "waiting for the data of 2 of etcd's 3 voters"
    eventually is_unready m1 waiting
    eventually is_unready m2 waiting
    hides_reports m2

    run_as m3 "$MEMBER_PROGRAM"
    wait_healthy m1 m2 m3
    assert_equal "$(value m2 before)" yes
}

@test "etcd is shut out, and newer files of etcd are not overlooked" {
    local data
    start_etcd 1
    data=$(data_dir_of m1)
    at m1 put old yes
    run_as m1 "$MEMBER_PROGRAM"
    wait_healthy m1
    at m1 put new yes
    eventually test -e "$data/proxy/raftkv-seal"
    run_as m1 "$etcd"
    gives_up m1 'oth member and proxy'
    mv "$data/proxy" "$data.proxy"
    rm -r "$data/member"
    restart_node m1
    wait_healthy m1
    at m1 put astray yes
    kill_node m1
    mv "$data.proxy" "$data/proxy"
    run_as m1 "$MEMBER_PROGRAM"
    gives_up m1 'has data of both etcd and RaftKV'
    rm -r "$data/member" "$data/proxy"
    restart_node m1
    wait_healthy m1
    assert_equal "$(value m1 old) $(value m1 new)" 'yes yes'
    [ -d "$data/member" ]
}

@test "data that is out of reach is not taken for none, before and after a conversion" {
    local data
    start_etcd 1
    data=$(data_dir_of m1)
    at m1 put balance old
    kill_node m1
    mv "$data/member" "$data.volume"
    ln -s "$data.absent" "$data/member"
    run_as m1 "$MEMBER_PROGRAM"
    gives_up m1 'member is a symbolic link to something that does not exist'
    mv "$data.volume" "$data.absent"
    cp -r "$data/member/wal" "$data.wal"
    run -70 "$MEMBER_PROGRAM" check --wal-dir "$data.wal" "$data"
    assert_output --partial 'has a WAL although --wal-dir is'
    restart_node m1
    wait_healthy m1
    at m1 put balance new
    eventually test -e "$data/proxy/raftkv-seal"
    kill_node m1
    rm -r "$data/raftkv"
    restart_node m1
    gives_up m1 'has lost the data with which this member has served'
    rm -r "$data/proxy"
    restart_node m1
    gives_up m1 'has lost the data with which this member has served'
}
