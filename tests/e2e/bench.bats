# raftkv-bench: every workload on a real node, what comes out, what is refused, and what is counted
# when a node goes away.
# shellcheck disable=SC2030,SC2031,SC2154
load helper

setup() {
    export TMPDIR=$BATS_TEST_TMPDIR/tmp
    mkdir -p "$TMPDIR"
    cd "$BATS_TEST_TMPDIR" || return
}

bench() {
    "$RAFTKV_BIN/raftkv-bench" "$@"
}

twenty_are_there() {
    [ "$(ctl scan --keys-only --limit 20 bench/ | wc -l)" -ge 20 ]
}

one_node() {
    start_node n1
    wait_ready
    RAFTKV_ENDPOINTS=$(url_of n1)
    export RAFTKV_ENDPOINTS
}

@test "bench: every workload is answered, without an error" {
    one_node
    local workload
    bench -w put --preload 200 -n 200 -c 8 >/dev/null
    for workload in put get delete scan conditional mixed a b c d e f; do
        run --separate-stderr bench -w "$workload" --keys 200 -n 300 -c 8 --seed 3 -o json
        assert_success
        jq -e --arg w "$workload" '.workload == $w and .operations.all.total == 300
            and .operations.all.answered == 300 and .operations.all.errors == 0
            and .operations.all.unknown == 0 and .operations.all.p50_us > 0
            and .operations.all.p50_us <= .operations.all.p99_us
            and .operations.all.p99_us <= .operations.all.max_us' <<<"$output" >/dev/null ||
            fail_with "$workload: $output"
    done
    run bench -w mixed --ratio put=1,get=2,delete=1,conditional=1,insert=1,scan=1 -n 700 -o json
    assert_success
    jq -e '.operations | (keys | sort) == (["all", "conditional", "delete", "get", "put", "scan"])' \
        <<<"$output" >/dev/null
}

@test "bench: the counts of txn, counter, watch and lock agree with the store" {
    one_node
    local from
    run bench -w txn --keys 5 -n 200 -c 4 -o json
    assert_success
    jq -e '.operations.txn | .answered == 200 and .unmet == 0' <<<"$output"
    run bench -w txn --keys 5 -n 100 -c 4 -o json # each client first learns the version of its key
    jq -e '.operations.txn | .answered == 100 and .unmet == 4' <<<"$output"
    assert_equal "$(sum_of 'bench/txn-client-' .writes) $(sum_of 'bench/txn-0' .writes)" '296 296'

    run bench -w counter --keys 3 -n 200 -c 4 -t 2 -o json
    jq -e '.operations.add.answered == 200' <<<"$output"
    assert_equal "$(sum_of bench/counter- '.value | tonumber')" 200

    run bench -w watch --watchers 5 --keys 3 -n 100 -c 4 -t 2 --value-size 24..40000 -o json
    jq -e '.operations | .put.answered == 100 and .watch.answered == 500 and .all.errors == 0' <<<"$output"
    assert_equal "$(sum_of bench/watch- .writes)" 100
    curl -sf "$RAFTKV_ENDPOINTS/metrics" | grep -x 'raftkv_watch_events_total 500'

    from=$(curl -sf "$RAFTKV_ENDPOINTS/kv?count" | jq .index+1)
    run bench -w lock -n 60 -c 4 -t 2 -o json
    jq -e '.operations | .lock.answered == 60 and .lock.unmet == 0 and .handover.answered > 30
        and .handover.answered < 60' <<<"$output"
    curl -sf -H 'Accept: application/x-ndjson' "$RAFTKV_ENDPOINTS/watch?prefix=bench/lock-&from=$from&wait=0s" |
        jq -se '[.[].events[]?.op] == [range(60) | "put", "delete"]'
}

sum_of() { # PREFIX FILTER
    curl -sf "$RAFTKV_ENDPOINTS/kv?prefix=$1&max_bytes=1048576" | jq "[.items[] | $2] | add"
}

