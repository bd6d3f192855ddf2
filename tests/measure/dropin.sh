#!/usr/bin/env bash
# Measures raftkv-etcd in the place of etcd. It needs etcd, etcdctl and etcdutl of release 3.5 on PATH.
#
#     dropin.sh convert|maintain|shrink|large [DIRECTORY]
#
# convert   Three members convert MIB (1024) of data. That is compared with restoring and starting three members of etcd
#           from the same snapshot. Each time ends when all three serve.
# maintain  P99 of RATE (1000) writes a second on three members with MIB of data: alone, during Snapshot, and during
#           the Defragment that follows a delete of half of the data.
# shrink    The CPU time in which one member frees the oldest three quarters of 50 MB and of 400 MB of history.
# large     One member gets MIB (16384) of data and restarts, and a new member replaces it. Prints their peak memory.
#
# VALUE (4000) is the size of the values, and ROUNDS (3) repeats the first three parts.
set -eu -o pipefail
# shellcheck source=tests/measure/nodes.bash
. "$(dirname "$0")/nodes.bash"
export VALUE=${VALUE:-4000} no_proxy=127.0.0.1

client_url() { echo "http://127.0.0.1:$((base + $1))"; }
peer_url() { echo "http://127.0.0.1:$((base + 10 + $1))"; }
ectl() { etcdctl --endpoints "$(client_url "$1")" --command-timeout 30m "${@:2}"; }
now_ms() { date +%s%3N; }

set_list() { # MEMBER...
    local i
    list=
    for i; do list+=${list:+,}n$i=$(peer_url "$i"); done
}

launch() { # PROGRAM MEMBER [FLAG...]
    require_port "$2"
    require_port $((10 + $2))
    "$1" --name "n$2" --data-dir "$dir/n$2" --initial-cluster "$list" \
        --{listen,advertise}-client-urls="$(client_url "$2")" \
        --{listen,initial-advertise}-peer-urls="$(peer_url "$2")" "${@:3}" 2>>"$dir/n$2.log" &
    pids[$2]=$!
}

await() { # MEMBER COMMAND...: fails if the member exits first
    until "${@:2}" >"$dir/answer" 2>&1; do
        kill -0 "${pids[$1]}" || { tail "$dir/n$1.log" >&2 && exit 1; }
        sleep 0.1
    done
}

serves() { curl -sf --max-time 1 "$(client_url "$1")/v3/kv/range" -d '{"key":"AA=="}'; }

start_all() { # PROGRAM MEMBER...
    local i
    for i in "${@:2}"; do launch "$1" "$i"; done
    for i in "${@:2}"; do await "$i" serves "$i"; done
}

end_all() {
    kill -KILL "${pids[@]}"
    wait 2>/dev/null || true
    pids=()
    rm -r "$dir"/n?
    sync -f "$dir"
}

start_filled() { # MIB MEMBER...
    set_list "${@:2}"
    start_all "$bin/raftkv-etcd" "${@:2}"
    await_leader $((base + 1))
    fill_bytes $(($1 << 20))
    compact
}

compact() { ectl 1 compact "$(ectl 1 put last x -w json | jq .header.revision)" >"$dir/answer"; }
count() { ectl "$1" get --prefix '' --limit 1 --keys-only -w json | jq .count; }

restore_all() {
    local i restores=()
    for i in 1 2 3; do
        etcdutl snapshot restore "$dir/snapshot.db" --name "n$i" --data-dir "$dir/n$i" --initial-cluster "$list" \
            --initial-advertise-peer-urls "$(peer_url "$i")" >"$dir/n$i.log" 2>&1 &
        restores+=($!)
    done
    for i in "${restores[@]}"; do wait "$i"; done
}

part_convert() {
    local round began etcd_ms keys ms
    start_filled "${MIB:-1024}" 1
    keys=$(count 1)
    ectl 1 snapshot save "$dir/snapshot.db" >"$dir/answer" 2>&1
    end_all
    set_list 1 2 3
    for ((round = 0; round < ${ROUNDS:-3}; round++)); do
        began=$(now_ms)
        restore_all
        start_all etcd 1 2 3
        etcd_ms=$(($(now_ms) - began))
        kill -KILL "${pids[@]}"
        wait 2>/dev/null || true
        began=$(now_ms)
        start_all "$bin/raftkv-etcd" 1 2 3
        ms=$(($(now_ms) - began))
        [ "$(count 3)" = "$keys" ]
        printf '%d keys in %d MiB: etcd %d ms, conversion %d ms, ratio %s (target: at most 3); peak %d, %d and %d MiB\n' \
            "$keys" $(($(stat -c %s "$dir/snapshot.db") >> 20)) "$etcd_ms" "$ms" "$(jq -n "100 * $ms / $etcd_ms | round / 100")" \
            "$(peak_mib 1)" "$(peak_mib 2)" "$(peak_mib 3)"
        end_all
    done
}

