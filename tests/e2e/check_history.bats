# raftkv-check history: verdicts, what it says of violations, how it ends, what it refuses, and its page in a browser.
# tests/tools/history-make.c makes histories whose verdict is known. Those that other projects recorded are no part of this one:
# they are read from the folder ../shared/histories beside the checkout, where it is there.
# shellcheck disable=SC2030,SC2031,SC2154
load helper

RECORDED=$REPO/../shared/histories

check() {
    "$RAFTKV_BIN/raftkv-check" "$@"
}

# write_history NAME: standard input into a file of the test; sets file
write_history() {
    file=$BATS_TEST_TMPDIR/$1
    cat >"$file"
}

stale_read() {
    write_history "$1" <<'END'
{"process":0,"type":"invoke","op":"put","key":"k","value":"old","time":10}
{"process":0,"type":"ok","op":"put","key":"k","time":20}
{"process":0,"type":"invoke","op":"put","key":"k","value":"new","time":30}
{"process":1,"type":"invoke","op":"get","key":"k","time":35}
{"process":0,"type":"ok","op":"put","key":"k","time":40}
{"process":1,"type":"ok","op":"get","key":"k","value":"new","time":50}
{"process":2,"type":"invoke","op":"get","key":"k","time":60}
{"process":2,"type":"ok","op":"get","key":"k","value":"old","time":70}
END
}

# One in porcupine's form; sets kv_file
short_kv() {
    kv_file=$BATS_TEST_TMPDIR/kv.txt
    cat >"$kv_file" <<'END'
{:process 0, :type :invoke, :f :append, :key "0", :value "x 0 0 y"}
{:process 1, :type :invoke, :f :get, :key "0", :value nil}
{:process 0, :type :ok, :f :append, :key "0", :value "x 0 0 y"}
{:process 1, :type :ok, :f :get, :key "0", :value "x 0 0 y"}
END
}

# judged WANT NAME FORMAT FILE: both with the method that is chosen, and by search
judged() {
    local status options
    for options in "" "--format $3 --method search"; do
        status=0
        # shellcheck disable=SC2086
        check history $options "$4" >"$BATS_TEST_TMPDIR/out" 2>&1 || status=$?
        [ "$status" = "$1" ] || fail_with "$2 $options: $status, want $1: $(<"$BATS_TEST_TMPDIR/out")"
    done
}

@test "history: in each form, what the maker makes is linearizable, and what it has spoilt is not" {
    local form format mix keys spoils spoil seed made=$BATS_TEST_TMPDIR/made
    while read -r form format mix keys spoils; do
        for seed in $(sample 1 1 2 3); do
            for spoil in '' $spoils; do
                "$RAFTKV_TEST_TOOLS/history-make" 300 "$keys" "$mix" "$seed" "$form" ${spoil:+"$spoil"} >"$made"
                judged $((${#spoil} ? 9 : 0)) "history-make 300 $keys $mix $seed $form $spoil" "$format" "$made"
            done
        done
    done <<'END'
json json register 3 stale failed unmet
json json indexes 3 stale failed
kv edn appends 5 stale failed
edn edn register 1 stale failed unmet
edn edn register 4 stale failed unmet
edn edn repeated 2
objects json register 1 stale failed unmet
objects json register 4 stale failed unmet
log jepsen register 1 stale failed unmet
log jepsen register 4 stale failed unmet
log jepsen repeated 1
dated jepsen register 2 stale failed unmet
columns jepsen register 1 stale failed unmet
columns jepsen register 4 stale failed unmet
END
}

@test "history: in each of Jepsen's formats, a compare-and-set that failed says nothing about the value" {
    local format line
    while read -r format line; do
        # shellcheck disable=SC2059 # the table holds the formats
        printf "$line\n" invoke write 1 ok write 1 invoke cas '[1,2]' fail cas '[1,2]' >"$BATS_TEST_TMPDIR/failed"
        judged 0 "$line" "$format" "$BATS_TEST_TMPDIR/failed"
    done <<'END'
jepsen INFO  jepsen.util - 0\t:%s\t:%s\t%s
jepsen 0\t:%s\t:%s\t%s
edn {:process 0, :type :%s, :f :%s, :value %s}
json {"process":0,"type":"%s","f":"%s","value":%s}
END
}

@test "history: all recorded histories have the verdicts that are known" {
    local name format verdict want seen=0
    [ -e "$RECORDED/VERDICTS.tsv" ] || skip "there is no folder ../shared/histories beside the checkout"
    while IFS=$'\t' read -r name format verdict; do
        [ "$name" != file ] || continue
        case $verdict in
        linearizable) want=0 ;;
        not-linearizable) want=9 ;;
        *) fail_with "$name: what is $verdict?" ;;
        esac
        case $format in
        jepsen-log) format=jepsen ;;
        edn-*) format=edn ;;
        esac
        judged "$want" "$name" "$format" "$RECORDED/$name"
        seen=$((seen + 1))
    done <"$RECORDED/VERDICTS.tsv"
    [ "$seen" -ge 125 ]
}

