# Random requests by random users through all protocols, against a model of the rights (auth_model.py).
# RAFTKV_SEED selects other requests.
load helper
load etcd
load auth

setup() {
    protoc --python_out="$BATS_TEST_TMPDIR" -I "$REPO/lib/api_grpc" raftkv.proto
    start_secure_cluster 3
    enable_auth
}

compare() { # SEEDS REQUESTS
    local name nodes=()
    for name in node1 node2 node3; do
        nodes+=("$(node_file "$name" port 127.0.0.1:),$(grpc_address_of "$name"),$(etcd_address_of "$name")")
    done
    PYTHONPATH=$BATS_TEST_TMPDIR /usr/bin/python3 -B "$REPO/tests/e2e/auth_model.py" \
        "${RAFTKV_SEED:-1}" "$1" "$2" "$CERTS/ca.crt" "${nodes[@]}"
}

@test "every decision follows from the user's rights, in every protocol and on every member" {
    compare 1 700
}

# bats test_tags=long
@test "the same holds for more seeds" {
    compare 10 1500
}
