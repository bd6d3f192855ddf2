# raftkv-bench: experiments, the keys with which a run begins, and comparisons of several results.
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

one_node() {
    free_port etcd_port
    start_node n1 --etcd-port "$etcd_port"
    wait_ready
    RAFTKV_ENDPOINTS=$(url_of n1)
    export RAFTKV_ENDPOINTS
}

all_keys() {
    ctl scan --keys-only ''
}

@test "experiment: each load is measured in each round, and summed up" {
    one_node
    bench -w a --keys 50 -c 4,1 --repeat 2 -n 60 --seed 7 -o json >e.json
    jq -e '[.runs[] | [.clients, .connections, .seed]] == [[4, 4, 7], [1, 1, 7], [4, 4, 8], [1, 1, 8]]
        and [.points[] | [.clients, .runs]] == [[1, 2], [4, 2]]
        and (.points[0].operations.all.rate.mean - ([.runs[1, 3].operations.all.rate] | add / 2) | fabs) < 0.01' e.json
    run -9 bench -w put -c 2 --rate 1000,2000 -n 20 --slo 'p50<1us'
    assert_line --regexp '^2000/s, 2 clients +put +[0-9]+/s '
    assert_line --regexp '^SLO +1000/s, 2 clients, run 1 of 1: p50<1us violated'
    bench -w put -c 9 -c 2 -n 5 -o json | jq -e '.clients == 2'
}

@test "experiment: no run finds what an earlier one has left, and other keys stay" {
    local protocol options
    one_node
    ctl put bench/000000000001 other
    ctl put own/name other
    for protocol in "http --key-prefix own/" "etcd --endpoints 127.0.0.1:$etcd_port"; do
        read -ra options <<<"--protocol $protocol -c 2 --repeat 2 -o json"
        bench "${options[@]}" -w delete --keys "$(by_tier 40 2500)" -n 30 | jq -e '[.runs[].operations.delete.absent] == [0, 0]'
        bench "${options[@]}" -w txn -n 30 | jq -e '[.runs[].operations.txn.unmet] == [0, 0]'
        bench "${options[@]}" --ratio insert=1 --keys 5 -n 30 | jq -e '.runs | length == 2'
        assert_equal "$(all_keys)" $'bench/000000000001\nown/name'
    done
    run -2 bench -w put --key-prefix bench/ --repeat 2 -n 5
    assert_output --partial 'an experiment deletes its keys after each run'
    all_keys | bench --key-file - --repeat 2 -n 9 -o json | jq -e '[.runs[] | .keys, .operations.get.absent] == [2, 0, 2, 0]'
    assert_equal "$(ctl get bench/000000000001)" other
}

second_run_writes() { # INDEX: the first run adds 100 puts and one delete to it
    [ "$(curl -sf "$RAFTKV_ENDPOINTS/kv?count" | field .index)" -gt $(($1 + 102)) ]
}

@test "experiment: an interruption keeps the complete runs, and leaves no keys" {
    local pid index ended=0
    one_node
    index=$(curl -sf "$RAFTKV_ENDPOINTS/kv?count" | field .index)
    "$RAFTKV_BIN/raftkv-bench" -w put -c 1 --rate 10000,5 -n 100 -o json >e.json 3>&- &
    pid=$!
    wait_until "$E2E_WAIT_SECONDS" second_run_writes "$index"
    kill "$pid"
    wait "$pid" || ended=$?
    assert_equal "$ended" 10
    jq -e '.ended_early == "interrupted" and [.runs[].rate_wanted] == [10000]' e.json
    assert_equal "$(all_keys)" ''
    run -10 bench compare --worse 10 e.json e.json
    assert_line 'inconclusive: the experiment of e.json ended early'
}

