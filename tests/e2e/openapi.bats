# The OpenAPI document is valid, omits nothing that the node knows, and agrees with what a cluster answers.
# shellcheck disable=SC2154 # set by http
load helper
load etcd
load auth

DOCUMENT=$REPO/lib/api_http/openapi.json

check() { # CHECK [ARGUMENT…]
    /usr/bin/python3 -B "$REPO/tests/e2e/openapi_complete.py" "$1" "$DOCUMENT" "${@:2}"
}

@test "a node serves the document of its release, also before it has a cluster" {
    start_standby node1
    http GET node1 /openapi.json
    assert_equal "$http_status $(http_header Content-Type)" '200 application/json'
    cmp "$DOCUMENT" "${http_headers%.headers}.body"
    assert_equal "$(field .info.version "$DOCUMENT")" "$(ask node1 /node | field .version)"
}

@test "openapi-spec-validator accepts the document as OpenAPI 3.1, and refuses a damaged one" {
    local python=$REPO/build/openapi/bin/python3 damaged=$BATS_TEST_TMPDIR/damaged.json
    if [ ! -e "$python" ]; then
        python=/usr/bin/python3
        "$python" -c 'import openapi_spec_validator' || skip "no openapi-spec-validator: make deps"
    fi
    jq '{openapi, info, paths: {"/livez": (.paths["/livez"] | .get.color = "")}}' "$DOCUMENT" >"$damaged"
    run "$python" -m openapi_spec_validator --schema 3.1 "$DOCUMENT" "$damaged"
    assert_failure
    assert_line --index 0 "$DOCUMENT: OK"
    assert_output --partial "'color' was unexpected"
}

@test "the document has valid examples, no unused components, and responses that allow later fields" {
    check tidiness
}

@test "the document has every public route and error code of the node's tables, and no others" {
    start_standby node1 --log-level debug
    stop_node node1
    check routes "$(log_of node1)"
    check errors "$REPO/lib/base/err.h"
}

@test "each operation takes exactly the query parameters that the document lists" {
    start_cluster 1 --enable-faults
    check parameters "$REPO/lib" node1 "$(url_of node1)"
}

@test "the check of responses notices an undocumented field, header, type, status or code" {
    check strictness
}

@test "a cluster answers every operation as the document says" {
    local name urls=()
    start_secure_cluster 2 --enable-faults --data-format 6
    for name in node3 node4; do
        start_secure_node "$name" --waiting
        wait_until "$E2E_WAIT_SECONDS" as - GET "$name" /livez 2>/dev/null
    done
    for name in node5 node6; do
        prepare_node "$name"
        start_secure_node "$name" --enable-faults --cluster "$name=$(secure_url_of "$name")"
        secure_ready "$name"
    done
    for name in node{1..6}; do
        urls+=("$(secure_url_of "$name")")
    done
    /usr/bin/python3 -B "$REPO/tests/e2e/openapi_calls.py" "$DOCUMENT" "$CERTS/ca.crt" "${urls[@]}"
}