p99_during() { # COMMAND...
    local writer began
    "$bin/raftkv-bench" --endpoints "$url" --target leader -w put -c 64 --keys 1000 --value-size 100 --rate "${RATE:-1000}" \
        --time 30m --timeout 60s -o json >"$dir/load.json" 2>"$dir/load.log" &
    writer=$! began=$(now_ms)
    "$@" >"$dir/answer" 2>&1
    kill -TERM "$writer"
    wait "$writer" || true
    jq -j --arg what "$1" --argjson ms $(($(now_ms) - began)) \
        '.operations.put | "\($what): \(.p99_us / 1000) ms, \(.errors) errors in \($ms) ms; "' "$dir/load.json"
}

alone() { sleep 10; }
snapshot() { ectl 1 snapshot save "$memory/snapshot.db"; } # a backup does not go to the members' disk
defragment() { compact && ectl 1 defrag --cluster; }

part_maintain() {
    local round
    memory=$(mktemp -d /dev/shm/raftkv-load.XXXXXX)
    trap 'cleanup; rm -r "$memory"' EXIT
    for ((round = 0; round < ${ROUNDS:-3}; round++)); do
        start_filled "${MIB:-1024}" 1 2 3
        sync -f "$dir"
        p99_during alone
        p99_during snapshot
        ectl 1 del --range ' ' "$(ectl 1 get --prefix '' --keys-only --limit $(($(count 1) / 2)) | grep . | tail -n 1)" >"$dir/answer"
        p99_during defragment
        echo "$(du -sm "$dir/n1" | cut -f 1) MiB remain (target: P99 at most 2 times that alone)"
        end_all
    done
}

# Sets `spent_us`.
shrink() { # MEGABYTES
    local i revision before began
    set_list 1
    start_all "$bin/raftkv-etcd" 1
    printf '{"key":"aw==","value":"%s"}' "$(head -c 1000000 /dev/urandom | base64 -w0)" >"$dir/put.json"
    for ((i = 0; i < $1; i++)); do
        curl -sf -H Expect: "$(client_url 1)/v3/kv/put" -d "@$dir/put.json" >"$dir/answer"
        ((i != $1 * 3 / 4)) || revision=$(jq -r .header.revision "$dir/answer")
    done
    ectl 1 defrag >"$dir/answer"
    before=$(grep -c 'kv.db has shrunk' "$dir/n1.log" || true) began=$(cpu_us)
    ectl 1 compact --physical "$revision" >"$dir/answer"
    until (($(grep -c 'kv.db has shrunk' "$dir/n1.log") > before)); do sleep 0.1; done
    spent_us=$(($(cpu_us) - began))
    end_all
}

part_shrink() {
    local round small_us spent_us
    for ((round = 0; round < ${ROUNDS:-3}; round++)); do
        shrink 50
        small_us=$spent_us
        shrink 400
        printf '50 MB take %d ms, and 400 MB %d ms; ratio %s (target: at most 10)\n' $((small_us / 1000)) \
            $((spent_us / 1000)) "$(jq -n "10 * $spent_us / $small_us | round / 10")"
    done
}

part_large() {
    local began keys id
    start_filled "${MIB:-16384}" 1
    keys=$(count 1)
    echo "$keys keys written in $SECONDS s, $(du -sm "$dir/n1" | cut -f 1) MiB on disk; peak $(peak_mib 1) MiB (target: 512)"
    stop_nodes
    began=$(now_ms)
    start_all "$bin/raftkv-etcd" 1
    echo "restart in $(($(now_ms) - began)) ms"
    began=$SECONDS id=$(ectl 1 member list | cut -d , -f 1)
    ectl 1 member add n2 --peer-urls "$(peer_url 2)" >"$dir/answer"
    set_list 1 2
    launch "$bin/raftkv-etcd" 2 --initial-cluster-state existing
    await 2 serves 2
    echo "a new member serves after $((SECONDS - began)) s; peak $(peak_mib 1) MiB on the leader"
    await 2 ectl 2 member remove "$id"
    await 2 serves 2
    [ "$(count 2)" = "$keys" ]
    echo "it has replaced the first; peak $(peak_mib 2) MiB"
}

case ${1:-} in
convert | maintain | shrink | large) "part_$1" ;;
*) echo 'usage: dropin.sh convert|maintain|shrink|large [DIRECTORY]' >&2 && exit 64 ;;
esac