@test "experiment: local nodes are new for each run, and their options are recorded" {
    RAFTKV_READ_MODE=lease RAFTKV_TOKEN=secret bench --local 1 -w txn -c 2 -n 10 --repeat 2 -o json >e.json
    jq -e '[.runs[] | .operations.txn.unmet, .nodes] == [0, 1, 0, 1]
        and (.runs[1].node_variables | contains("RAFTKV_READ_MODE=lease"))' e.json
    run ! grep secret e.json
    assert_equal "$(ls "$TMPDIR")" ''
}

@test "bench: reads find their keys, or the result says that they did not" {
    local workload
    one_node
    run -10 bench -w c --preload 0 -n 20
    assert_line 'raftkv-bench: most operations found no key; --preload writes the keys first'
    run -10 bench -w get -n 20 --slo 'errors<1%'
    for workload in get scan delete; do
        bench -w "$workload" -n 20 -o json | jq -e '.keys_missed and .operations.all.absent == 20'
    done
    bench -w c --key-prefix own/ --keys 30 -n 99 -o json | jq -e '.preload.keys == 30 and .operations.get.absent == 0'
    run -2 bench -w c --key-prefix own/ --keys 30 -n 99
    assert_output --partial -- '--preload 0'
    bench -w c --key-prefix own/ --keys 30 --preload 0 -n 99
    bench -w scan --key-prefix own/ --keys 30 -n 20 -o json | jq -e '.operations.scan.absent == 0'
    bench -w delete --key-prefix own/ --keys 30 -n 40 -o json | jq -e '.operations.delete.absent == 10'
}

# Makes a result of three loads with five runs each, whose P99 at 64 clients is multiplied by $1.
synthetic() {
    jq -n --argjson factor "$1" --arg version "$2" '{tool: "raftkv-bench", runs: [range(5) as $i | (1, 8, 64) as $c
        | {answered: 50000, errors: 0, unknown: 0, rate: (($c | sqrt) * (1000 + 10 * $i)), p50_us: (100 * $c),
            p99_us: ((300 + 5 * $i) * $c * (if $c == 64 then $factor else 1 end))}
        | {version: $version, clients: $c, operations: {put: ., all: .}}]}'
}

@test "compare: several experiments as text and JSON, with a gate" {
    synthetic 1 1 >old.json
    synthetic 1.01 1 >same.json
    synthetic 1.5 2 >new.json
    run -0 bench compare --worse 10 old.json same.json
    assert_line --regexp '^put +P99 +19.8ms ± +3 % +20.0ms ± +3 % +\+1.0 % within the noise$'
    run -9 bench compare --worse 10 old.json same.json new.json
    assert_line 'worse by 50.0 %: put P99 at 64 clients in new.json'
    run -9 bench compare --worse 10 -o json old.json same.json new.json
    jq -e '.gate.outcome == "worse" and .differs == {version: ["1", "1", "2"]}
        and [.results[].points[2].operations.put.p99_us.verdict] == [null, "within the noise", "worse"]' <<<"$output"
    run -0 bench compare old.json new.json
    run -2 bench compare --html ./new.json old.json new.json
    assert_output --partial -- '--html would overwrite the result new.json'
    bench compare --html page.html old.json <(synthetic 1 '<script>')
    run ! grep '<script' page.html
    grep 'version: 1, &lt;script&gt;' page.html
}

# bats test_tags=full
@test "compare: the page draws every result, and a file's name stays text" {
    synthetic 1 1 >old.json
    synthetic 2 '</pre><img src=x>' >'<img src=x>.json'
    run -9 bench compare --worse 10 --html page.html old.json '<img src=x>.json'
    run ! grep '<img' page.html
    HOME=$BATS_TEST_TMPDIR run -0 /usr/bin/python3 -B "$REPO/tests/e2e/report_page.py" "$PWD/page.html"
    assert_line 'result: worse'
    assert_line 'Throughput by number of clients (all operations): in the chart'
    assert_line 'P99 by throughput (all operations): in the chart'
    assert_line 'complaints: 0'
}
