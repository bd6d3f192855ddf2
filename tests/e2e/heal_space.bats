# Repairs on disks that cannot hold two states.
# shellcheck disable=SC2016,SC2154
load helper
load api
load cluster
load heal
load disk

# node2 and node3 share the small disk with other files, which leave less than a state needs beside the reserve.
two_states_lost() { # MIB that stay free
    local name key
    small_disk 500
    for name in node2 node3; do
        mkdir -p "$small/$name" "$(dirname "$(data_dir_of $name)")"
        ln -s "$small/$name" "$(data_dir_of $name)"
    done
    start_cluster 3 --trailing-entries 10
    fill node1
    for key in {1..24}; do head -c 1000000 /dev/urandom | curl -fsS -o /dev/null -T - "$(url_of node1)/kv/large$key"; done
    flushed node1 node2 node3
    for name in node2 node3; do
        stop_node $name
        shred -n 1 -s 4096 "$small/$name/kv.1.db"
    done
    fallocate -l "$(($(free_mib) - $1))M" "$small/other"
}

@test "a state that does not open makes room for the only other one" {
    two_states_lost 30
    restart_node node2
    restart_node node3
    wait_until "$E2E_WAIT_SECONDS" eval 'logged node2 "state fetched" || logged node3 "state fetched"'
    grep -q 'damaged files deleted .*no space for two states' "$(log_of node2)" "$(log_of node3)"
    rm "$small/other"
    repaired node2
    repaired node3
    has_cold node2
    same_everywhere
}

# With two voters and one digest, no majority can confirm the source.
# bats test_tags=full
@test "a state that cannot be flushed makes room for one that nobody has confirmed" {
    local key
    small_disk 500
    mkdir -p "$small/node2" "$(dirname "$(data_dir_of node2)")"
    ln -s "$small/node2" "$(data_dir_of node2)"
    start_cluster 2 --trailing-entries 10 --scrub-interval 0
    fill node1
    for key in {1..24}; do head -c 1000000 /dev/urandom | curl -fsS -o /dev/null -T - "$(url_of node1)/kv/large$key"; done
    flushed node1 node2
    stop_node node2
    python3 "$BATS_TEST_DIRNAME/damage_discarded.py" "$small/node2/kv.1.db" events
    restart_node node2
    wait_ready
    wait_until "$E2E_WAIT_SECONDS" handed_over node1 '{"to":"node1"}'
    ctl put cold new # only the flush reads the history
    fallocate -l "$(($(free_mib) - 20))M" "$small/other"
    wait_until "$E2E_WAIT_SECONDS" eval 'request_flush node2; logged node2 "damaged files deleted .*no space for two states"'
    run ! logged node2 'applying halted'
    rm "$small/other"
    repaired node2
    logged node2 'state fetched .*confirmed=no'
    assert_equal "$(ask node2 '/kv/cold?consistency=stale' | field .value)" new
}

@test "writes are refused when the disk of a linked state is nearly full" {
    small_disk 200
    start_node node1
    wait_ready
    stop_node node1
    mv "$(data_dir_of node1)"/kv.1.db* "$small"
    ln -s "$small/kv.1.db" "$(data_dir_of node1)/kv.1.db"
    restart_node node1
    wait_ready
    ctl put still fits
    fill_until_refused node1 20
}
