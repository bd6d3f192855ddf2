# What programs expect of etcd beyond its API: who may see the status, leases of readers, names, and mirrors.
# shellcheck disable=SC2030,SC2031,SC2154,SC2317
load helper
load etcd
load dropin
load former
load tls

setup_file() { :; }
setup() { cd "$BATS_TEST_TMPDIR" || return; }

at() { etcd_ctl_at "$@"; }
eventually() { wait_until "$E2E_WAIT_SECONDS" "$@"; }
starts() { start_member "$@" && wait_healthy "$1"; }
call() { member_get "$1" "/v3/$2" -d "$3" ${token:+-H "Authorization: $token"}; } # NAME PATH BODY
login() { token='' call m1 auth/authenticate "{\"name\": \"$1\", \"password\": \"secret\"}" | field .token; }
as_root() { "$RAFTKV_BIN/raftkv-ctl" --endpoints "$(url_of "$1")" --user root --password-file "$BATS_TEST_TMPDIR/password" "${@:2}"; }

# The user ann has no role.
add_users() {
    echo secret >"$BATS_TEST_TMPDIR/password"
    at m1 user add root:secret
    at m1 user add ann:secret
    at m1 auth enable
}

answers() { # NAME: how many of the three calls it answers
    local path count=0
    for path in cluster/member/list maintenance/status maintenance/alarm; do
        if call "$1" "$path" '{}' &>/dev/null; then count=$((count + 1)); fi
    done
    echo $count
}

shows() { assert_equal "$(answers "$1")" "$2"; }

# Serves a snapshot of m1 as the only member of another cluster.
restore_as() { # NAME
    local file=$BATS_TEST_TMPDIR/$1.db
    at m1 --user root:secret snapshot save "$file"
    prepare_member "$1"
    rm -rf "$(data_dir_of "$1")"
    ETCDCTL_API=3 etcdctl snapshot restore "$file" --name "$1" --data-dir "$(data_dir_of "$1")" \
        --initial-cluster "$(initial_cluster "$1")" --initial-advertise-peer-urls "$(peer_url_of "$1")"
    starts "$1"
}

join() {
    at m1 --user root:secret member add m2 --peer-urls "$(peer_url_of m2)"
    starts m2 --initial-cluster="$(initial_cluster m1 m2)" --initial-cluster-state=existing
}

takes_lead() { # NAME OTHER
    (($(member_metric "$1" etcd_server_is_leader) == 1)) && return
    call "$2" maintenance/transfer-leadership "{\"targetID\": \"$(call "$1" maintenance/status '{}' | field .header.member_id)\"}"
    return 1
}

@test "a new cluster demands a login for its members, status and alarms, unless a setting opens them" {
    starts m1 --bcrypt-cost=4
    shows m1 3
    add_users
    shows m1 0
    token=$(login ann) shows m1 3
    run -1 at m1 member list
    assert_output --partial 'user name is empty'
    at m1 --user ann:secret member list
    at m1 --user ann:secret endpoint status
    at m1 --user ann:secret endpoint health
    member_get m1 /readyz
    run as_root m1 doctor
    assert_output --partial 'has no TLS'
    refute_output --partial RAFTKV_OPEN_STATUS
    restore_as r1
    shows r1 0
    join
    shows m2 0
    stop_node m2
    RAFTKV_OPEN_STATUS=on starts m2
    shows m2 3
    shows m1 0
}

@test "a cluster that began in format 5 keeps its status open, and doctor says how to close it" {
    local id
    found_in_format 5
    start_members 2 --bcrypt-cost=4
    eventually takes_lead m1 m2
    id=$(at m1 member list | awk -F ', ' '$3 == "m2" { print $1 }')
    eventually at m1 member remove "$id"
    wait_exit m2 || true
    rm -r "$(data_dir_of m2)"
    add_users
    stop_node m1
    starts m1
    token=$(login root) run ! call m1 auth/user/get '{"name": "none"}'
    assert_output --partial 'error: 400'
    shows m1 3
    run as_root m1 doctor
    assert_output --partial RAFTKV_OPEN_STATUS=off
    restore_as r1
    shows r1 3
    join
    shows m2 3
    stop_node m2
    RAFTKV_OPEN_STATUS=off starts m2
    shows m2 0
}

