#!/usr/bin/env bash
# A tour of RaftKV: starts three nodes in a temporary directory, stores a few thousand keys, kills the
# leader, and verifies that the data, a watch, a lock and a list of servers have all survived. It then damages a
# file of one node, and watches that node repair itself.
#
# usage: demo.sh
#
# It takes under a minute, stops only the processes that it started, and leaves no files behind.
# The data is the source tree itself: "file/PATH" holds a file, and "line/PATH:NUMBER" one of its lines.
set -eu

help() { sed -n '2,/^[^#]/s/^# \?//p' "$0"; }

usage_error() {
    echo "demo.sh: $1" >&2
    help | sed -n '/^usage:/,/^$/{/./p}' >&2
    exit 2
}

case ${1:-} in
-h | --help)
    help
    exit 0
    ;;
--) shift ;;
-?*) usage_error "unknown option $1" ;;
esac
[ $# -eq 0 ] || usage_error "unexpected argument '$1'"

here=$(cd "$(dirname "$0")" && pwd)
export RAFTKV_BIN=${RAFTKV_BIN:-$here/../build/bin}
export LC_ALL=C
work=$(mktemp -d "${TMPDIR:-/tmp}/raftkv-demo.XXXXXX")
cluster=$work/cluster
began=$EPOCHREALTIME

since() { awk "BEGIN { printf \"%.$2f\", $EPOCHREALTIME - $1 }"; }
say() { printf '[%5s s] %s\n' "$(since "$began" 1)" "$*"; }
show() { sed 's/^/          | /'; }
ctl() { "$RAFTKV_BIN/raftkv-ctl" "$@"; }
nodes() { "$here/cluster.sh" "$@" "$cluster"; }

die() {
    say "FAILED: $*" >&2
    exit 1
}

# Cleans up on every exit, even if standard output is closed or a second signal arrives.
interrupted=
finish() {
    local status=$?
    trap '' INT TERM HUP PIPE
    set +e
    # shellcheck disable=SC2046 # process ids
    kill $(jobs -pr) 2>/dev/null
    wait
    [ ! -e "$cluster/node3.port" ] || nodes stop
    if [ -n "$interrupted" ]; then
        say "interrupted: stopped the nodes, and cleaned up" >&2
    elif [ $status -ne 0 ]; then
        echo "demo.sh: the demo failed; the nodes' logs end as follows:" >&2
        tail -n 10 "$cluster"/*.log >&2
    fi
    rm -rf "$work"
    exit $status
}
trap finish EXIT
trap 'interrupted=1; exit 130' INT
trap 'interrupted=1; exit 143' TERM
trap 'interrupted=1; exit 129' HUP

# await MESSAGE COMMAND...: repeats the command until it succeeds, and fails after 30 seconds.
await() {
    local what=$1 deadline=$((SECONDS + 30))
    shift
    until "$@"; do
        [ $SECONDS -lt $deadline ] || die "$what"
        sleep 0.05
    done
}

# Lists the files to store, copies them in case they are edited meanwhile, and writes the expected scan output.
prepare() {
    (
        cd "$here/.."
        find lib cmd tests examples -type f -size +0 -size -500k \
            \( -name '*.[ch]' -o -name '*.sh' -o -name '*.bats' \) | sort
    ) >"$work/files"
    mkdir "$work/tree"
    tar -C "$here/.." -cf - -T "$work/files" | tar -C "$work/tree" -xf -
    cd "$work/tree"
    # Take the largest files until they have 4000 lines together.
    xargs wc -l <"$work/files" | grep -v ' total$' | sort -k1,1nr |
        awk '{ if (lines < 4000) { print $2; lines += $1 } }' >"$work/lined"
    # shellcheck disable=SC2016 # awk expands
    xargs awk '/[^ \t]/ && !/\t/ { printf "line/%s:%05d\t%s\n", FILENAME, FNR, $0 }' \
        <"$work/lined" | sort >"$work/lines"
}

# write_config ENDPOINTS: prints a curl configuration that spreads the writes over the three nodes.
write_config() {
    local urls
    IFS=, read -ra urls <<<"$1"
    awk -v top="$work/tree" -v a="${urls[0]}" -v b="${urls[1]}" -v c="${urls[2]}" '
        function begin(key) {
            if (n++)
                print "next"
            url = n % 3 == 0 ? a : n % 3 == 1 ? b : c
            printf "url = \"%s/kv/%s\"\noutput = /dev/null\n", url, key
            print "header = \"Expect:\"\nwrite-out = \"%{http_code}\\n\""
        }
        FILENAME ~ /files$/ {
            begin("file/" $0)
            printf "upload-file = \"%s/%s\"\n", top, $0
            next
        }
        {
            tab = index($0, "\t")
            value = substr($0, tab + 1)
            gsub(/\\/, "&&", value)
            gsub(/"/, "\\\\&", value)
            begin(substr($0, 1, tab - 1))
            printf "request = PUT\ndata-raw = \"%s\"\n", value
        }' "$work/files" "$work/lines"
}

check_everything() { # [OPTION]... of raftkv-ctl
    ctl "$@" scan line/ >"$work/scanned"
    cmp -s "$work/lines" "$work/scanned" || die "lines differ from the source tree"
    ctl "$@" scan --keys-only file/ | sed 's/^file.//' >"$work/scanned"
    cmp -s "$work/files" "$work/scanned" || die "file names differ from the source tree"
    local file
    while read -r file; do
        ctl "$@" get "file/$file" | cmp -s - "$work/tree/$file" || die "$file differs"
    done < <(shuf -n 20 --random-source=<(yes) "$work/files")
}

flip_bit() { # FILE OFFSET
    local byte
    byte=$(od -An -tu1 -j "$2" -N 1 "$1")
    printf '%b' "\\0$(printf %o $((byte ^ 1)))" | dd of="$1" bs=1 seek="$2" conv=notrunc status=none
}

say "starting three nodes in $cluster"
nodes start >"$work/started" 2>&1 || die "$(<"$work/started")"
RAFTKV_ENDPOINTS=$(nodes endpoints)
export RAFTKV_ENDPOINTS
say "the cluster has formed:"
ctl status | show

prepare
count=$(cat "$work/files" "$work/lines" | wc -l)
say "storing $count keys: $(wc -l <"$work/files") files of the source tree and" \
    "$(wc -l <"$work/lines") of their lines, spread over all three nodes"
write_config "$RAFTKV_ENDPOINTS" >"$work/config"
loading=$EPOCHREALTIME
bad=$(curl --noproxy '*' --no-progress-meter --parallel --parallel-max 32 -K "$work/config" 2>&1 |
    grep -cvx 200) || true
[ "$bad" = 0 ] || die "$bad of the writes failed"
say "all writes are committed, each on a majority of the disks, after $(since "$loading" 1) s"

file=$(head -n 1 "$work/files")
ctl get "file/$file" | cmp - "$work/tree/$file"
say "raftkv-ctl get file/$file returns the file, byte for byte"
say "raftkv-ctl scan file/lib/base/ --keys-only --limit 5:"
ctl scan file/lib/base/ --keys-only --limit 5 | show
check_everything
say "a scan of all keys matches the source tree"

version=$(ctl put greeting hello)
status=0
ctl put --if-absent greeting again 2>/dev/null || status=$?
[ $status -eq 3 ] || die "put --if-absent did not fail for an existing key"
ctl put --if-version "$version" greeting 'hello again' >/dev/null
say "put greeting: version $version; --if-absent now fails with exit status 3," \
    "and --if-version $version succeeds"

leader=$(ctl leader)

# The watch and the holder of the lock connect to the leader, which is about to die.
leader_first=$(ctl -o json status | jq -r '.leader as $l | .members | sort_by(.name != $l) | map(.url) | join(",")')
"$RAFTKV_BIN/raftkv-ctl" --endpoints "$leader_first" watch job/ --from 0 --limit 3 >"$work/events" &
watcher=$!
mkfifo "$work/proceed"
exec 5<>"$work/proceed"
# shellcheck disable=SC2016 # the inner shell expands it
"$RAFTKV_BIN/raftkv-ctl" --endpoints "$leader_first" lock lock/job --value worker-1 -- bash -ec '
    "$0" put job/step "begun by worker-1"
    read -r
    "$0" put job/step "finished by worker-1"' "$RAFTKV_BIN/raftkv-ctl" <&5 >/dev/null &
holder=$!
await "the watch did not report the holder's first write" test -s "$work/events"
token=$(ctl -o json get lock/job | jq .version)
say "worker-1 runs under raftkv-ctl lock lock/job, with the fencing token $token;" \
    "raftkv-ctl watch job/ follows its work"

# Service discovery, as in raftkv-apps(7). A sleep stands for each server.
servers=()
for server in 10.0.0.8:80 10.0.0.9:80; do
    "$RAFTKV_BIN/raftkv-ctl" --endpoints "$leader_first" put --ttl 10s "svc/web/$server" "$server" -- sleep 600 2>>"$work/notes" &
    servers+=($!)
done
"$RAFTKV_BIN/raftkv-ctl" --endpoints "$leader_first" watch svc/web/ --state -- jq -r '[.[]] | join(" ")' >"$work/servers" 2>>"$work/notes" &
discovery=$!
servers_are() { [ "$(tail -n 1 "$work/servers")" = "$1" ]; }
await "the servers were not discovered" servers_are '10.0.0.8:80 10.0.0.9:80'
say "two servers run under raftkv-ctl put --ttl 10s svc/web/ADDRESS, and raftkv-ctl watch svc/web/ --state lists them:"
tail -n 1 "$work/servers" | show

killed=$EPOCHREALTIME
nodes kill "$leader"
say "kill -9 of the leader, $leader"
version=$(ctl put after-the-kill yes)
say "the next write was committed $(since "$killed" 2) s after the kill, as version $version;" \
    "the leader is now $(ctl leader)"
[ "$(ctl get greeting)" = 'hello again' ] || die "greeting is lost"
check_everything
say "all $count keys are still there and match the source tree"

status=0
ctl lock lock/job --wait 0 -- true 2>"$work/refused" || status=$?
[ $status -eq 3 ] || die "the lock did not survive the leader"
say "the lock has survived, so a second worker is refused:"
show <"$work/refused"
echo >&5
wait $holder || die "worker-1 lost its lock"
status=0
ctl --if "lock/job=$token" put job/step "too late" 2>"$work/refused" || status=$?
[ $status -eq 3 ] || die "a write with an old fencing token was applied"
say "worker-1 has finished and released the lock, so a late write with its token is refused:"
show <"$work/refused"
ctl delete job/step >/dev/null
wait $watcher || die "the watch failed"
[ "$(cut -f 2,4 "$work/events")" = $'put\tbegun by worker-1\nput\tfinished by worker-1\ndelete' ] ||
    die "the watch reported other events: $(<"$work/events")"
say "the watch has moved to another node, and reported each change exactly once:"
show <"$work/events"

kill "${servers[1]}"
await "the stopped server is still listed" servers_are 10.0.0.8:80
say "one server has stopped, and the list has only the other, whose key has survived the leader:"
tail -n 1 "$work/servers" | show
kill "${servers[0]}" $discovery
wait "${servers[@]}" $discovery || true

RAFTKV_SCRUB_INTERVAL=1s nodes restart "$leader"
caught_up() {
    ctl -o json status | jq -e '.index.commit as $c | .members | all(.reachable and .match >= $c)' \
        >/dev/null
}
await "$leader did not catch up" caught_up
say "$leader is back and has caught up:"
ctl status | show

# The latest writes are only in the node's log and memory, until a request for their digest moves them to its state file.
url=$(ctl -o json status | jq -r --arg name "$leader" '.members[] | select(.name == $name).url')
index=$(ctl -o json status | jq .index.commit)
ask() { curl --noproxy '*' -fs --max-time 2 "$url$1"; }
metric() { ask /metrics | awk -v name="$1" '$1 == name { value = $2 } END { printf "%d", value }'; }
stored() { ask "/node?digest_at=$index" >/dev/null && [ "$(metric raftkv_checkpointed_index)" -ge "$index" ]; }
await "$leader did not write its state file" stored
state=$(echo "$cluster/$leader.raftkv"/kv.*.db)
logged=$(wc -l <"$cluster/$leader.log")
flipped=$EPOCHREALTIME
flip_bit "$state" $(($(stat -c %s "$state") / 2))
say "flipped one bit in ${state#"$cluster/"}; the node verifies its files every second here, and daily by default"
repair_log() {
    tail -n "+$((logged + 1))" "$cluster/$leader.log" |
        grep -E ' (scrub found damage|state fetched|state repaired|kv.db is repaired) ' |
        sed "s/^[^ ]* [a-z]* //; s/ node=[^ ]*//; s/^\\(state repaired\\).*/\\1/; s|$cluster/||" | uniq
}
healed() { repair_log | grep -q repaired && ask /readyz >/dev/null; }
await "$leader did not repair itself" healed
say "$leader has repaired itself after $(since "$flipped" 1) s, without a command; its log says:"
repair_log | show
await "$leader did not catch up" caught_up
check_everything --endpoints "$url" --consistency stale
say "its own copy of all $count keys matches the source tree again"

ctl delete greeting after-the-kill >/dev/null
nodes stop
say "stopped all three nodes"
rm -rf "$work"
say "done, and cleaned up"