@test "bench: a workload that cannot run is refused with the reason" {
    local row
    for row in '-w put --watchers 2:--watchers applies' '-w watch --value-size 23:at least 24' \
        '-w lock --preload 1:--preload cannot' '-w txn --history h:--history cannot' \
        '--ratio watch=1:not an operation'; do
        free_port port
        # shellcheck disable=SC2086 # several arguments
        run bench --endpoints "127.0.0.1:$port" ${row%%:*}
        assert_failure 2
        assert_output --partial -- "${row#*:}"
    done
}

@test "bench: the keys are there afterwards, with values of the size that was asked for" {
    one_node
    run bench -w put --preload 20 --keys 20 --key-prefix 'a/b ' --value-size 30..40 -n 50
    assert_success
    assert_line --regexp '^preload +20 keys in [0-9.]+ s, 0 failed$'
    [ "$(ctl scan --keys-only 'a/b ' | wc -l)" -eq 20 ]
    local len
    len=$(ctl get 'a/b 000000000007' | wc -c)
    [ "$len" -ge 30 ]
    [ "$len" -le 40 ]
    printf 'one\ntwo/%%\n' >keys
    bench -w put --key-file keys -n 20 -c 2 --key-order sequential >/dev/null
    ctl get 'two/%' >/dev/null
}

@test "bench: keys that the user has chosen are overwritten only by a workload that is named" {
    local port options
    free_port port
    start_node n1 --etcd-port "$port"
    wait_ready
    export RAFTKV_ENDPOINTS
    RAFTKV_ENDPOINTS=$(endpoints)
    ctl put users/000000000007 real
    echo users/000000000007 >keys
    bench --key-file keys -n 50 -o json | jq -e '.operations | .get.answered == 50 and (has("put") | not)'
    run -2 bench --key-file keys --preload 1 -w get -n 1
    assert_output --partial '--preload would overwrite'
    run -2 bench --key-prefix users/ --keys 8 -n 200
    assert_output --partial 'keys that the load could overwrite'
    for options in '-w b' '-w e' '-w get --preload 8' '--ratio get=1 --preload 8' "--protocol etcd --endpoints 127.0.0.1:$port"; do
        # shellcheck disable=SC2086
        run -2 bench --key-prefix users/ --keys 8 -n 200 $options
        assert_output --partial 'keys that the load could overwrite'
    done
    bench --key-prefix users/ --keys 7 -n 200 >/dev/null
    assert_equal "$(ctl get users/000000000007)" real
    bench --key-prefix users/ --keys 8 -w mixed -n 500 >/dev/null
    assert_equal "$(ctl get users/000000000007 | wc -c)" 100
}

@test "bench: keys from a file that Windows saved, and a word about blanks that may not be meant" {
    one_node
    printf 'saved-1\r\nsaved-2 \r\n\r\n' >keys
    run --separate-stderr bench -w put --key-file keys -n 2 -c 1 --key-order sequential
    assert_success
    [ "$stderr" = 'raftkv-bench: keys: the blank at the end of line 2 is part of the key' ]
    [ "$(ctl scan --keys-only saved-)" = $'saved-1\nsaved-2 ' ]
}

@test "bench: objectives decide the exit code" {
    one_node
    run bench -w put -n 100 --slo 'put.p99<1x'
    assert_failure 2
    run bench -w put -n 100 --slo 'put.p99<100s,errors<=0%,put.rate>0'
    assert_success
    assert_line --regexp '^SLO +put\.p99<100s +held: [0-9.]+(us|ms|s)$'
    run bench -w put -n 100 --slo 'errors<1%,put.p50<1us'
    assert_failure 9
    assert_line --regexp '^SLO +put\.p50<1us +violated: [0-9.]+(us|ms|s)$'
    run bench -w put -n 100 --slo 'errors<1%,get.p99<1s'
    assert_failure 10
    assert_line --regexp '^SLO +get\.p99<1s +inconclusive: -$'
}

