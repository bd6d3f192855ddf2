# Lets nodes of this release show traits of earlier ones, whose programs the tests do not run. Load helper.bash first, and
# dropin.bash for the last three functions.
#
#   disguise NAME HOW PORT NODE_PORT    between.py treats the answers from NODE_PORT as HOW says, and serves them at PORT
#   start_limited FORMAT NAME [FLAG…]   start_member, but its peers are told that it reads only the formats up to FORMAT
#   stop_limited NAME                   stops that member and its disguise, so that start_member can follow
#   found_in_format FORMAT [FLAG…]      leaves m1 and m2 stopped, as the members of a new cluster in that format

disguise() {
    local said=$BATS_TEST_TMPDIR/disguise.$1
    /usr/bin/python3 "$REPO/tests/e2e/between.py" "${@:2}" >"$said" 3>&- 4>&- &
    echo $! | tee "$said.pid" >>"$BATS_TEST_TMPDIR/scripted.pids"
    wait_until "$E2E_WAIT_SECONDS" grep -qs ready "$said"
}

start_limited() {
    local hidden
    prepare_member "$2"
    free_port hidden
    disguise "$2" "format:$1" "$(node_file "$2" peer_port)" "$hidden"
    start_member "${@:2}" --listen-peer-urls="http://127.0.0.1:$hidden"
}

stop_limited() {
    local pid
    pid=$(<"$BATS_TEST_TMPDIR/disguise.$1.pid")
    stop_node "$1"
    kill "$pid"
    wait "$pid" || true
    sed -i "/^$pid\$/d" "$BATS_TEST_TMPDIR/scripted.pids"
}

found_in_format() {
    local name cluster
    cluster=--initial-cluster=$(initial_cluster m1 m2)
    for name in m1 m2; do start_limited "$1" $name "$cluster" "${@:2}"; done
    wait_healthy m1 m2
    assert_equal "$(member_metric m1 raftkv_data_format)" "$1"
    for name in m1 m2; do stop_limited $name; done
}
