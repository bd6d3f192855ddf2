# shellcheck shell=bash disable=SC2154 # nodes.bash and bench_peers.sh set the variables
# The instruments of bench_peers.sh: two load generators, and what is recorded about them and about the machine.
# Each generator prints its figures as one JSON object, and ends the run if a request has failed.

fail() { # TEXT [FILE]
    echo "${benchmark:-bench-peers}: $1" >&2
    [ $# -lt 2 ] || cat "$2" >&2
    exit 1
}

await_seconds=30
await() { # COMMAND...: until it succeeds, for at most $await_seconds
    local deadline=$((SECONDS + await_seconds))
    until "$@" >"$dir/answer" 2>&1; do
        ((SECONDS < deadline)) || fail "this did not succeed within $await_seconds seconds: $*" "$dir/answer"
        sleep 0.05
    done
}

timed() { # COMMAND...: its output goes to $dir/output, and its CPU time, as a sum for jq, to $dir/cpu
    local TIMEFORMAT='%U + %S'
    { time "$@" >"$dir/output" 2>&1; } 2>"$dir/cpu"
}

# ---- load generators

bench_load() { # STORE OPERATION CONNECTIONS SECONDS [RATE]
    "$tools/bench-load" "${load_options[@]}" "${url##*:}" "$@" 2>"$dir/output" || fail "the load '$*' failed:" "$dir/output"
}

h2load_answers() {
    sed -n 's/^requests:.* \([0-9]*\) succeeded.*/\1/p' "$dir/output"
}

h2load_bytes() { # of all answers
    sed -n 's/^traffic:.*(\([0-9]*\)) data$/\1/p' "$dir/output"
}

h2load_load() { # ARGUMENT...
    if ! timed h2load -t1 -m"$streams" -D "$seconds" "$@" ||
        ! grep -q ' 0 failed, 0 errored, 0 timeout' "$dir/output" || [ "$(h2load_answers)" -eq 0 ]; then
        fail 'requests of h2load failed:' "$dir/output"
    fi
    jq -nc "{requests: $(h2load_answers), seconds: $seconds, load_cpu_s: ($(<"$dir/cpu"))}"
}

# A failed call has HTTP status 200 too, but no message. No answer is shorter than the first, since the numbers in them
# only grow, so the failure shows as missing bytes.
grpc_load() { # CONNECTIONS URL FILE
    local call=(-d "$3" -H 'content-type: application/grpc' -H 'te: trailers' "$2") first all count
    timed h2load -n1 "${call[@]}"
    first=$(h2load_bytes)
    ((first > 0)) || fail "a call of $2 failed:" "$dir/output"
    h2load_load -c"$1" "${call[@]}"
    all=$(h2load_bytes) count=$(h2load_answers)
    ((all >= count * first)) || fail "calls of $2 failed: $count answers have $all bytes, and the first had $first"
}

# ---- records

# Prints the ticks of the machine, the CPU time and peak memory of all servers, and the CPU time of each of their threads.
# The other ticks are those that neither the servers nor this script and its finished children have used.
counters() {
    local pid
    for pid in "${pids[@]}"; do
        printf '%s\n' "/proc/$pid"/{stat,status} "/proc/$pid"/task/*/{comm,schedstat}
    done | awk -v hz="$(getconf CLK_TCK)" -v script="/proc/$$/stat" '
        {
            file = $0
            split(file, part, "/")
            while ((getline <file) > 0) {
                if (part[4] == "stat") { sub(/.*\) /, ""); used += $12 + $13 + $14 + $15 }
                else if ($1 == "VmHWM:") peak += $2
                else if (part[6] == "comm") name[part[5]] = part[5] == part[3] ? "loop" : $1
                else if (part[6] == "schedstat") ns[part[5]] = $1
            }
            close(file)
        }
        END {
            getline <script
            sub(/.*\) /, "")
            ours = used + $12 + $13 + $14 + $15
            getline <"/proc/stat"
            printf "{\"other\":%.0f,", $2 + $3 + $4 + $7 + $8 - ours
            printf "\"ticks\":%.0f,\"stolen\":%.0f,", $2 + $3 + $4 + $5 + $6 + $7 + $8 + $9, $9
            printf "\"cpu\":%f,\"peak\":%.0f,\"threads\":{", used / hz, peak
            for (id in ns) printf "%s\"%s\":{\"name\":\"%s\",\"ns\":%s}", n++ ? "," : "", id, name[id], ns[id]
            print "}}"
        }'
}

# Appends one line to the results. Of the threads with one name, in whichever member, it keeps the busiest.
measure() { # WORK SYSTEM GENERATOR ARGUMENT...
    local pid before
    for pid in "${pids[@]}"; do
        echo 5 >"/proc/$pid/clear_refs" # resets the peak of the resident memory
    done
    before=$(counters)
    "${@:3}" >"$dir/figures"
    jq -c --arg work "$1" --arg system "$2" --argjson round "$round" --argjson a "$before" --argjson b "$(counters)" '
        {kind: "measurement", $round, $work, $system} + . + {
            servers_cpu_s: ($b.cpu - $a.cpu), peak_kib: $b.peak,
            ticks: ($b.ticks - $a.ticks), stolen_ticks: ($b.stolen - $a.stolen), other_ticks: ($b.other - $a.other),
            threads_cpu_s: (reduce ($b.threads | to_entries[]) as {$key, $value} ({};
                .[$value.name] |= ([., ($value.ns - ($a.threads[$key].ns // 0)) / 1e9] | max)))}' \
        "$dir/figures" >>"$results"
    tail -n1 "$results" | jq -r '[.work, .system, .requests / .seconds, 100 * .stolen_ticks / .ticks] | @tsv' |
        awk -F'\t' '{ printf "  %-20s %-18s %7.0f/s  stolen %4.1f%%\n", $1, $2, $3, $4 }'
}

record_machine() {
    local start=$EPOCHREALTIME end
    dd if=/dev/zero of="$dir/synced" bs=4096 count=500 oflag=dsync status=none
    end=$EPOCHREALTIME
    {
        "$bin/raftkv-node" --version | sed -n 1p
        etcd --version | sed -n '1s/ Version://p'
        if [ "$work" = grpc ]; then
            h2load --version
        else
            redis-server --version | sed 's/ server v=\([^ ]*\).*/ \1/'
        fi
    } | jq -Rnc --arg date "$(date -u '+%F %R UTC')" --arg cpu "$(lscpu | sed -n 's/^Model name: *//p' | head -n1)" \
        --arg kernel "$(uname -srm)" --arg file_system "$(df --output=fstype "$dir" | tail -n1)" --arg mode "$work" \
        "{kind: \"run\", \$date, \$mode, seconds: $seconds, rounds: $rounds, streams: $streams, \$cpu, cores: $(nproc),
          \$kernel, \$file_system, sync_ms: (($end - $start) * 1000 / 500), versions: [inputs]}" >"$results"
}