@test "bench: --csv, --hdr and --html" {
    one_node
    run bench -w a --preload 100 --time 2s --warmup 1s --rate 200 --arrivals poisson \
        --csv f.csv --hdr f.hdr --html f.html
    assert_success
    assert_line --regexp '^measured +2\.0 s, after 1\.0 s of ramp and warm-up, whose [0-9]+ answers do not count$'
    assert_line --regexp '^schedule +[0-9]+ requests due, [0-9]+ begun in time'
    [ "$(head -1 f.csv)" = from_s,length_s,phase,answered,rate,errors,unknown,p50_us,p95_us,p99_us,p999_us,max_us ]
    grep -q ',warm-up,' f.csv
    grep -q ',measured,' f.csv
    [ "$(wc -l <f.csv)" -ge 4 ]
    grep -qE '^ +[0-9.]+ 0\.5[0-9]* +[0-9]+ +[0-9.]+$' f.hdr
    grep -q '^#\[Max     = ' f.hdr
    [ -s f.hdr.put ]
    [ -s f.hdr.get ]
    [ ! -e f.hdr.scan ]
    grep -q '</html>' f.html
    HOME=$BATS_TEST_TMPDIR run /usr/bin/python3 -B "$REPO/tests/e2e/report_page.py" "$PWD/f.html"
    assert_success
    assert_line --regexp '^command: raftkv-bench .*--html f.html$'
    assert_line 'Answers and failures per second: in the chart'
    assert_line 'Latency over time: in the chart'
    assert_line 'Latency by percentile: in the chart'
    assert_line 'complaints: 0'
    run ! grep -qE 'src=|href=|<script|https?:' f.html
    run bench -w put -n 10 --csv /nonexistent/f.csv
    assert_failure 2
    assert_output --partial '--csv: /nonexistent/f.csv: No such file or directory'
}

@test "bench: a report goes through a named pipe" {
    one_node
    mkfifo pipe
    timeout 60 cat pipe >f.html 3>&- &
    timeout -s KILL 60 "$RAFTKV_BIN/raftkv-bench" -w put -n 10 --html pipe
    wait $!
    grep -q '</html>' f.html
}

@test "bench: a signal ends the wait for the reader of a pipe" {
    local pid ended=0
    one_node
    mkfifo pipe
    timeout -k 10 60 "$RAFTKV_BIN/raftkv-bench" -w put -n 10 --csv f.csv --html pipe 3>&- &
    pid=$!
    wait_until "$E2E_WAIT_SECONDS" test -s f.csv
    kill "$pid"
    wait "$pid" || ended=$?
    assert_equal "$ended" 143
}

@test "bench: a history waits for the reader of its pipe, or for a signal" {
    one_node
    mkfifo pipe
    run timeout -k 10 1 "$RAFTKV_BIN/raftkv-bench" -w put -n 10 --history pipe
    assert_failure 124
    timeout 60 cat pipe >history.json 3>&- &
    timeout -s KILL 60 "$RAFTKV_BIN/raftkv-bench" -w put -n 10 --history pipe
    wait $!
    assert_equal "$(grep -c '"invoke"' history.json)" 10
}

@test "bench: a signal ends it while the reader of its history takes nothing" {
    local pid reader ended=0
    mkfifo pipe
    exec {reader}<>pipe
    # One line is more than the pipe holds.
    timeout -k 30 60 "$RAFTKV_BIN/raftkv-bench" --local 1 -w put -c 1 --value-size 1MiB -d 1h --history pipe 2>said 3>&- &
    pid=$!
    read -rn1 -t "$E2E_WAIT_SECONDS" -u "$reader"
    kill "$pid"
    wait "$pid" || ended=$?
    assert_equal "$ended" 70
    grep 'cannot write the client history: Operation canceled' said
    assert_equal "$(ls "$TMPDIR")" ''
}

@test "bench: a history that cannot be written ends the load, with the cause" {
    mkfifo pipe
    timeout 60 head -c1 pipe >/dev/null 3>&- &
    run timeout -s KILL 60 "$RAFTKV_BIN/raftkv-bench" --local 1 -d 1h --history pipe
    assert_failure 70
    assert_output --partial 'cannot write the client history: Broken pipe'
    assert_equal "$(ls "$TMPDIR")" ''
}

connected() { # N: to n1, besides us
    [ "$(curl -s "$RAFTKV_ENDPOINTS/metrics" | awk '$1 == "raftkv_connections" { print $2 }')" -gt "$1" ]
}

