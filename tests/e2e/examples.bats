# Each script of examples/ does what it says.
# shellcheck disable=SC2030,SC2031,SC2154
load helper

setup_file() {
    export E2E_DIR=$BATS_FILE_TMPDIR
    start_node node1
    wait_ready node1
}

setup() {
    RAFTKV_ENDPOINTS=$(endpoints)
    export RAFTKV_ENDPOINTS
    cd "$BATS_TEST_TMPDIR" || return
}

# What a test starts in the background, by pid; ended behind the test if it still runs.
background=()

in_background() { # FILE COMMAND…
    local file=$1
    shift
    "$@" >"$file" 2>&1 3>&- 4>&- &
    background+=($!)
}

teardown() {
    local pid
    [ -z "${cluster_dir:-}" ] || "$REPO/examples/cluster.sh" stop "$cluster_dir" || true
    for pid in "${background[@]}"; do
        kill "$pid" 2>/dev/null || true
        wait "$pid" 2>/dev/null || true
    done
    end_test
}

has_line() { # FILE TEXT
    grep -qF -e "$2" "$1"
}

# ---- options

@test "every script: --help prints the usage, an unknown option is refused, and neither does anything" {
    local call before
    mkdir empty
    cd empty
    before=$(ctl scan)
    for call in cluster.sh 'cluster.sh start' demo.sh; do
        # shellcheck disable=SC2086
        run -0 --separate-stderr timeout 10 "$REPO"/examples/$call --help
        assert_line --partial "usage: ${call%% *}"
        assert_equal "$stderr" ''
        # shellcheck disable=SC2086
        run -2 --separate-stderr timeout 10 "$REPO"/examples/$call --frob
        assert_output ''
        [[ $stderr == *'unknown option --frob'*"usage: ${call%% *}"* ]]
    done
    RAFTKV_GRPC_PORT=5051 run -2 "$REPO/examples/cluster.sh" start
    assert_output --partial 'three nodes cannot share'
    assert_equal "$(ls -A)" ''
    assert_equal "$(ctl scan)" "$before"
}

@test "every script: -- ends the options" {
    run -1 "$REPO/examples/cluster.sh" endpoints -- -d
    assert_output --regexp 'no cluster in .*/-d$'
    run -2 "$REPO/examples/demo.sh" -- --help
    assert_output --partial "unexpected argument '--help'"
}

# ---- cluster and demo

@test "cluster: start, status, kill, restart, stop, start again" {
    http_proxy=http://127.0.0.1:1 run --separate-stderr "$REPO/examples/cluster.sh" start here
    assert_success
    assert_output --regexp '^export RAFTKV_ENDPOINTS=http://.*,http://.*,http://'
    eval "$output"
    [[ $stderr == *"Open ${RAFTKV_ENDPOINTS%%,*}/ in a browser"* ]]
    "$RAFTKV_BIN/raftkv-ctl" put k v
    leader=$("$RAFTKV_BIN/raftkv-ctl" leader)
    run "$REPO/examples/cluster.sh" kill "$leader" here
    assert_success
    run "$REPO/examples/cluster.sh" status here
    assert_line "$leader does not run"
    run "$RAFTKV_BIN/raftkv-ctl" get k
    assert_output v
    run "$REPO/examples/cluster.sh" restart "$leader" here
    assert_success
    run "$REPO/examples/cluster.sh" start here
    assert_failure
    run "$REPO/examples/cluster.sh" stop here
    assert_success
    run "$REPO/examples/cluster.sh" start here
    assert_success
    run "$RAFTKV_BIN/raftkv-ctl" get k
    assert_output v
    run "$REPO/examples/cluster.sh" stop here
    assert_success
    run "$REPO/examples/cluster.sh" frob
    assert_failure 2
}

@test "cluster: installed outside PATH it finds its programs, and restart keeps the settings of start" {
    local examples=$PWD/prefix/share/doc/raftkv/examples url
    mkdir -p "$examples" elsewhere
    cp "$REPO"/examples/*.sh "$examples"
    ln -s "$RAFTKV_BIN" prefix/bin
    echo '{"election-timeout": "700ms"}' >node.json
    cluster_dir=$PWD/raftkv-cluster
    RAFTKV_ENABLE_FAULTS=true RAFTKV_CONFIG=node.json run -0 env -u RAFTKV_BIN "$examples/cluster.sh" start
    url=$("$examples/cluster.sh" endpoints | cut -d, -f1)
    cd elsewhere
    run -0 "$examples/cluster.sh" kill node1 "$cluster_dir"
    run -0 env -u RAFTKV_BIN "$examples/cluster.sh" restart node1 "$cluster_dir"
    run -0 "$RAFTKV_BIN/raftkv-ctl" --endpoints "$url" fault list
    run -0 "$RAFTKV_BIN/raftkv-ctl" --endpoints "$url" node
    assert_line --regexp '^election_timeout_ms +700$'
    run -0 "$examples/cluster.sh" kill node1 "$cluster_dir"
    RAFTKV_ENABLE_FAULTS=false run -0 "$examples/cluster.sh" restart node1 "$cluster_dir"
    run -6 "$RAFTKV_BIN/raftkv-ctl" --endpoints "$url" fault list
    grep -qx raftkv-cluster/ "$REPO/.gitignore"
}

# bats test_tags=timed
@test "demo: runs in under a minute and leaves nothing behind" {
    mkdir tmp
    SECONDS=0
    TMPDIR=$PWD/tmp run --separate-stderr "$REPO/examples/demo.sh"
    assert_equal "$stderr" ''
    assert_success
    assert_line --partial 'kill -9 of the leader'
    assert_line --partial 'the lock has survived'
    assert_line --partial 'reported each change exactly once'
    assert_line --partial 'the list has only the other'
    assert_line --regexp '\| scrub found damage .*wrong checksum'
    assert_line --partial 'has repaired itself'
    assert_line --partial 'done, and cleaned up'
    timed $((SECONDS * 1000)) 60000
    assert_equal "$(ls -A tmp)" ''
}

@test "demo: interrupted, it says so and leaves nothing behind" {
    local signal
    mkdir tmp
    for signal in TERM HUP; do
        # A shell cannot trap what was ignored when it began, as under nohup.
        TMPDIR=$PWD/tmp in_background "out.$signal" env --default-signal="$signal" "$REPO/examples/demo.sh"
        wait_until "$E2E_WAIT_SECONDS" has_line "out.$signal" storing
        kill -"$signal" "${background[-1]}"
        status=0
        wait "${background[-1]}" || status=$?
        [ "$status" -gt 128 ]
        has_line "out.$signal" interrupted
        assert_equal "$(ls -A tmp)" ''
        run ! grep -aqsF "$PWD/tmp/" /proc/[0-9]*/cmdline
    done
    # Nobody reads any more.
    bash -c 'TMPDIR=$PWD/tmp "$REPO/examples/demo.sh" 2>&1 | head -n 1'
    assert_equal "$(ls -A tmp)" ''
    run ! grep -aqsF "$PWD/tmp/" /proc/[0-9]*/cmdline
}