@test "the conversion of an older etcd keeps the status open, and check names that difference" {
    local etcd subject
    etcd=$(command -v etcd) || skip 'needs etcd'
    MEMBER_PROGRAM=$etcd starts m1 --initial-cluster="$(initial_cluster m1)" --bcrypt-cost=4
    add_users
    stop_node m1 || true
    RAFTKV_OPEN_STATUS=off run -0 "$RAFTKV_BIN/raftkv-etcd" check --temp-dir "$BATS_TEST_TMPDIR" "$(data_dir_of m1)"
    refute_line --regexp '^differs +(Open status|Time of leases|Metrics):'
    run -0 "$RAFTKV_BIN/raftkv-etcd" check --temp-dir "$BATS_TEST_TMPDIR" "$(data_dir_of m1)" --metrics=extensive
    assert_line --regexp '^differs +Open status:'
    assert_line --regexp '^differs +Metrics:'
    while read -r subject; do
        grep -q "^| $subject |" "$REPO/man/raftkv-etcd-api.7.md" || fail "the manual has no row '$subject'"
    done < <(sed -n 's/^differs *\([^:]*\):.*/\1/p' <<<"$output")
    starts m1 --enable-v2
    shows m1 3
    run -1 at m1 --user root:secret role add root
    assert_output --partial 'role name already exists'
}

@test "a founder that waits for the others shows its status" {
    start_member m1 --initial-cluster="$(initial_cluster m1 m2 m3)"
    eventually member_get m1 /version
    call m1 maintenance/status '{}'
    call m1 maintenance/alarm '{}'
}

@test "any user may hold a lease and ask for the time of another, but not see or delete its keys" {
    local other own token=
    start_members 2 --bcrypt-cost=4
    other=$(call m1 lease/grant '{"TTL": 600}' | field .ID)
    call m1 kv/put "{\"key\": \"YQ==\", \"lease\": \"$other\"}"
    add_users
    run ! call m1 lease/grant '{"TTL": 600}'
    run ! call m1 lease/timetolive "{\"ID\": \"$other\"}"
    token=$(login ann)
    for name in m1 m2; do
        own=$(call $name lease/grant '{"TTL": 600}' | field .ID)
        call $name lease/keepalive "{\"ID\": \"$own\"}" | jq -e '.result.TTL == "600"'
        run ! call $name kv/put "{\"key\": \"Yg==\", \"lease\": \"$own\"}"
        call $name lease/revoke "{\"ID\": \"$own\"}"
        call $name lease/timetolive "{\"ID\": \"$other\"}" | jq -e '.grantedTTL == "600" and .keys == null'
        run ! call $name lease/timetolive "{\"ID\": \"$other\", \"keys\": true}"
        assert_output --partial 'permission denied'
        run ! call $name lease/revoke "{\"ID\": \"$other\"}"
        assert_output --partial 'permission denied'
    done
}

lists() { call "$1" cluster/member/list '{}' | jq -e '[.members[].name] | sort == $ARGS.positional' --args "${@:2}"; }

@test "a name of 255 bytes is listed unchanged, also while its member is down" {
    local long cluster
    long="z é/$(printf '%0250d' 0)"
    cluster=--initial-cluster="m:1=$(peer_url_of m1),$long=$(peer_url_of m2)"
    start_member m1 "$cluster" --name=m:1
    start_member m2 "$cluster" --name="$long"
    wait_healthy m1 m2
    eventually lists m1 m:1 "$long"
    eventually lists m2 m:1 "$long"
    eventually grep -q '=>' "$(data_dir_of m1)/raftkv/raft.members"
    stop_node m2
    stop_node m1
    restart_node m1
    eventually lists m1 m:1 "$long"
}

