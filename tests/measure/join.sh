#!/usr/bin/env bash
# A member joins a cluster that has gigabytes and goes on taking writes: how long until it votes, and
# the longest time in which nobody's write was acknowledged. Also the longest wait for /livez, changes of
# leader, and each node's snapshots and peak memory. Load and probes go on through the clean-up, and
# AFTER seconds (10) more. It fails unless the member votes within ten minutes, one snapshot was enough, and all writes and
# probes were answered. Unless BOUNDS=no, the writes must also keep 99 % of
# their rate in the mean, with no gap over 200 ms, and no wait for /livez over 50 ms. A server that only
# answers is probed too, and a file that is only synced: their waits are the machine's own.
# Usage: tests/measure/join.sh [NODES [DIRECTORY]]; SIZE: bytes of the state (3000000000); RATE: writes a
# second (3000); WRITE: bytes of each (1000); RAFTKV_BIN, RAFTKV_PORT: as with tests/measure/figures.sh. All members share
# the disk of DIRECTORY, which needs room for NODES + 3 times SIZE: /dev/shm, if there is so much memory,
# shows what the programs add to what a disk does.
set -eu

count=${1:-3} size=${SIZE:-3000000000} rate=${RATE:-3000}
# shellcheck source=tests/measure/nodes.bash
. "$(dirname "$0")/nodes.bash" 0 "${2:-}"
tools=$bin/../tests/tools
[[ -x $tools/load && -x $tools/limit ]] || {
    echo "join: tests/tools is not built: make tools" >&2
    exit 1
}

now_ms() { echo $((${EPOCHREALTIME/./} / 1000)); }

# Fifty times a second on one connection, so a pause may be 20 ms longer than the wait that it causes.
probe() { # I
    curl -s --rate 50/s -w '%{stderr}%{http_code} %{time_total}\n' \
        "http://127.0.0.1:$((base + $1))/livez#[1-1000000]" >/dev/null 2>"$dir/livez$1" &
    pids[control + $1]=$!
}

# One byte, fifty times a second; a line for each wait that is the longest so far, in ms.
probe_disk() {
    perl -MIO::Handle -MTime::HiRes=time,sleep -e '
        open my $file, ">", $ARGV[0] or die "$ARGV[0]: $!";
        for ($| = 1; ; sleep 0.02) {
            my $began = time;
            sysseek $file, 0, 0 and syswrite $file, "x" and $file->sync or die "$ARGV[0]: $!";
            my $ms = (time - $began) * 1000;
            printf "%.0f\n", $most = $ms if $ms > $most;
        }' "$dir/synced" >"$dir/syncs" &
    pids[2 * control + 1]=$!
}

longest_wait() { # I; before its first answer a node may not have listened yet
    awk 'NF < 2 { next }
        $1 == 200 { answers++ }
        answers { failed += $1 != 200; if ($2 > most) most = $2 }
        END { if (answers) printf "%.0f ms (%d answers, %d failed)", most * 1000, answers, failed; else printf "unknown" }' "$dir/livez$1"
}

# Asked more often, curl and jq take a good part of a core.
wait_a_second() { # WHAT: is wrong if this goes on
    [ $(($(now_ms) - began)) -lt 600000 ] || {
        sort "$dir"/*.log | tail -n 200 >&2
        echo "join: $1 after 10 minutes; longest sync of one byte: $(tail -n 1 "$dir/syncs") ms" >&2
        exit 1
    }
    sleep 1
}

leaderships() { # NODES
    local i sum=0
    for ((i = 1; i <= $1; i++)); do
        sum=$((sum + $(metric_of $i raft_leaderships_total)))
    done
    echo $sum
}

joiner=$((count + 1)) control=$((count + 2))
require_port $joiner
require_port $control
start_nodes "$count"
fill_bytes "$size"
await_leader $((base + 1))
probe_disk
# Without a log: its writers would wait for the disk that they share with the members. So many that the rate holds
# while a write takes 80 ms.
"$tools/load" write -c 250 -R "$rate" -v "${WRITE:-1000}" /dev/null "$url" >"$dir/load" &
writer=$! loaded=$(now_ms)
pids[0]=$!
sleep 2
leader=$((${url##*:} - base)) led=$(leaderships "$count")
curl -sfi "$url/livez" >"$dir/reply"
"$tools/limit" $((base + control)) "$dir/reply" &
pids[control]=$!
probe $control
probe $leader
began=$(now_ms)
"$bin/raftkv-node" --node-id joiner --port $((base + joiner)) --data-dir "$dir/joiner" --join "$url" \
    2>"$dir/joiner.log" &
pids[joiner]=$!
probe $joiner
until curl -sf --max-time 1 "$url/status" | jq -e '.members[] | select(.name == "joiner" and .role == "voter")' >"$dir/answer"; do
    wait_a_second 'no vote'
done
joined=$(now_ms)
while compgen -G "$dir/*/snapshot.*" >/dev/null; do
    wait_a_second 'the snapshot is not deleted'
done
sleep "${AFTER:-10}"
kill -TERM "$writer"
wait "$writer"
unset 'pids[0]'
loaded_figure() { grep -oP "\b$1=\K\d+" "$dir/load"; }
reached=$(($(loaded_figure acknowledged) * 1000 / ($(now_ms) - loaded)))
echo "$count nodes took in another in $(((joined - began) / 1000)) s, beside $reached writes a second;" \
    "longest gap between acknowledged writes: $(loaded_figure gap_ms) ms"
kill -0 "${pids[2 * control + 1]}" # or its figure is of a part of the run
echo "longest sync of one byte on the same disk: $(tail -n 1 "$dir/syncs") ms"
echo "longest wait for /livez: leader n$leader $(longest_wait $leader), joiner $(longest_wait $joiner)"
echo "and for a server that does nothing else: $(longest_wait $control)"
echo "changes of leader: $(($(leaderships $joiner) - led))"
for ((i = 1; i <= joiner; i++)); do
    [ $i = $joiner ] && name=joiner || name=n$i
    echo "$name: peak memory $(peak_mib $i) MiB;" \
        "snapshots: $(metric_of $i snapshots_sent_total) sent, $(metric_of $i snapshots_installed_total) installed"
done
echo "bytes of each snapshot begun: $(sed -n 's/.*snapshot to be sent.* bytes=//p' "$dir"/*.log | paste -sd' ')"

miss() {
    echo "join: $1" >&2
    exit 1
}
[ "$(metric_of $joiner snapshots_installed_total)" -eq 1 ] || miss "not one snapshot was installed"
[ "$(cat "$dir"/*.log | grep -c 'snapshot to be sent.*to=joiner')" -eq 1 ] || miss "not one snapshot was begun"
grep -q 'unknown=0 failed=0' "$dir/load" || miss "writes were not acknowledged: $(<"$dir/load")"
for i in $leader $joiner; do
    [[ $(longest_wait "$i") == *' 0 failed)' ]] || miss "/livez has failed"
done
[ "${BOUNDS:-}" != no ] || exit 0
[ $((100 * reached)) -ge $((99 * rate)) ] || miss "the writes have not kept their rate"
[ "$(loaded_figure gap_ms)" -le 200 ] || miss "a gap of over 200 ms"
for i in $leader $joiner; do
    [ "$(longest_wait "$i" | cut -d' ' -f1)" -le 50 ] || miss "/livez has taken over 50 ms"
done
