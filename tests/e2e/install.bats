# What `make install` puts where, and what shells, systemd and Prometheus make of it. The package: tests/deploy.
# shellcheck disable=SC2030,SC2031,SC2154,SC2016
load helper
load cluster
load heal

# An installation of the programs under test.
setup_file() {
    export INSTALLED=$BATS_FILE_TMPDIR/usr PATH=$PATH:$REPO/build/prometheus/usr/bin
    env -u MAKEFLAGS -u MAKELEVEL -u VARIANT make -s -C "$REPO" install-files PREFIX="$INSTALLED"
    ln -s "$RAFTKV_BIN" "$INSTALLED/bin"
}

teardown() {
    [ -z "${helper_pid:-}" ] || { kill -KILL "$helper_pid" && wait "$helper_pid"; } 2>/dev/null || true
    end_test
}

@test "make install: programs, man pages and completions below DESTDIR and PREFIX" {
    local root="$BATS_TEST_TMPDIR/a root" program page
    [ "$RAFTKV_BIN" = "$REPO/build/bin" ] || skip "another build is under test"
    env -u MAKEFLAGS -u MAKELEVEL -u VARIANT make -s -C "$REPO" install PREFIX=/opt/raftkv DESTDIR="$root"
    for program in raftkv-node raftkv-ctl raftkv-check raftkv-sim raftkv-bench; do
        run "$root/opt/raftkv/bin/$program" --version
        assert_success
        assert_output --partial "$program"
        page=${program/raftkv-sim/raftkv-check}
        grep -q "^\.TH \"${page^^}\" .*\"RaftKV ${output##* }\"" "$root/opt/raftkv/share/man/man1/$program.1"
        cmp "$REPO/build/man/$page.1" "$root/opt/raftkv/share/man/man1/$program.1"
        bash -n "$root/opt/raftkv/share/bash-completion/completions/$program"
    done
    cmp "$REPO/lib/api_http/openapi.json" "$root/opt/raftkv/share/raftkv/openapi.json"
    start_node node1
    wait_ready node1
    (
        unset RAFTKV_BIN
        export RAFTKV_ENDPOINTS PATH=$root/opt/raftkv/bin:$PATH
        RAFTKV_ENDPOINTS=$(url_of node1)
        raftkv-ctl put conf installed
        assert_equal "$(raftkv-ctl get conf)" installed
    )
    grep -q '^ExecStart=/opt/raftkv/bin/raftkv-node ' "$root/opt/raftkv/lib/systemd/system/raftkv@.service"
    assert_equal "$(ls "$root")" opt
    run "$root/opt/raftkv/bin/raftkv-check" scenario "$root/opt/raftkv/share/doc/raftkv/scenarios/learner-stands.txt"
    assert_success
    cmp "$REPO/CHANGELOG.md" "$root/opt/raftkv/share/doc/raftkv/CHANGELOG.md"
    cmp "$REPO/tests/scenarios/README.md" "$root/opt/raftkv/share/doc/raftkv/scenarios/README.md"
    "$root/opt/raftkv/bin/raftkv-check" nodes --seeds 1..2
    assert_equal "$(ls "$root/opt/raftkv")" $'bin\ninclude\nlib\nshare'
    env -u MAKEFLAGS -u MAKELEVEL -u VARIANT make -s -C "$REPO" uninstall PREFIX=/opt/raftkv DESTDIR="$root"
    assert_equal "$(find "$root" ! -type d)" ''
}