has_key() { [ "$(at "$1" get --consistency=s --print-value-only key)" = "${2:-value}" ]; } # NAME [VALUE]
counts_keys() { [ "$(member_metric "$1" etcd_debugging_mvcc_keys_total)" = "$2" ]; }

@test "a mirror starts at the client URLs, and the metric counts the keys" {
    start_member m1
    start_member s1
    wait_healthy m1 s1
    at m1 put key value
    eventually counts_keys m1 1
    "$RAFTKV_BIN/raftkv-ctl" --endpoints "$(url_of m1)" mirror start --to "$(url_of s1)" --wait "${E2E_WAIT_SECONDS}s"
    eventually has_key s1
}

mirror() { "$RAFTKV_BIN/raftkv-ctl" --endpoints "$1" --timeout 1m mirror "${@:2}"; } # URLS ARGUMENT…
switches() { mirror "$(url_of m1),$(url_of s1)" switch; }

@test "a mirror works between peer URLs with TLS, admits only members there, and refuses a partner without TLS" {
    local name stranger exchange
    authority ca
    authority other
    issue peer ca "$server,clientAuth" "$here"
    issue alice ca "$client" "$here"
    issue stranger other "$server,clientAuth" "$here"
    for name in m1 s1; do
        PEER_SCHEME=https start_member $name --peer-{cert-file=peer.crt,key-file=peer.key,trusted-ca-file=ca.crt,client-cert-auth}
    done
    start_member plain
    wait_healthy m1 s1 plain
    run -4 mirror "$(url_of plain)" start --to "$(url_of s1)"
    assert_output --partial 'the standby: this cluster uses TLS at its peer URLs'
    run -4 mirror "$(url_of m1)" start --to "$(url_of plain)"
    assert_output --partial 'the standby: this cluster does not use TLS at its peer URLs'
    at plain put key writable

    at m1 put key value
    mirror "$(url_of m1)" start --to "$(url_of s1)" --wait "${E2E_WAIT_SECONDS}s"
    eventually has_key s1
    exchange=(curl -sS --max-time "$E2E_WAIT_SECONDS" --cacert ca.crt -d '' "$(PEER_SCHEME=https peer_url_of m1)/raft/mirror")
    for stranger in '' alice stranger; do
        run "${exchange[@]}" ${stranger:+--cert "$stranger.crt" --key "$stranger.key"}
        assert_output --partial certificate
    done
    run ! member_get m1 /raft/mirror -d ''
    assert_output --partial 'only a peer URL'

    eventually switches
    eventually at s1 put key switched
    eventually has_key m1 switched
    kill_node s1
    eventually mirror "$(url_of m1)" promote --yes
    eventually at m1 put key promoted
}

# bats test_tags=full
@test "a mirror between two authorities names the flag of raftkv-etcd that is to blame" {
    local name
    for name in m1 s1; do
        authority ca-$name
        issue $name ca-$name "$server,clientAuth" "$here"
        PEER_SCHEME=https start_member $name --peer-{cert-file=$name.crt,key-file=$name.key,trusted-ca-file=ca-$name.crt}
    done
    wait_healthy m1 s1
    run ! mirror "$(url_of m1)" start --to "$(url_of s1)" --wait 5s
    assert_output --partial 'name the authority that issued it with --peer-trusted-ca-file'
}

@test "the start of a mirror warns if the standby will not have the primary's open status" {
    RAFTKV_OPEN_STATUS=on start_member m1 --bcrypt-cost=4
    start_member s1
    wait_healthy m1 s1
    add_users
    run -0 as_root m1 mirror start --to "$(url_of s1)" --wait "${E2E_WAIT_SECONDS}s"
    assert_output --partial RAFTKV_OPEN_STATUS=on
    stop_node s1
    RAFTKV_OPEN_STATUS=on start_member s1
    eventually curl -sf "$(url_of s1)/livez"
    run -0 as_root m1 --timeout 1m mirror start --to "$(url_of s1)" --wait "${E2E_WAIT_SECONDS}s"
    refute_output --partial RAFTKV_OPEN_STATUS
}
