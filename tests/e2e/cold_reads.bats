# Reads whose pages the kernel's page cache lacks.
# shellcheck disable=SC2154
load helper
load api
load etcd

restarted_eight_times() { # URL [CURL_ARGUMENT…]
    stop_node node1
    restart_node node1
    wait_ready node1
    run -0 curl -fsS "$@"
    assert_output --regexp '"(value-of-k|dmFsdWUtb2Ytaw==)"'
    assert_equal "$(grep -c POSIX_FADV_WILLNEED calls)" 8
}

@test "a get, a scan and a Range are put aside for a page that never arrives, and then read it themselves" {
    [ "$RAFTKV_BIN" = "$REPO/build/bin" ] || skip "sanitizers do not run under strace"
    cd "$BATS_TEST_TMPDIR"
    start_etcd_node node1
    wait_ready node1
    put node1 k value-of-k
    printf '#!/bin/sh\nexec strace -D -I1 -f -o "%s" -e trace=preadv2,/fadvise -e inject=preadv2:error=EAGAIN "%s" "$@"\n' \
        "$PWD/calls" "$NODE_PROGRAM" >cold
    chmod +x cold
    sed -zi "1s|.*|$PWD/cold|" "$(node_dir node1)/command"
    restarted_eight_times "$(url_of node1)/kv/k"
    restarted_eight_times "$(url_of node1)/kv?prefix=k"
    restarted_eight_times "$(etcd_url_of node1)/v3/kv/range" -d '{"key":"aw=="}'
}