@test "make install: the programs and the library need nothing from the compiler's folder" {
    local root=$BATS_TEST_TMPDIR/root file
    [ "$RAFTKV_BIN" = "$REPO/build/bin" ] || skip "another build is under test"
    env -u MAKEFLAGS -u MAKELEVEL -u VARIANT make -s -C "$REPO" install PREFIX="$root"
    for file in "$root"/bin/* "$root/lib/libraftkv.so"; do
        run -0 readelf -d "$file"
        assert_line --partial '[libc.so.6]'
        refute_line --regexp '\((RPATH|RUNPATH)\)|\[lib(gcc_s|atomic|gomp|stdc\+\+)\.so'
        # The loader's cache may list that folder. Without it, the system's own folders must have every library and symbol.
        run -0 env -i LD_TRACE_LOADED_OBJECTS=1 LD_WARN=1 LD_BIND_NOW=1 \
            "$(readelf -l /bin/sh | grep -oP 'interpreter: \K[^]]+')" --inhibit-cache "$file"
        assert_line --partial 'libc.so.6 => /'
        refute_line --regexp 'not found|undefined symbol'
    done
}

@test "the chart is installed whole, and has no link that a copy would break" {
    diff -r "$REPO/examples/deploy/chart" "$INSTALLED/share/raftkv/chart"
    assert_equal "$(find "$REPO/examples/deploy/chart" -type l)" ''
}

# Runs the chart's restore in the working directory, as the first of three pods. The others say that they are empty.
chart_restore() {
    local port others='
        read_replicas() { echo 3; }
        ask_node() { case $* in *://raftkv-*) echo /,joining, ;; *) curl -s --noproxy "*" "$@" ;; esac; }'
    free_port port
    PATH=$RAFTKV_BIN:$PATH POD=raftkv-0 URL=http://127.0.0.1:$port BACKUP=backup.db \
        sh -c "$others; $(<"$REPO/examples/deploy/chart/files/restore.sh")" restore --node-id raftkv-0 --port "$port"
}

# Runs the chart's preStop script for the pod raftkv-1, in which a pause ends it with status 9. Kubernetes answers with the
# objects in DELETED as being deleted, and only the voters in READY are ready.
chart_stop() { # READY [DELETED]
    local files=$REPO/examples/deploy/chart/files others='
        sleep() { exit 9; }
        ask_kubernetes() { case $1 in */scale) echo "{\"spec\":{\"replicas\":3}}200" ;; */$DELETED) echo "{}404" ;; esac; }
        ask_node() {
            case $* in *"$URL/members") cat members ;; *) for up in $READY; do case $* in *//$up/*) return ;; esac; done; false ;; esac
        }'
    READY=$1 DELETED=${2:-none} NAMESPACE=shop POD=raftkv-1 URL=http://raftkv-1 \
        sh -c "$(<"$files/common.sh"); $others; $(sed 's|>>/proc/1/fd/2||' "$files/pre-stop.sh")"
}

@test "a pod of the chart keeps running while the majority needs it, unless all pods stop" {
    local all='raftkv-0 raftkv-1 raftkv-2' object
    cd "$BATS_TEST_TMPDIR"
    start_node node1
    wait_ready node1
    curl -s "$(url_of node1)/members" | grep -o '{"name":[^}]*}' >member
    for object in $all; do sed "s|node1|$object|; s|http://[^\"]*|http://$object|" member; done | paste -sd, >members
    run -0 chart_stop "$all"
    run -0 chart_stop 'raftkv-0 raftkv-2'
    run -9 chart_stop 'raftkv-1 raftkv-2'
    assert_output --regexp 'raftkv-1 keeps running.*: raftkv-0$'
    run -9 chart_stop raftkv-2 # a member that lags is not ready, but votes
    run -9 chart_stop ''       # an election
    run -9 chart_stop "$all" pods/raftkv-2
    run -0 chart_stop "$all" pods/raftkv-0
    for object in statefulsets/raftkv namespaces/shop; do run -0 chart_stop 'raftkv-1 raftkv-2' $object; done
    sed -i 's/"voter"/"learner"/2' members
    run -0 chart_stop raftkv-2
}

@test "the chart's restore moves aside a data directory that has only waited to join, and no other" {
    cd "$BATS_TEST_TMPDIR"
    start_node node1
    wait_ready node1
    ctl backup backup.db
    stop_node node1
    start_node raftkv-0 --join "$(url_of node1)"
    wait_until "$E2E_WAIT_SECONDS" says_ok raftkv-0 /status
    stop_node raftkv-0
    cp -r "$(data_dir_of raftkv-0)" raftkv-0.raftkv
    local kept
    for kept in damaged former.1.1 diverged.1.kv.1.db; do
        mkdir "raftkv-0.raftkv/$kept"
        run chart_restore
        assert_success
        assert_output --partial 'delete the volumes of all pods'
        rmdir "raftkv-0.raftkv/$kept"
    done
    run chart_restore
    assert_success
    assert_output --partial 'raftkv-0 is the first member'
    diff -r "$(data_dir_of raftkv-0)" unused.*.raftkv-0.raftkv
    rm -f raftkv-0.raftkv/raftkv.ballast
    run chart_restore
    assert_success
    assert_output --partial 'nothing is restored, because raftkv-0.raftkv exists'
}

@test "man finds the pages of earlier releases under their former names" {
    local alias section name title
    for alias in '1 etcd ETCD' '1 sim CHECK'; do
        read -r section name title <<<"$alias"
        run -0 man -M "$INSTALLED/share/man" -w "$section" "raftkv-$name"
        grep -q "^\.TH \"RAFTKV-$title\"" "$output"
    done
}

# ---- completion

