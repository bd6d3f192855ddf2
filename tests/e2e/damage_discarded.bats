# Damage in data that is being discarded stops no member.
# shellcheck disable=SC2016,SC2030,SC2031,SC2154,SC2317
load helper
load etcd
load dropin

setup() { cd "$BATS_TEST_TMPDIR" || return; }
etcdctl_m1() { etcd_ctl_at m1 "$@"; }
put_revision() { etcdctl_m1 put "$@" -w json | field .header.revision; }
damage() { python3 "$BATS_TEST_DIRNAME/damage_discarded.py" "$(data_dir_of m1)/raftkv/kv.1.db" "$1"; }
# Prints a value that begins with the word, has 3,000 times its length, and does not compress.
text() {
    printf "$1%.0s" {1..20}
    head -c $((${#1} * 2980)) /dev/zero | openssl enc -aes-128-ctr -pbkdf2 -nosalt -k "$1" | LC_ALL=C tr '\0\n' ab
}
is_repaired() { grep -q 'kv.db is repaired' "$(log_of m1)"; }

# Leaves a stopped member, and sets $revision to that of its last write.
prepare() {
    start_members 1
    etcdctl_m1 put config "$(text OBSOLETE)"
    etcdctl_m1 put config "$(text PRESENT)"
    etcdctl_m1 put gone 1
    etcdctl_m1 del gone
    revision=$(put_revision last 1)
}

restart_damaged() { # KIND
    stop_node m1
    damage "$1"
    restart_node m1
    wait_healthy m1
}

is_sound() {
    wait_until "$E2E_WAIT_SECONDS" is_repaired
    assert_equal "$(member_metric m1 raftkv_kv_damages_total) $(member_metric m1 raftkv_kv_damaged)" '1 0'
    assert_equal "$(etcdctl_m1 get config --print-value-only)" "$(text PRESENT)"
    ctl backup backup.db
    stop_node m1
    "$RAFTKV_BIN/raftkv-check" data "$(data_dir_of m1)/raftkv"
}

@test "damage: a trim that meets an obsolete value keeps the history after the floor" {
    local between
    prepare
    between=$(put_revision later "$(text FIRST)")
    etcdctl_m1 put later "$(text SECOND)"
    restart_damaged value
    etcdctl_m1 compact "$revision" --physical
    assert_equal "$(etcdctl_m1 get later --rev "$between" --print-value-only)" "$(text FIRST)"
    is_sound
}

@test "damage: the events below the floor, and their index" {
    local kind
    for kind in $(sample 1 events starts); do
        prepare
        restart_damaged "$kind"
        etcdctl_m1 compact "$revision" --physical
        etcdctl_m1 put after 1
        is_sound
        rm -r "$(data_dir_of m1)" "$(log_of m1)" backup.db
    done
}

free_pages() {
    prepare
    etcdctl_m1 compact "$revision" --physical
}

@test "damage: a trunk of the freelist delays a flush, and loses no write" {
    free_pages
    restart_damaged trunk
    etcdctl_m1 put new "$(text NEW)"
    is_sound
    restart_node m1
    wait_healthy m1
    assert_equal "$(etcdctl_m1 get new --print-value-only)" "$(text NEW)"
}

@test "damage: a free page fails one backup, and not the next" {
    free_pages
    restart_damaged leaf
    run ! ctl backup first.db
    is_sound
}

# In format 2 a delete frees its pages at once. A restored member has no log, so a new one needs a snapshot.
join_damaged() { # KIND
    build_release "$LAST_RELEASE"
    NODE_PROGRAM=$old_node start_node first --data-format 2
    wait_ready
    ctl put kept "$(text OBSOLETE)"
    ctl put large "$(text LARGELARGELARGE)"
    ctl put freed "$(text GONE)"
    ctl backup flushed.db
    ctl delete freed
    stop_node first
    prepare_node node1
    "$RAFTKV_BIN/raftkv-node" restore --data-dir "$(data_dir_of node1)" "$(data_dir_of first)/kv.1.db"
    python3 "$BATS_TEST_DIRNAME/damage_discarded.py" "$(data_dir_of node1)/kv.2.db" "$1"
    start_node node1 "${@:2}"
    wait_ready node1
    start_node node2 --join "$(url_of node1)"
}

@test "damage: a free page does not keep a snapshot from a new member" {
    join_damaged leaf
    wait_ready node2
    assert grep -q 'kv.db is repaired' "$(log_of node1)"
}

@test "damage: a page of live data keeps a snapshot from a new member, and the sender says what to do" {
    join_damaged value --heal off
    wait_until "$E2E_WAIT_SECONDS" grep -q 'live data cannot be copied.*--salvage' "$(log_of node1)"
    wait_until "$E2E_WAIT_SECONDS" grep -q 'snapshot not sent.*page [0-9]* is damaged' "$(log_of node1)"
    wait_until "$E2E_WAIT_SECONDS" eval 'ask node1 "/readyz?verbose" | grep -q "damage .*runs with --heal off"'
    run -70 ctl --endpoints "$(url_of node1)" put kept other
    assert_output --regexp 'page [0-9]+ is damaged'
    wait_ready node1
}
