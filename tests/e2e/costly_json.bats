# JSON that is costly to parse does not keep a leader from sending its heartbeats.
# shellcheck disable=SC2030,SC2031,SC2154
load helper
load api
load etcd
load auth

# A busy machine can delay any heartbeat, so the election timeout is long. The default of 500 ms is instead compared with
# the CPU time for which the leader's event loop leaves a probe unanswered, which other processes cannot increase.
# bats test_tags=timed
@test "three nodes keep their term while a user without a role, and strangers, send costly JSON" {
    local guest term addresses figures
    start_secure_cluster 3 --election-timeout 3s
    find_secure_roles
    enable_auth
    guest=$(make_user guest)
    manage GET /node
    term=$(http_header RaftKV-Term)
    addresses=("$(secure_url_of "$LEADER")" "$(etcd_address_of "$LEADER")")
    cd "$CERTS" || return
    figures=$(/usr/bin/python3 -B "$REPO/tests/e2e/costly_json.py" "${addresses[@]##*:}" "$(pid_of "$LEADER")" "$guest")
    echo "the slowest probe, in milliseconds of the loop's CPU time and of the clock: $figures"
    is_sanitized || ((${figures% *} < 500))
    timed "${figures#* }" 500
    manage GET /node
    holds '.state == "leader"'
    ((term > 0 && $(http_header RaftKV-Term) == term))
}
