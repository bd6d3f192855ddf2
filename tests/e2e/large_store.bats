# The memtables of a store with 2,000,000 keys.
load helper
load cluster

flushes() { metric_of node1 raftkv_flushes_total; }
all_flushed() { [ "$(metric_of node1 raftkv_overlay_rows)" = 0 ]; }

# bats test_tags=long
@test "a large store gets larger memtables, and a long log does not cut them short" {
    local before
    start_cluster 1 --memory-limit 2GiB
    assert_equal "$(metric_of node1 raftkv_overlay_bytes_limit)" $((192 << 20))
    "$RAFTKV_TEST_TOOLS/bench-load" --large "$(port_of node1)" raftkv batch 1 0
    wait_until 120 all_flushed
    assert_equal "$(metric_of node1 raftkv_overlay_bytes_limit)" $((384 << 20))

    # These writes fill three memtables of 128 MiB, and the log of two is longer than a small store's may become.
    before=$(flushes)
    "$RAFTKV_BIN/raftkv-bench" --endpoints "$(url_of node1)" -w put --value-size 4000 --preload 55000 -n 1 -c 16 \
        --timeout 60s
    wait_until 120 all_flushed
    (($(flushes) - before <= 6))
    stop_node node1
    "$RAFTKV_BIN/raftkv-check" data "$(data_dir_of node1)"
}