offers() { # EXPECTED PROGRAM WORD…
    assert_equal "$("$RAFTKV_BIN/raftkv-$2" __complete "${@:3}" | sed '1{/^words$/d}' | cut -f1 | sort | paste -sd' ')" "$1"
}

@test "completion: commands, what follows them, options, their values; files only where they fit" {
    offers 'leader lease' ctl le
    offers 'scan shard status sync' ctl s
    offers --output ctl --out
    offers '' ctl --if-
    offers '--if-absent --if-version' ctl put --if-
    offers --keys-only ctl --timeout 1s scan --k
    offers --endpoints ctl put k --end
    offers 'add list promote remove replace' ctl member ''
    offers '' ctl member list ''
    offers 'prefer transfer' ctl leader ''
    offers files ctl put k --file val
    offers '' ctl put k ''
    offers '' ctl get k --timeout ''
    offers '' ctl nonsense ''
    offers 'json text' ctl -o ''
    offers leader ctl -ojson lead
    offers 'grant list renew revoke show' ctl lease ''
    offers files ctl lock name -- ''
    offers files ctl load ''
    offers --consistency=stale ctl --consistency=st
    offers 'disk-error disk-full disk-stall' ctl fault add disk
    offers 'delay_ms= file=' ctl fault add fsync-delay ''
    offers point=before-apply ctl fault add crash after=2 point=before-a
    offers '--data-dir --data-format' node --data
    offers --waiting node --port 1 --wai
    offers --version node --v
    offers 'lease linearizable' node --read-mode l
    offers directories node restore --data-dir ''
    offers files node restore --data-dir d ''
    offers directories check data a b ''
    offers mirror check nodes --layout m
    offers '--seed --seeds' sim --se
    offers kill,slow+transfer check run --faults kill,slow+transf
    offers '--key-file --key-order --key-prefix --keys' bench --key
    offers compare bench com
    offers '--help --html --output --worse' bench compare --
    offers files bench compare a ''
    offers files bench compare a b ''
    offers --repeat bench --rep
}

@test "completion: members, faults and keys of the cluster that the command would ask" {
    local key nobody
    start_node node1 --enable-faults
    wait_ready node1
    for key in --output=json $'a\e[2J' $'a\nb' $'a\xc2\x9b' $'a\xff' plain; do
        ctl put -- "$key" 1
    done
    export RAFTKV_ENDPOINTS RAFTKV_TIMEOUT=30s
    RAFTKV_ENDPOINTS=$(url_of node1)
    offers node1 ctl leader transfer ''
    offers peer=node1 ctl fault add drop peer=
    offers "$(ctl fault add clock-offset offset_ms=1 | cut -d' ' -f1)" ctl fault clear ''
    offers plain ctl put ''
    offers '--output=json plain' ctl delete -- plain ''
    put_many node1 many/a 1 300
    ctl put many/z 1
    ctl get many/z
    run "$RAFTKV_BIN/raftkv-ctl" __complete scan many
    assert_line many/z # or the shell would go on to many/a
    assert_equal ${#lines[@]} 201
    free_port nobody
    RAFTKV_ENDPOINTS=127.0.0.1:$nobody
    offers node1 ctl --endpoints "$(url_of node1)" member remove ''
    RAFTKV_TIMEOUT='' offers '' ctl get ''
}

@test "completion in bash, zsh and fish: whatever a key is called, the program gets just that" {
    start_node node1
    wait_ready node1
    cd "$BATS_TEST_TMPDIR"
    /usr/bin/python3 -B "$REPO/tests/e2e/shells.py" "$INSTALLED" "$(url_of node1)"
}

# ---- systemd

@test "units: systemd finds no fault in them, and little that is exposed" {
    local unit
    for unit in "$INSTALLED"/lib/systemd/system/raftkv{,@,-archive}.service; do
        run systemd-analyze verify --man=no --recursive-errors=no "$unit"
        assert_success
        refute_output --partial raftkv
        systemd-analyze security --offline=yes --threshold=20 "$unit"
    done
}

@test "units: booting does not wait for a node or the archiver, and a shutdown stops them" {
    local units=$BATS_TEST_TMPDIR/units unit
    mkdir -p "$units/multi-user.target.wants"
    cp "$INSTALLED"/lib/systemd/system/raftkv{,@,-archive}.service "$units"
    printf '[Service]\nExecStart=/bin/true\n' >"$units/plain.service"
    for unit in plain raftkv raftkv@n1 raftkv-archive; do
        ln -s "../${unit/n1/}.service" "$units/multi-user.target.wants/$unit.service"
    done
    dependencies() { # UNIT
        SYSTEMD_LOG_LEVEL=debug SYSTEMD_UNIT_PATH=$units: systemd-analyze verify --man=no multi-user.target "$1" 2>/dev/null |
            awk -v unit="$1:" '$2 == "Unit" { on = $3 == unit } on { print $1, $2 }'
    }
    run dependencies multi-user.target
    assert_line 'After: plain.service'
    assert_line 'Wants: raftkv@n1.service'
    refute_line --partial 'After: raftkv'
    run dependencies shutdown.target
    for unit in raftkv raftkv@n1 raftkv-archive; do
        assert_line "ConflictedBy: $unit.service"
        assert_line "After: $unit.service"
    done
}

system_calls() { # NAME or @GROUP…
    local name
    for name; do
        # shellcheck disable=SC2046
        case $name in
        @*) system_calls $(systemd-analyze syscall-filter "$name" | awk 'NR > 1 && $1 != "#"') ;;
        *) echo "$name" ;;
        esac
    done
}

