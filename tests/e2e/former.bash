# Lets nodes show traits of earlier releases. Load helper.bash first, and
# dropin.bash for the second function.
#
#   disguise NAME HOW PORT NODE_PORT    between.py treats the answers from NODE_PORT as HOW says, and serves them at PORT
#   found_in_format FORMAT [FLAG…]      leaves m1 and m2 stopped, as the members of a cluster that 0.5.0 has founded in that format
# shellcheck disable=SC2154

disguise() {
    local said=$BATS_TEST_TMPDIR/disguise.$1
    /usr/bin/python3 "$REPO/tests/e2e/between.py" "${@:2}" >"$said" 3>&- 4>&- &
    echo $! | tee "$said.pid" >>"$BATS_TEST_TMPDIR/scripted.pids"
    wait_until "$E2E_WAIT_SECONDS" grep -qs ready "$said"
}

found_in_format() {
    local name hidden cluster
    build_release "$LAST_RELEASE"
    cluster=--initial-cluster=$(initial_cluster m1 m2)
    for name in m1 m2; do
        free_port hidden
        disguise $name "format:$1" "$(node_file $name peer_port)" "$hidden"
        MEMBER_PROGRAM=${old_node%/*}/raftkv-etcd start_member $name "$cluster" "${@:2}" --listen-peer-urls="http://127.0.0.1:$hidden"
    done
    wait_healthy m1 m2
    assert_equal "$(member_metric m1 raftkv_data_format)" "$1"
    for name in m1 m2; do
        stop_node $name
        end_disguise $name
    done
}

end_disguise() {
    local pid
    pid=$(<"$BATS_TEST_TMPDIR/disguise.$1.pid")
    kill "$pid"
    wait "$pid" || true
    sed -i "/^$pid\$/d" "$BATS_TEST_TMPDIR/scripted.pids"
}
