#!/usr/bin/env bash
# Prints kubernetes.yaml from the chart. It needs helm, but contacts no cluster.
set -euo pipefail
cat <<END
# An example cluster of three members; see raftkv-service(7). Its pods wait for the Secret raftkv-tls, and serve
# clients at https://raftkv:5001 once authentication is enabled.
# manifest.sh generates this file from the Helm chart in examples/deploy/chart.
END
# The file serves for any namespace, so its objects name none, and its guard covers all.
helm template raftkv "$(dirname "$0")/../chart" --set scaleGuard=cluster,tlsSecret=raftkv-tls |
    sed '/^# Source: /d; /^  namespace: /d; /^ *$/d'