unit_allows_trace() { # NAME; it reads the file "trace", and lists its calls in "called"
    local unit=$INSTALLED/lib/systemd/system/$1.service
    system_calls "$(sed -n 's/^SystemCallFilter=~//p' "$unit")" >denied
    system_calls "$(sed -n 's/^SystemCallFilter=@/@/p' "$unit")" | grep -vxFf denied >allowed
    sed -n 's/^SystemCallFilter=\b//p' "$unit" >>allowed
    [ "$(id -u)" -ne 0 ] || echo fchown >>allowed # SQLite, but only as root
    sed -nE 's/^[0-9]+ +([a-z0-9_]+)\(.*/\1/p' trace | sort -u >called
    assert_equal "$(grep -vxFf allowed called)" ''
    assert_equal "$(grep -oP 'socket\(\KAF_\w+' trace | grep -vxFf <(grep ^RestrictAddr "$unit" | tr '= ' '\n'))" ''
}

@test "units: a node that joins by name and snapshot, leads, is backed up and repairs itself makes no forbidden call" {
    [ "$RAFTKV_BIN" = "$REPO/build/bin" ] || skip "sanitizers make calls of their own"
    cd "$BATS_TEST_TMPDIR"
    start_node old
    wait_ready old
    ctl put k v
    ctl backup first
    stop_node old
    prepare_node node1
    "$NODE_PROGRAM" restore --data-dir "$(data_dir_of node1)" first # whoever joins it needs a snapshot
    start_node node1
    printf '#!/bin/sh\nexec strace -D -f -A -o trace "$RAFTKV_BIN/raftkv-node" "$@"\n' >traced
    chmod +x traced
    NOTIFY_SOCKET=$PWD/none NODE_PROGRAM=./traced start_node node2 --join "localhost:$(port_of node1)" --scrub-interval 2s
    wait_ready node1 node2
    wait_until "$E2E_WAIT_SECONDS" ctl leader transfer node2
    ctl put k w
    ctl --endpoints "$(url_of node2)" backup second
    ask node2 /metrics | grep -x 'raftkv_snapshots_installed_total [1-9]'
    start_node node3 --join "$(url_of node1)"
    wait_ready node3
    fill node2
    stop_node node2
    damage_cold node2
    NOTIFY_SOCKET=$PWD/none restart_node node2 --scrub-interval 0
    wait_ready node2
    run ! has_cold node2 # a read that meets the damage starts the repair
    repaired node2
    stop_node node2
    wait_until "$E2E_WAIT_SECONDS" eval '[ "$(grep -c " exit_group(" trace)" = 2 ]'
    assert_equal "$(grep -c ' execve(' trace)" 2 # the repair needs no restart
    unit_allows_trace raftkv
    grep -x accept4 called
}

@test "units: the archiver's command takes and verifies bases, stops cleanly and makes no forbidden call" {
    [ "$RAFTKV_BIN" = "$REPO/build/bin" ] || skip "sanitizers make calls of their own"
    cd "$BATS_TEST_TMPDIR"
    start_node node1
    wait_ready node1
    ctl put k v
    ctl archive key >archive.key
    export RAFTKV_ARCHIVE=archive RAFTKV_ARCHIVE_KEY=archive.key
    RAFTKV_ENDPOINTS=localhost:$(port_of node1) TMPDIR=$PWD OPTIONS='--interval 50ms --base-interval 1s --keep 1s' \
        sh -c "exec strace -D -f -o trace $(sed -n 's/^ExecStart=//p' "$INSTALLED/lib/systemd/system/raftkv-archive.service")" 3>&- &
    helper_pid=$!
    wait_until "$E2E_WAIT_SECONDS" eval 'ctl -o json archive status | jq -es ".[0].lines[0].verified_ms > 0"'
    kill "$helper_pid"
    wait "$helper_pid"
    helper_pid=''
    wait_until "$E2E_WAIT_SECONDS" grep -q ' exit_group(' trace
    unit_allows_trace raftkv-archive
    grep -x connect called
}

