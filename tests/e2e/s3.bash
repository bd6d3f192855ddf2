# shellcheck shell=bash
# Starts s3_mock.py for each test, and calls the S3 backend through bucket-call.
# shellcheck disable=SC2034 # the tests use these variables

setup() {
    cd "$BATS_TEST_TMPDIR" || return
    unset "${!AWS_@}" no_proxy NO_PROXY
    export AWS_ACCESS_KEY_ID=id AWS_SECRET_ACCESS_KEY=w7Jq/K+x:9Zt4RfB AWS_CONFIG_FILE=/dev/null
    echo "$AWS_ACCESS_KEY_ID $AWS_SECRET_ACCESS_KEY" >account
    port='' location=s3://b/p
    start_mock http
}

start_mock() { # SCHEME [CERTIFICATE KEY CA]
    free_port port
    export AWS_ENDPOINT_URL=$1://127.0.0.1:$port
    rm -f requests
    python3 -B "$REPO/tests/e2e/s3_mock.py" "$port" "${@:2}" >>mock.log 2>&1 3>&- 4>&- &
    echo $! >>scripted.pids
    wait_until "$E2E_WAIT_SECONDS" test -e requests
}

BUCKET_CALL=${BUCKET_CALL:-$RAFTKV_TEST_CLIENTS/bucket-call}
bucket() { "$BUCKET_CALL" "$location" "$@"; }
faults() { printf '%s\n' "$@" >faults && : >requests; }
assert_requests() { assert_equal "$(wc -l <requests)" "$1"; }

fails() { # PATTERN CALL…
    run -1 bucket "${@:2}" </dev/null
    assert_output --regexp "^$1"
}
