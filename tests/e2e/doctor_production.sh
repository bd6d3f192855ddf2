#!/bin/bash
# Takes three members from an open cluster to one that passes doctor --production. doctor_production.bats runs this in
# namespaces of its own, whose end stops all processes. The argument is the time limit of each wait.
set -euxo pipefail
wait=$1 hosts=10.0.0.1,10.0.0.2,10.0.0.3
export RAFTKV_ENDPOINTS=$hosts RAFTKV_TLS_CA=tls/ca.crt RAFTKV_TIMEOUT=$wait

start_all() { # OPTION…
    pids=()
    for i in 1 2 3; do
        raftkv-node --node-id "n$i" --host "10.0.0.$i" --election-timeout 500ms --tls-cert "tls/n$i.crt" \
            --tls-key "tls/n$i.key" --tls-ca tls/ca.crt "$@" 2>>"n$i.log" &
        pids+=($!)
    done
    raftkv-ctl doctor --wait "$wait" >report
}

missing() {
    { raftkv-ctl -o json doctor --production || [ $? = 4 ]; } | jq -r '[.checklist[] | select(.done | not).step] | join(" ")'
}

ip link set lo up
for i in 1 2 3; do
    ip address add "10.0.0.$i/32" dev lo
    raftkv-ctl certs --dir tls --node "n$i=10.0.0.$i"
done

start_all --insecure --cluster n1=10.0.0.1,n2=10.0.0.2,n3=10.0.0.3
grep '^the cluster is open to the network' report
grep -E '^note: whoever can reach .*: n., n., n.; .* without --insecure' report
raftkv-ctl auth enable >admin.token
export RAFTKV_TOKEN_FILE=admin.token
raftkv-ctl doctor --wait "$wait" >report
[ "$(missing)" = 'bootstrap insecure archive expect_archive monitoring' ]

kill "${pids[@]}"
wait "${pids[@]}"
raftkv-ctl archive key >archive.key
start_all --join "$hosts" --expect-archive 10m
raftkv-ctl archive run --archive archive --archive-key archive.key --interval 50ms 2>archiver.log &
raftkv-ctl user add prometheus --role monitor --token | sed 's/^/Authorization: Bearer /' >header
for i in 1 2 3; do
    curl -fsS --noproxy '*' --cacert tls/ca.crt -H @header -o /dev/null "https://10.0.0.$i:5001/metrics"
done
raftkv-ctl doctor --production --wait "$wait"
[ "$(RAFTKV_ENDPOINTS=10.0.0.1 missing)" = endpoints ]