# ---- Prometheus

@test "process metrics are what the kernel says" {
    local before=$EPOCHSECONDS
    start_standby node1
    http GET node1 /metrics
    pause_node node1
    cd "/proc/$(pid_of node1)"
    near() { awk -v name="$1" -v want="$2" -v by="$3" '$1 == name { print; ok = ($2 - want) ^ 2 <= by ^ 2 } END { exit !ok }' <<<"$http_body"; }
    local resident=$(($(ps -o rss= "$(pid_of node1)") * 1024))
    near process_resident_memory_bytes $resident $((resident / 4))
    near process_open_fds "$(find fd -type l | wc -l)" 2
    near process_max_fds "$(awk '/open files/ { print $4 }' limits)" 0
    near process_threads "$(awk '/^Threads/ { print $2 }' status)" 1
    near process_cpu_seconds_total "$(awk '{ print ($14 + $15) / 100 }' stat)" 0.1
    near process_start_time_seconds "$before" $((EPOCHSECONDS - before + 1))
    near raftkv_ready 0 0
}

@test "the example of a Prometheus configuration has its rules beside it" {
    cmp "$REPO/examples/deploy/monitoring/alerts.yml" "$INSTALLED/share/raftkv/chart/files/alerts.yml"
}

@test "alerts: each has a test, and comes when it should" {
    command -v promtool || skip "no Prometheus: make deps"
    promtool test rules "$REPO/tests/deploy/alerts.yml"
    assert_equal "$(grep -oP 'alertname: \K\w+' "$REPO/tests/deploy/alerts.yml" | sort -u)" \
        "$(grep -oP 'alert: \K\w+' "$INSTALLED/share/raftkv/alerts.yml" | sort)"
}

finds() { # QUERY
    curl -s "127.0.0.1:$port/api/v1/query" --data-urlencode "query=$1" | grep -q '"result":\[{'
}

@test "Prometheus scrapes a cluster: every panel and rule has its data, and a full disk and dead members are noticed" {
    command -v prometheus || skip "no Prometheus: make deps"
    local port query queries name
    cd "$BATS_TEST_TMPDIR"
    start_cluster 3 --enable-faults
    ask "$(leader)" /metrics | promtool check metrics
    cp "$INSTALLED"/share/raftkv/{prometheus.yml,alerts.yml,dashboard.json} .
    promtool check config prometheus.yml
    sed -i "s/:5001/:$(port_of node1)/; s/:5002/:$(port_of node2)/; s/:5003/:$(port_of node3)/; s/15s/1s/
        1i global: {evaluation_interval: 500ms}" prometheus.yml
    free_port port
    prometheus --config.file=prometheus.yml --storage.tsdb.path=tsdb --web.listen-address="127.0.0.1:$port" 3>&- &
    helper_pid=$!
    wait_until "$E2E_WAIT_SECONDS" finds 'sum(raftkv_voters_up) == 9'
    mapfile -t queries < <(jq -r '.panels[].targets[].expr' dashboard.json | sed 's/$job/raftkv/g; s/$__rate_interval/1m/g')
    [ ${#queries[@]} -ge 20 ]
    for query in "${queries[@]}" $(grep -ohE '(raftkv|process)_\w+' alerts.yml | sort -u); do
        wait_until "$E2E_WAIT_SECONDS" finds "$query"
    done
    wait_until "$E2E_WAIT_SECONDS" finds 'absent(ALERTS{alertname!~"RaftKVDisk.*"})' # the disk is this machine's
    wait_until "$E2E_WAIT_SECONDS" finds 'count(raftkv:resource_seconds and raftkv_slow) == 9'
    ctl --endpoints "$(url_of node1)" fault add disk-full # no write has failed: they are refused before
    wait_until "$E2E_WAIT_SECONDS" finds "ALERTS{alertname='RaftKVCannotWrite'} and on (instance) raftkv_disk_nearly_full == 1"
    kill_node node1
    for name in Down VoterMissing; do
        wait_until "$E2E_WAIT_SECONDS" finds "ALERTS{alertname='RaftKV$name'}"
    done
    kill_node node2
    for name in NoLeader NotReady; do
        wait_until "$E2E_WAIT_SECONDS" finds "ALERTS{alertname='RaftKV$name'}"
    done
}
