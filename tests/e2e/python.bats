#!/usr/bin/env bats
# The Python package (tests/python), and with it raftkv_configure and raftkv_set_stop_check of libraftkv.
# shellcheck disable=SC2030,SC2031,SC2154
load helper
load etcd
load auth
load python

setup() {
    needs_release_build
    cd "$BATS_TEST_TMPDIR" || return
}

teardown() {
    [ -z "${client_pid:-}" ] || { kill -KILL "$client_pid" && wait "$client_pid"; } 2>/dev/null || true
    end_test
}

# An exception in a finalizer, a callback or a thread is only printed, so the output is checked too.
suite() { # FILE
    RAFTKV_ENDPOINTS=$(endpoints) NODE_PID=$(pid_of node1) run -0 timeout 120 "$PYTHON" "$REPO/tests/python/$1"
    refute_output --partial Exception
}

py() { # EXPRESSION
    "$PYTHON" -c "import raftkv; print($1)"
}

# bats test_tags=quick
@test "python: keys, scans, transactions, watches, followers, registrations and locks" {
    start_cluster 1
    http PUT node1 /indexes/by-n -H 'Content-Type: application/json' -d '{"prefix":"indexed/","path":"/n","type":"number"}'
    suite calls.py
}

@test "python: Ctrl-C ends every call, threads share a client, and a child cannot disturb its parent" {
    start_cluster 1
    suite process.py
}

@test "python: connect takes the variables and contexts of raftkv-ctl, and the fence of its lock" {
    local get='.get("k").text' reader
    start_secure_cluster 1
    enable_auth node1
    reader=$(with_password=1 make_user ann read:k)
    secure_ctl "$ADMIN_TOKEN" put k v
    (umask 077 && echo "$ADMIN_TOKEN" >admin.token)
    export XDG_CONFIG_HOME=$PWD/config PATH=$RAFTKV_BIN:$PATH
    unset RAFTKV_CONTEXT
    raftkv-ctl context add prod --endpoints "$(secure_endpoints)" --tls-ca "$CERTS/ca.crt" --token-file admin.token
    raftkv-ctl context use prod
    assert_equal "$(py "raftkv.connect()$get")" v
    # A variable wins over the current context, and loses to one that the program names.
    RAFTKV_TOKEN=$reader run -1 py 'raftkv.connect().put("k", "w")'
    assert_line --partial 'ForbiddenError: '
    RAFTKV_TOKEN=$reader py 'raftkv.connect(context="prod").put("k", "v")'
    RAFTKV_USER=ann RAFTKV_PASSWORD=ann-password run -1 py "print(raftkv.connect()$get), raftkv.connect().delete('k')"
    assert_line v
    assert_line --partial 'ForbiddenError: '
    run -1 py 'raftkv.connect(user="ann", password="ann-password").delete("k")'
    assert_line --partial 'ForbiddenError: '
    # The context's credentials go to no other endpoints.
    run -1 py "raftkv.connect('localhost:$(port_of node1)', tls_ca='$CERTS/ca.crt')$get"
    assert_line --partial 'UnauthenticatedError: '
    RAFTKV_ENDPOINTS=localhost:$(port_of node1) RAFTKV_TLS_CA=$CERTS/ca.crt RAFTKV_TOKEN_FILE=admin.token py "raftkv.connect()$get"

    # shellcheck disable=SC2016 # the inner shell expands it
    raftkv-ctl lock job -- sh -c '"$0" -c "import raftkv; raftkv.connect().put(\"k\", \"held\")" && echo "$RAFTKV_IF"' "$PYTHON" >fence
    RAFTKV_IF=$(<fence) run -1 py 'raftkv.connect().put("k", "late")'
    assert_line --partial 'FencedError: '
    assert_equal "$(raftkv-ctl get k)" held

    local variable
    for variable in RAFTKV_{TIMEOUT=5,TIMEOUT=2m,CONSISTENCY=firm,IF=job,CONTEXT=absent,USER=ann}; do
        run -1 env "$variable" "$PYTHON" -c 'import raftkv; raftkv.connect()'
        assert_line --regexp "InvalidError: .*(${variable%=*}|'absent'|RAFTKV_PASSWORD)"
    done
}

@test "python: make install puts the package where it finds its library" {
    local root=$PWD/a\ root package
    env -u MAKEFLAGS -u MAKELEVEL -u VARIANT make -s -C "$REPO" install-python PYTHON=/usr/bin/python3 DESTDIR="$root"
    package=$(echo "$root"/usr/local/lib/python3.*/dist-packages/raftkv)
    [ -e "$package/py.typed" ]
    PYTHONPATH=${package%/*} run -0 py 'raftkv.__version__, open("/proc/self/maps").read()'
    assert_output --partial "$root/usr/local/lib/libraftkv.so.0"
    assert_equal "${output%% *}" "$("$RAFTKV_BIN/raftkv-ctl" --version | cut -d' ' -f2)"
}

acknowledged() { # COUNT
    [ "$(grep -c '"ok", "op": "put"' history)" -ge "$1" ]
}

await_puts() {
    wait_until "$E2E_WAIT_SECONDS" acknowledged $(($(grep -c '"ok", "op": "put"' history) + 20))
}

# bats test_tags=full
@test "python: the history of threads is linearizable while leaders are paused and killed" {
    local round name
    start_cluster 3
    : >history
    RAFTKV_ENDPOINTS=$(leader_url),$(endpoints) "$PYTHON" "$REPO/tests/python/history.py" >history 3>&- 4>&- &
    client_pid=$!
    for ((round = $(by_tier 2 10); round > 0; round--)); do
        await_puts
        name=$(leader)
        pause_node "$name"
        # shellcheck disable=SC2046 # names have no blanks
        wait_leader $(running_nodes | grep -vx "$name")
        resume_node "$name"
        await_puts
        name=$(leader)
        kill_node "$name"
        await_puts
        restart_node "$name"
        wait_ready
    done
    kill "$client_pid"
    wait "$client_pid"
    client_pid=
    run -0 "$RAFTKV_BIN/raftkv-check" history history
    refute_output --partial 'nothing was checked'
}
