#!/usr/bin/env bash
# Prints kubernetes.yaml from the chart. It needs helm, but contacts no cluster.
set -euo pipefail
cat <<END
# An example cluster of three members; see raftkv-service(7). Clients in the namespace use http://raftkv:5001.
# manifest.sh generates this file from the Helm chart in examples/deploy/chart.
END
# The file serves for any namespace, so its objects name none, and its guard covers all.
helm template raftkv "$(dirname "$0")/../chart" --set scaleGuard=cluster | sed '/^# Source: /d; /^  namespace: /d; /^ *$/d'