@test "bench: every client asks, on a connection of its own" {
    one_node
    bench -w get -c 300 -n 600 --history many.json
    [ "$(jq -s 'map(select(.type == "invoke").process) | unique | length' many.json)" -eq 300 ]
    "$RAFTKV_BIN/raftkv-bench" -w get -c 300 -d 60s >/dev/null 2>&1 3>&- & # a function's pid is its shell's
    echo $! >>"$BATS_TEST_TMPDIR/scripted.pids"
    wait_until "$E2E_WAIT_SECONDS" connected 300
}

@test "bench: a history that raftkv-check judges" {
    one_node
    run bench -w mixed --ratio put=3,get=4,delete=1,conditional=2 --keys 20 --preload 10 -n 2000 -c 8 \
        --history h.json
    assert_success
    run "$RAFTKV_BIN/raftkv-check" history h.json
    assert_success
    assert_output --regexp '^h.json: linearizable: [0-9]+ operations by [0-9]+ processes'
    [ "$(jq -s 'map(select(.type == "invoke" and .op == "put")) | length' h.json)" -gt 300 ]
    jq -es '(map(select(.op == "cas")) | length > 0) and (map(.time) | . == sort)' h.json >/dev/null
    # A value that was never written must be seen.
    jq -c 'if .op == "get" and .type == "ok" and .value != null then .value = "nobody" else . end' h.json >bad.json
    run "$RAFTKV_BIN/raftkv-check" history bad.json
    assert_failure 9
    run bench -w e -n 10 --history x.json
    assert_failure 2
    assert_output --partial '--history cannot record range scans'
}

@test "bench: compare" {
    one_node
    bench -w put -n 1000 -c 4 -o json | jq '.limited_by_bench = false' >a.json
    bench -w put -n 200 -c 8 -o json >b.json
    run bench compare a.json b.json
    assert_success
    assert_line --regexp '^differs +clients: 4, 8$'
    assert_line --regexp '^put +P99 +[0-9.]+(us|ms|s) +[0-9.]+(us|ms|s) +[+-][0-9.]+ %$'
    run bench compare --worse 0 a.json a.json
    assert_success
    jq '.operations.put.p99_us *= 3' a.json >worse.json
    run bench compare --worse 150 a.json worse.json
    assert_failure 9
    assert_line 'worse by 200.0 %: put P99'
    run bench compare --worse 250 a.json worse.json
    assert_success
    echo '{}' >none.json
    run bench compare a.json none.json
    assert_failure 2
    assert_output 'raftkv-bench: compare: none.json: this is not a result of raftkv-bench -o json'
    run bench compare a.json nonexistent.json
    assert_failure 2
    run bench compare a.json
    assert_failure 2
}

@test "bench: --local starts nodes, and leaves nothing" {
    run env -u RAFTKV_ENDPOINTS "$RAFTKV_BIN/raftkv-bench" --local 3 --target leader -w a --preload 50 -n 500 -c 8 -o json
    assert_success
    jq -e '.local == 3 and .target == "leader" and .operations.all.answered == 500 and .preload.keys == 50' \
        <<<"$output" >/dev/null
    [ -z "$(find "$TMPDIR" -name 'raftkv-bench-*')" ]
    [ "$(pgrep -fc "raftkv-node .*$TMPDIR" || true)" -eq 0 ]
}

@test "bench: nobody there, or nobody who serves" {
    local port
    free_port port
    run bench --endpoints "http://127.0.0.1:$port" -n 10
    assert_failure 4
    assert_output --partial "127.0.0.1"
    [ "${#lines[@]}" -eq 1 ]
}

@test "bench: a node that is killed under load" {
    one_node
    bench -w put -c 16 --time 6s --timeout 1s -o json >result.json 2>errors &
    local pid=$!
    # Some puts are answered; those that come to a node that stands still are under way when it dies.
    wait_until "$E2E_WAIT_SECONDS" twenty_are_there
    pause_node n1
    sleep 0.2
    kill_node n1
    wait "$pid"
    jq -e '.operations.put | .answered > 0 and .unknown >= 1 and .unknown_kinds.no_reply >= 1
        and .errors >= 1 and .error_kinds.unreachable >= 1
        and .total == .answered + .errors + .unknown' result.json
}

