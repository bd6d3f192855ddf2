# shellcheck shell=bash
# What the measuring scripts share: nodes in a directory of their own, a load for wrk, and cleaning
# up. Sourced with their arguments [SECONDS [DIRECTORY]]. RAFTKV_BIN: where the programs are;
# RAFTKV_PORT: the nodes take the three ports after it. wrk -s "$dir/load.lua" takes METHOD (GET,
# PUT, or POST for batches of 100 puts), ORDER (order or random) and QUERY ("", or with its ?) from
# the environment; $url is the leader's. With grpc_base, nodes speak gRPC on the ports after that,
# and with etcd_base, etcd's API. With scheme=https, node_options must name certificates. Each server
# is started by the command in launcher, if there is one. With peer_shift, the members address each
# other at ports that are so much higher, where the script must forward them.

bin=$(cd "${RAFTKV_BIN:-build/bin}" && pwd)
dir=$(mktemp -d "${2:-${TMPDIR:-/tmp}}/raftkv-load.XXXXXX")
base=${RAFTKV_PORT:-17200}
pids=() node_options=() launcher=() peer_shift=0
cleanup() {
    [ ${#pids[@]} -eq 0 ] || kill -KILL "${pids[@]}" 2>/dev/null || true
    wait 2>/dev/null || true
    rm -rf "$dir"
}
trap cleanup EXIT

cat >"$dir/load.lua" <<'LUA'
local method, order, query = os.getenv("METHOD"), os.getenv("ORDER"), os.getenv("QUERY") or ""
local body = method == "PUT" and string.rep("x", 100) or nil
local requests, n = {}, 0
local function batch(b)
    local ops, taken = {}, {}
    for i = 1, 100 do
        local key
        repeat
            key = order == "random" and math.random(0, 99999) or b * 100 + i - 1
        until not taken[key]
        taken[key] = true
        ops[i] = string.format('{"op":"put","key":"key%d","value":"%s"}', key, string.rep("x", 100))
    end
    return wrk.format("POST", "/batch", {["Content-Type"] = "application/json"},
        '{"ops":[' .. table.concat(ops, ",") .. ']}')
end
function init()
    for i = 1, method == "POST" and 1000 or 100000 do
        local key = order == "random" and math.random(0, 99999) or i - 1
        requests[i] = method == "POST" and batch(i - 1) or
            wrk.format(method, "/kv/key" .. key .. query, nil, body)
    end
end
function request()
    n = n % #requests + 1
    return requests[n]
end
LUA

# Gives the nodes a new certificate, and removes credentials from the environment.
use_certificates() {
    unset RAFTKV_TOKEN RAFTKV_TOKEN_FILE RAFTKV_USER RAFTKV_TLS_CERT RAFTKV_TLS_KEY
    "$bin/raftkv-ctl" certs --dir "$dir/tls" --node node >"$dir/answer"
    node_options=(--tls-ca "$dir/tls/ca.crt" --tls-cert "$dir/tls/node.crt" --tls-key "$dir/tls/node.key")
    export CURL_CA_BUNDLE=$dir/tls/ca.crt
}

await_leader() { # PORT: sets url
    local i name
    for ((i = 0; i < 600; i++)); do
        name=$(curl -sf --max-time 1 "${scheme:-http}://127.0.0.1:$1/status" | jq -r '.leader // empty') || name=
        if [ -n "$name" ]; then
            # shellcheck disable=SC2034 # for whoever sources this
            url=${scheme:-http}://127.0.0.1:$((base + ${name#n}))
            return 0
        fi
        sleep 0.05
    done
    echo "no leader" >&2
    cat "$dir"/*.log >&2
    exit 1
}

start_node() { # I
    local advertised=()
    ((peer_shift == 0)) || advertised=(--advertise "${scheme:-http}://127.0.0.1:$((base + peer_shift + $1))")
    "${launcher[@]}" "$bin/raftkv-node" --node-id "n$1" --port $((base + $1)) --data-dir "$dir/$nodes-n$1" \
        --cluster "$list" ${grpc_base:+--grpc-port $((grpc_base + $1))} ${etcd_base:+--etcd-port $((etcd_base + $1))} \
        "${advertised[@]}" "${node_options[@]}" 2>>"$dir/$nodes-n$1.log" &
    pids[$1]=$!
}

# Whoever listens there would be taken for our node, and get the load.
require_port() { # I
    if grep -qsE ":$(printf %04X $((base + $1))) 0+:0000 0A" /proc/net/tcp /proc/net/tcp6; then
        echo "port $((base + $1)) is in use: set RAFTKV_PORT" >&2
        exit 1
    fi
}

start_nodes() { # NODES [FIRST]: numbered from there (1)
    local i first=${2:-1}
    nodes=$1 list=
    for ((i = first; i < first + nodes; i++)); do
        require_port $i
        [ -z "${etcd_base:-}" ] || require_port $((etcd_base - base + i))
        list+=${list:+,}n$i=${scheme:-http}://127.0.0.1:$((base + peer_shift + i))
    done
    for ((i = first; i < first + nodes; i++)); do
        start_node $i
    done
    await_leader $((base + first))
}

start_etcd() { # MEMBERS: a real etcd, with its clients' ports after base+20; stop_nodes stops it
    local i tries members=''
    for ((i = 1; i <= $1; i++)); do
        require_port $((20 + i))
        require_port $((30 + i))
        members+=${members:+,}e$i=http://127.0.0.1:$((base + peer_shift + 30 + i))
    done
    for ((i = 1; i <= $1; i++)); do
        "${launcher[@]}" etcd --name "e$i" --data-dir "$dir/etcd-$i" --log-level error --logger zap \
            --initial-cluster "$members" --listen-peer-urls "http://127.0.0.1:$((base + 30 + i))" \
            --{listen,advertise}-client-urls="http://127.0.0.1:$((base + 20 + i))" \
            --initial-advertise-peer-urls "http://127.0.0.1:$((base + peer_shift + 30 + i))" >>"$dir/etcd.log" 2>&1 &
        pids[i]=$!
    done
    for ((i = 1, tries = 0; i <= $1; tries++)); do
        ((tries < 600)) || { echo "etcd did not start" >&2 && cat "$dir/etcd.log" >&2 && exit 1; }
        if curl -sf --max-time 5 "http://127.0.0.1:$((base + 20 + i))/health" >"$dir/answer"; then
            i=$((i + 1))
        else
            sleep 0.05
        fi
    done
}

find_etcd_leader() { # MEMBERS: sets url
    local i
    for ((i = 1; i <= $1; i++)); do
        url=http://127.0.0.1:$((base + 20 + i))
        ! curl -sf -d '{}' "$url/v3/maintenance/status" | jq -e '.leader == .header.member_id' || return 0
    done
    return 1
}

cpu_us() { # of all nodes so far
    printf '/proc/%s/stat\n' "${pids[@]}" | xargs cat |
        awk -v ticks="$(getconf CLK_TCK)" '{ sum += $14 + $15 } END { printf "%.0f\n", sum * 1000000 / ticks }'
}

# As a preload, which repeats what a busy node refuses.
fill_bytes() { # BYTES: of values of VALUE bytes (60000), through the leader
    local value=${VALUE:-60000}
    "$bin/raftkv-bench" --endpoints "$url" --target leader -w put --key-order sequential --value-size "$value" \
        --preload $(($1 / value)) -n 1 -c 16 --timeout 30s >"$dir/fill"
}

peak_mib() { # I: the most memory that its process has had
    awk '$1 == "VmHWM:" { print int($2 / 1024) }' "/proc/${pids[$1]}/status"
}

metric_of() { # I NAME
    curl -sf --max-time 30 "http://127.0.0.1:$((base + $1))/metrics" | grep -oP "^raftkv_$2 \K.*"
}

stop_nodes() {
    kill -TERM "${pids[@]}"
    wait
    pids=()
}
