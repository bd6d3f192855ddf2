#!/usr/bin/env bash
# Runs every test of this directory at full size, on one member and on three, and ends with a table of the results.
set -u
here=$(cd "$(dirname "$0")" && pwd)

parts=()
for count in 1 3; do
    for test in differential.py etcdctl.sh clients.sh patroni.sh patroni_faults.sh kubernetes.sh kubernetes_faults.sh; do
        parts+=("${test%.*}-$count" "${here@Q}/run.sh --members $count $test")
    done
    parts+=("exact-$count" "${here@Q}/run.sh --members $count --dropin differential.py --exact")
    parts+=("tls-$count" "${here@Q}/run.sh --members $count --tls tls.sh")
done
parts+=(patroni-tls "${here@Q}/run.sh --members 3 --tls patroni.sh" import "${here@Q}/run.sh import.sh")
for test in auth_kubernetes.sh auth_patroni.sh; do
    parts+=("${test%.*}" "${here@Q}/run.sh --members 3 --tls $test")
done
exec "$here/../runner/parts.py" "${parts[@]}"