@test "history: a violation is shown with the smallest set of operations, and the first return that breaks it" {
    stale_read stale.json
    run check history "$file"
    assert_failure 9
    assert_line --regexp 'stale.json: not linearizable: 4 operations by 3 processes, 0 with an unknown outcome; 1 key checked by unique values \(zones\)$'
    assert_line --regexp '^key "k" \(method zones\): the key must have kept the value of the put of line 1 '
    assert_line 'These 3 of its 4 operations cannot be put in any valid order:'
    assert_line --regexp '^    process 0    lines 1-2 +put "k" "old"$'
    assert_line --regexp '^    process 0    lines 3-5 +put "k" "new"$'
    assert_line --regexp '^  \* process 2    lines 7-8 +get "k" -> "old"$'
    assert_line 'They are linearizable until the operation marked * returns, in line 8.'
    run check history --method search "$file"
    assert_failure 9
    assert_line --partial '1 key checked by trying all orders (search)'
    short_kv
    run check history "$file" "$kv_file"
    assert_failure 9
    assert_line --partial 'kv.txt: linearizable'
}

@test "history: a violation is printed before it is shortened, and a limit that ends the shortening is named" {
    local file=$BATS_TEST_TMPDIR/hard.json line out pid
    # The last get is wrong at a glance; whether the one before it is takes all subsets of the appends.
    jq -nc '(("invoke", "ok") as $type | range(40) | {process: ., $type, op: "append", key: "k", value: "\(.);"}),
        (("7;", "never") | {process: 0, type: ("invoke", "ok"), op: "get", key: "k", value: .})' >"$file"
    exec {out}< <(exec "$RAFTKV_BIN/raftkv-check" history --shorten 1m "$file")
    pid=$!
    read -r -t 30 -u "$out" line
    read -r -t 30 -u "$out" line
    kill "$pid"
    assert_equal "$line" 'key "k" (method search): the get of line 83 read a value that no operation had written'
    run check history --shorten 100ms --json "$BATS_TEST_TMPDIR/result" "$file"
    assert_failure 9
    assert_line -- 'The --shorten limit was reached before the first operation that breaks linearizability was found.'
    assert_equal "$(jq -c '[.breaks_at_line, .shortening_ended_by]' "$BATS_TEST_TMPDIR/result")" '[null,"--shorten"]'
}

@test "history: indexes in the replies are used, and say more than values" {
    write_history lost.json <<'END'
{"process":0,"type":"invoke","op":"put","key":"k","value":"a"}
{"process":0,"type":"ok","version":5}
{"process":0,"type":"invoke","op":"put","key":"k","value":"a"}
{"process":0,"type":"ok","version":4}
END
    run check history "$file"
    assert_failure 9
    assert_line --regexp 'method index\): the put of line 3 has log index 4, but an operation at the later index 5 had returned'
    run check history --method search "$file"
    assert_success
}

@test "history: a method that does not fit is refused, and says why" {
    stale_read stale.json
    run check history --method index "$file"
    assert_failure 2
    assert_output --partial '--method index cannot check this client history: the put of line 1 has no version'
    short_kv
    run check history --method zones "$kv_file"
    assert_failure 2
    assert_output --partial '--method zones cannot check this client history: the append of line 1 is neither put nor get'
}

@test "history: what a limit ends is inconclusive, never ok" {
    local maker=$RAFTKV_TEST_TOOLS/history-make
    "$maker" 20000 10 values >"$BATS_TEST_TMPDIR/long.json"
    run check history --memory 1MiB "$BATS_TEST_TMPDIR/long.json"
    assert_failure 10
    assert_line 'inconclusive: the --memory limit was reached; no violation was found before that'
    "$maker" 300000 10 repeated >"$BATS_TEST_TMPDIR/long.json"
    run check history --time 1ms "$BATS_TEST_TMPDIR/long.json"
    assert_failure 10
    assert_line 'inconclusive: the --time limit was reached; no violation was found before that'
}

