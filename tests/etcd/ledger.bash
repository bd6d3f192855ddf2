# shellcheck shell=bash
# Runs ledger.py on the API server of kubernetes.bash.
# shellcheck disable=SC2154 # kubernetes.bash sets the variables

seen() { grep -c "^$1 " "$room/$round.log"; }
has_seen() { [ "$(seen "$1")" -ge "$2" ]; }
carries_on() {
    within 90 has_seen acknowledged $(($(seen acknowledged) + 60)) && within 90 has_seen event $(($(seen event) + 60)) &&
        return
    grep -vE '^(acknowledged|event) ' "$room/$round.log" | tail -n 8
    return 1
}

begin_ledger() { # NAMESPACE [OPTION_OF_LEDGER]
    round=$1
    api /api/v1/namespaces -d '{"metadata":{"name":"'"$round"'"}}' || return
    start "$round" "$python" -B "$top/tests/etcd/ledger.py" --server "$server" --ca "$room/apiserver.crt" \
        --token "$token" --namespace "$round" --store "$http" "${@:2}"
    ledger=$pid
    carries_on
}

verdict() {
    kill -TERM "$ledger" && within 90 has_seen verdict 1 && stop "$ledger" && grep '^verdict ok' "$room/$round.log" && return
    grep -E '^(wrong|verdict) ' "$room/$round.log" | head -n 10
    return 1
}

check_verdict() {
    check 'no object and no event is lost or repeated' verdict
    sed -n 's/^verdict [a-z]* \(.*\)/                 (\1)/p' "$room/$round.log"
}
