#!/usr/bin/env bats
# Lists in the configuration file of raftkv-node.

load helper
load ctl_jobs

@test "a list in the configuration file can be an array" {
    prepare_node a
    prepare_node b
    printf '{"cluster": ["a=%s", "b=%s"], "join": [], "allowed-hosts": ["one", "two"]}' \
        "$(url_of a)" "$(url_of b)" >node.json
    start_node a --config "$PWD/node.json"
    start_node b --config "$PWD/node.json"
    wait_ready a b
    curl -fsS -H 'Host: two' "$(url_of a)/members" | jq -e '.members | length == 2'
}

refused() { # JSON MESSAGE
    echo "$1" >node.json
    run -2 timeout "$E2E_WAIT_SECONDS" raftkv-node --config node.json
    assert_output --partial "$2"
}

@test "an array in the configuration file must belong to a list, and hold strings" {
    local item
    for item in 1 null '[]' '""' '"a\u0000b"'; do
        refused "{\"allowed-hosts\": [\"a\", $item]}" "item 2 of field 'allowed-hosts'"
    done
    refused '{"node-id": ["a"]}' "field 'node-id' must be a string"
    refused '{"jion": ["a"]}' 'unknown option jion'
    refused '{"jion": []}' 'unknown option jion'
}
