# The quota of raftkv-etcd counts data, so etcd's procedure for NOSPACE works.
# shellcheck disable=SC2030,SC2031,SC2154,SC2317
load helper
load etcd
load dropin

at() { etcd_ctl_at "$@"; }
eventually() { wait_until "$E2E_WAIT_SECONDS" "$@"; }
status_of() { at "$1" endpoint status -w json | jq ".[0].Status.$2"; }
counts() { [ "$(member_metric "$1" etcd_mvcc_db_total_size_in_use_in_bytes)" = "$2" ]; }
has_alarm() { at "$1" alarm list | grep -q NOSPACE; }

# Each key counts as 400 bytes. A delete removes every STEP-th of the thousand.
change_keys() { # MEMBER put|delete_range STEP
    python3 -B - "$(client_url_of "$1")" "${@:2}" <<'END'
import base64, json, sys, urllib.request
url, operation, step = sys.argv[1:]
value = {"value": base64.b64encode(b"v" * 360).decode()} if operation == "put" else {}
steps = [{"request_" + operation: {"key": base64.b64encode(b"job/%04d" % i).decode(), **value}}
         for i in range(0, 1000, int(step))]
for first in range(0, len(steps), 100):
    urllib.request.urlopen(url + "/v3/kv/txn", json.dumps({"success": steps[first:first + 100]}).encode())
END
}

compact() { at "$1" compact "$(at "$1" get x -w json | field .header.revision)"; }

@test "the alarm can be disarmed right after scattered deletes and a compaction" {
    start_members 1 --quota-backend-bytes=399999
    change_keys m1 put 1
    eventually has_alarm m1
    counts m1 400000
    at m1 alarm disarm
    eventually has_alarm m1
    change_keys m1 delete_range 10
    counts m1 404000
    compact m1
    at m1 alarm disarm
    eventually counts m1 360000
    at m1 put a b
    assert_equal "$(grep -c 'refuses writes that add data' "$(log_of m1)")" 2
    eventually counts m1 360034 # a put is answered before it is applied
    assert_equal "$(status_of m1 dbSizeInUse)" 360034
}

@test "a disarmed alarm does not return if the member restarts before the compaction has ended" {
    start_members 1 --quota-backend-bytes=399999
    change_keys m1 put 1
    eventually has_alarm m1
    change_keys m1 delete_range 10
    compact m1
    at m1 alarm disarm
    stop_node m1
    restart_node m1
    eventually counts m1 360000
    eventually at m1 put a b
    run -1 has_alarm m1
}

@test "a member that has restarted counts its data, and enforces the quota as the leader" {
    local lead other
    start_members 3 --quota-backend-bytes=799999
    change_keys m1 put 1
    lead=$(leader) other=$(followers | head -n 1)
    stop_node "$other"
    restart_node "$other"
    eventually counts "$other" 400000
    eventually at "$lead" move-leader "$(at "$lead" member list | grep -F "$(peer_url_of "$other")" | cut -d, -f1)"
    run -1 has_alarm "$other"
    change_keys "$other" put 1
    eventually has_alarm "$other"
    compact "$other"
    eventually at "$other" put a b
    eventually counts "$lead" 400034
}