@test "history: what the maker makes is linearizable, by every method that its replies allow" {
    local mix
    for mix in values indexes scans repeated; do
        "$RAFTKV_TEST_TOOLS/history-make" 20000 10 "$mix" 7 >"$BATS_TEST_TMPDIR/$mix.json"
        run check history "$BATS_TEST_TMPDIR/$mix.json"
        assert_success
        case $mix in
        values) assert_output --partial '10 keys checked by unique values (zones)' ;;
        indexes) assert_output --partial 'against the log order (index)' ;;
        scans) assert_output --partial '1 key group checked against the log order (index)' ;;
        repeated) assert_output --partial '10 keys checked by trying all orders (search)' ;;
        esac
    done
    # A reply that cannot be, in the middle.
    sed '20001,$ s/\("ok","op":"get",.*"value":\)"v[0-9]*"/\1"v0"/' "$BATS_TEST_TMPDIR/values.json" >"$BATS_TEST_TMPDIR/bad.json"
    run check history "$BATS_TEST_TMPDIR/bad.json"
    assert_failure 9
}

@test "history: what is not a history is refused with file and line" {
    local text want
    while IFS='|' read -r text want; do
        printf '%b' "$text" >"$BATS_TEST_TMPDIR/bad"
        run check history "$BATS_TEST_TMPDIR/bad"
        assert_failure 2
        assert_output --partial "raftkv-check: history: $BATS_TEST_TMPDIR/bad:$want"
    done <<'END'
| the file contains no operations
\n\n| the file contains no operations
hello\n|1: this is not a line of a Jepsen log or history.txt, nor is it JSON or EDN
{"process":1,"type":"invoke","op":"get","key":"k"}\n{"process":1,"ty|2: column 17: the text ends inside a string (the file ends in this line)
{"process":1,"type":"invoke","op":"get","key":"k"}\n{"process":1,"type":"invoke","op":"get","key":"k"}\n|2: process 1 invokes an operation while its operation of line 1 has not returned
{"process":1,"type":"invoke","op":"get","key":"k"}\n{"process":1,"type":"info"}\n{"process":1,"type":"invoke","op":"get","key":"k"}\n|3: process 1 invokes an operation after one with an unknown outcome
[{:process 1, :type :invoke, :f :read, :value nil}\n|2: the file ends, and its vector is not closed
END
    short_kv
    run check history --format json "$kv_file"
    assert_failure 2
    assert_output --partial "kv.txt:1: column 2: expected '\"' to begin a string"
}

@test "history: files, options and outputs that do not work are said, and end with their status" {
    local args want
    stale_read stale.json
    short_kv
    while IFS='|' read -r args want; do
        # shellcheck disable=SC2086
        run check history $args
        assert_failure 2
        assert_output --partial "$want"
    done <<END
|too few arguments
$file.missing|cannot open $file.missing: No such file
$BATS_TEST_TMPDIR|cannot read $BATS_TEST_TMPDIR: Is a directory
--format xml $file|format
--method fast $file|method
--memory 1 $file|memory
--time 5 $file|time
--html x $file $file|--html accepts only one client history, but 2 were given
--json $BATS_TEST_TMPDIR/no/x $file|cannot write $BATS_TEST_TMPDIR/no/x
END
    run check history "$file.missing" "$kv_file"
    assert_failure 2
    assert_output --partial 'kv.txt: linearizable'
    local status=0
    check history "$kv_file" >/dev/full 2>"$BATS_TEST_TMPDIR/err" || status=$?
    [ "$status" = 70 ]
    grep -q 'cannot write the output: No space left' "$BATS_TEST_TMPDIR/err"
    run check history --html /dev/full "$file"
    assert_failure 70
    assert_output --partial 'cannot write /dev/full'
    run check history --json /dev/full "$kv_file"
    assert_failure 70
    run check history - <"$kv_file"
    assert_success
}

# What is said of a file, without its name and the numbers of lines.
findings() {
    sed -E 's/^[^:]*: //; s/lines? [-0-9]+//g; s/  +/ /g'
}

@test "history: the same findings however the file was saved" {
    local row want saved=$BATS_TEST_TMPDIR/saved
    stale_read stale.json
    want=$(check history "$file" | findings)
    for row in "sed 's/$/\r/'" "{ printf '\xef\xbb\xbf'; cat; echo; }" 'iconv -t UTF-16' 'jq -cs .' 'jq .' 'jq -s .' \
        "sed 's/\(process\|time\)\(\":[0-9]*\)/\1\2.0/g'"; do
        eval "$row" <"$file" >"$saved"
        run check history "$saved"
        assert_failure 9
        [ "$(findings <<<"$output")" = "$want" ] || fail_with "$row: $output"
    done
    iconv -t UTF-16LE "$file" >"$saved"
    run check history "$saved"
    assert_failure 2
    assert_output --partial 'saved is not text, because byte 2 is NUL; if it is UTF-16, save it as UTF-8'
}

@test "history: Jepsen's own files of many keys are judged key by key" {
    local read status
    for read in 2 1; do # what was written last, and what nobody wrote to that key
        status=0
        printf '%s\t%s\t%s\t%s\n' 0 :invoke :write '[0 1]' 0 :ok :write '[0 1]' 0 :invoke :write '[7 2]' \
            0 :ok :write '[7 2]' :nemesis :info :start nil 1 :invoke :read '[7 nil]' 1 :ok :read "[7 $read]" \
            >"$BATS_TEST_TMPDIR/history.txt"
        check history "$BATS_TEST_TMPDIR/history.txt" || status=$?
        [ "$status" -eq $((read == 2 ? 0 : 9)) ]
    done
}

@test "history: one in which nothing succeeded is told apart" {
    write_history failed.json <<'END'
{"process":0,"type":"invoke","op":"put","key":"k","value":"1"}
{"process":0,"type":"fail"}
{"process":1,"type":"invoke","op":"get","key":"k"}
END
    run check history "$file"
    assert_success
    assert_line --partial '1 with an unknown outcome; none succeeded, so nothing was checked'
}

@test "history: --json says the same to scripts" {
    stale_read stale.json
    short_kv
    run check history --json - "$file" "$kv_file"
    assert_failure 9
    [ "$(jq -rs '.[0] | "\(.format) \(.result) \(.method) \(.lines) \(.breaks_at_line) \(.smallest)"' <<<"$output")" = \
        'json not linearizable zones [1,3,7] 8 true' ]
    [ "$(jq -rs '.[1] | "\(.format) \(.result) \(.operations)"' <<<"$output")" = 'edn linearizable 2' ]
}

@test "history: the page in a browser: bars in time, the impossible one red, details on hover, nothing from outside" {
    stale_read stale.json
    run check history --html "$BATS_TEST_TMPDIR/page.html" "$file"
    assert_failure 9
    run grep -ciE '<script|https?://|src=|url\(' "$BATS_TEST_TMPDIR/page.html"
    assert_output 0
    HOME=$BATS_TEST_TMPDIR run /usr/bin/python3 -B "$REPO/tests/e2e/history_page.py" "$BATS_TEST_TMPDIR/page.html"
    assert_success
    assert_line 'bars 4, fits 3, shows 3'
    assert_line 'impossible: line 7, red, right of all that returned before'
    assert_line 'hidden before: True'
    assert_line 'get "k" -> "old"'
    assert_line 'process 2, called in line 7 at 60 ns'
    assert_line 'complaints: 0'
}

@test "--initial gives every key a value at the start, and is suggested where it may help" {
    write_history zero.txt < <(printf '0\t%s\t%s\t%s\n' :invoke :read '[1 nil]' :ok :read '[1 0]' \
        :invoke :cas '[2 [0 5]]' :ok :cas '[2 [0 5]]')
    run -9 check history "$file"
    assert_output --partial 'give it with --initial'
    run -0 check history --initial 0 "$file"
    assert_output --partial 'linearizable: 2 operations by 1 process,'
    run -9 check history --initial 1 "$file"
    printf '0\t%s\t:read\t[2 0]\n' :invoke :ok >>"$file"
    run -9 check history --initial 0 --html "$file.html" "$file"
    stale_read stale.jsonl
    run -9 check history "$file"
    [[ $output != *--initial* ]]
    run -9 check history --initial old "$file"
    write_history nil.txt < <(printf '0\t%s\t:read\tnil\n' :invoke :ok)
    run -0 check history --initial nil "$file"
}