@test "bench: interrupted, it says what it has" {
    one_node
    "$RAFTKV_BIN/raftkv-bench" -w put -c 4 --time 100s -o json >result.json 2>errors &
    local pid=$! status=0
    wait_until "$E2E_WAIT_SECONDS" twenty_are_there
    kill -TERM "$pid"
    wait "$pid" || status=$?
    [ "$status" -eq 10 ]
    grep -q '^raftkv-bench: interrupted$' errors
    jq -e '.ended_early == "interrupted" and .operations.put.answered > 0 and .measured_s < 60' result.json
    jq -e '.thread_cpu + .thread_waited > 0' result.json
}

@test "bench: it knows when it waits for a core" {
    local core hog
    [ -e /proc/self/schedstat ] || skip "this kernel does not tell how long a thread waits"
    one_node
    core=$(awk -F '[\t,-]' '/^Cpus_allowed_list/ { print $2 }' /proc/self/status)
    taskset -c "$core" timeout 60 yes >/dev/null 3>&- 4>&- &
    hog=$!
    run --separate-stderr taskset -c "$core" nice -n 5 "$RAFTKV_BIN/raftkv-bench" -w get -c 16 --time 1s -o json
    kill "$hog"
    assert_success
    jq -e '.thread_cpu < 0.9 and .thread_waited >= 0.1 and .limited_by_bench' <<<"$output"
}

@test "bench: what is wrong with the command line is named" {
    local row want
    while IFS='|' read -r row want; do
        # shellcheck disable=SC2086
        run bench $row
        assert_failure 2
        assert_output --partial "$want"
        [ "${#lines[@]}" -eq 1 ]
    done <<'END'
--nonsense|--nonsense
-w x|-w: 'x' is not one of put, get
-w put --ratio get=1|--ratio applies only to --workload mixed, not put
-w mixed --ratio get|'get' is not of the form OPERATION=WEIGHT
-w mixed --ratio fly=1|'fly' is not an operation
-w mixed --ratio get=0|gives no operation a weight
--value-size 9..3|--value-size: '9..3' is neither
--value-size x|--value-size: 'x' is neither
--value-size 5 --history h|--value-size: --history needs values of at least
--slo put.p99|--slo: 'put.p99': expected METRIC<VALUE
--preload 5 --keys 3|--preload must not exceed --keys, which is 3
--key-file nonexistent|nonexistent: No such file
--key-file k --csv ./k|--csv would overwrite the file of --key-file
--history both --html both|--html would overwrite the file of --history
--key-file x --keys 3|--key-file and --keys cannot be used together
-t 9 -c 3|--threads must not exceed --clients
-c 0|--clients: '0' is not a whole number from 1
--seed 0|--seed: '0' is not a positive number
--local 1 --endpoints http://127.0.0.1:1|either --endpoints or --local
--node-program x|--node-program applies only with --local
--local 1 --node-program nonexistent|--node-program: nonexistent
--consistency eventual|--consistency
-c 1,,2|--clients: '' is not a whole number
-r 5,x|--rate: 'x' is not a whole number
-c 4,4|the list has 4 twice
-c 1,2 -r 1,2|only one of --clients and --rate
-c 8,1 -t 2|--threads must not exceed --clients
--repeat 2 --csv f|--csv describes a single run
--repeat 2 --history f|--history describes a single run
--repeat 2 -w put --key-file k|an experiment cannot write the keys of --key-file
compare a b c d e f g|unexpected argument "g"
frob|unknown command 'frob'
-n 5 compare a b|put the options after the command 'compare'
compare a|too few arguments
END
    run bench --help
    assert_success
    assert_line --regexp '^  compare '
    run bench --version
    assert_success
}

@test "bench: a preload whose writes fail makes the result inconclusive" {
    start_node n1 --max-value-size 1KiB
    wait_ready
    run -10 bench --endpoints "$(url_of n1)" -w get --preload 5 --value-size 2000 -n 20
    assert_output --partial '5 writes of the preload failed'
}
