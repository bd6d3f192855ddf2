#!/usr/bin/env bats
# The S3 backend against s3_mock.py. tests/etcd/buckets.sh runs it against real servers.
# shellcheck disable=SC2030,SC2031,SC2154 # each test has its own environment, which s3.bash sets
load helper
load s3

@test "signed requests put, get, list and delete objects, in both styles of addressing" {
    head -c 3000000 /dev/urandom >large
    bucket put a/large <large
    bucket put a/b/empty </dev/null
    bucket put c <<<text
    bucket get a/large | cmp - large
    run -0 bucket get a/b/empty
    assert_output ''
    run -0 bucket list ''
    assert_output $'c 5\na/large 3000000\na/b/empty 0'

    printf '[default]\ns3 =\n  addressing_style = virtual\n' >config
    export AWS_CONFIG_FILE=config AWS_ENDPOINT_URL=http://localhost:$port
    bucket delete a/large
    grep -qx "DELETE b.localhost:$port /p/a/large" requests
    run -0 bucket list a/
    assert_output 'a/b/empty 0'
}

@test "only NoSuchKey means that an object is missing, and a web server's 200 is no success" {
    fails not_found get a
    location=s3://other fails 'usage: .*NoSuchBucket' get a
    faults 'web 404' 'web 404' 'web 200' '404 NoSuchKey' '404 NoSuchKey'
    fails 'unreachable: .*404, but not as S3 does' get a
    fails unreachable delete a
    fails 'unreachable: .*200, but not as S3 does' put a
    fails 'usage: .*must not name the bucket' list ''
    bucket delete a
    assert_requests 5
}

@test "a request is repeated after passing failures, but not for ever" {
    faults '503 SlowDown' '429 TooManyRequests' '400 RequestTimeout'
    bucket put a <<<whole
    assert_requests 4
    faults cut unframed 'flood 500'
    run -0 bucket get a
    assert_output whole
    faults 'web 200'
    run -0 bucket list ''
    assert_output 'a 6'
    faults '500 InternalError'{,,,,,,}
    fails 'unreachable: .*500 InternalError' put a
    assert_requests 6
}

@test "an error of KMS is a refusal whatever its status, unless it passes" {
    local refusal
    for refusal in '400 KMS.DisabledException' '400 kms:InvalidCiphertextException' '404 kms:KeyNotFound' \
        '501 NotImplemented KMS is not configured'; do
        faults "$refusal"
        fails "forbidden: .*answered ${refusal:0:12}" get a
        assert_requests 1
    done
    faults '400 KMS.ThrottlingException' '400 KMS.KMSInternalException'
    bucket put a <<<text
    assert_requests 3
}

# bats test_tags=long
@test "a failed download suggests damage only if no attempt was throttled, refused by KMS or failed by a gateway" {
    faults rotten cut '500 InternalError' '503 SlowDown Resource requested is unreadable' rotten rotten
    fails 'corrupt: .*503 SlowDownRead' get a
    local fault
    for fault in '503 SlowDown' '500 InternalError KMS is down' '500 ThrottlingException' 'web 500' 'web 502' '504 GatewayTimeout'; do
        faults rotten rotten "$fault" rotten rotten rotten
        fails unreachable get a
    done
}

# bats test_tags=long
@test "an upload waits while a proxy passes it on slowly, but a silent download is given up" {
    head -c 1000000 /dev/urandom >large
    faults 'delay 30'
    bucket put b <large &
    wait_until "$E2E_WAIT_SECONDS" test -s requests
    echo stall >faults
    fails not_found get a
    wait $!
    assert_equal "$(cut -d' ' -f1 requests | xargs)" 'PUT GET GET'
}

@test "the settings that choose a host, a region or a profile are followed or refused" {
    python3 -B "$REPO/tests/e2e/s3_settings.py" "$BUCKET_CALL"
}

# bats test_tags=long
@test "botocore chooses the same hosts, regions and profiles" {
    python3 -c 'import botocore; assert botocore.__version__ >= "1.43"' || skip 'botocore 1.43 is not installed'
    unshare -rn true || skip 'there are no network namespaces'
    unshare -rn python3 -B "$REPO/tests/e2e/s3_settings.py" "$BUCKET_CALL" --botocore
}

@test "a wrong region, clock or secret is named at once, and a redirect is not followed" {
    faults region skew redirect '507 Full'
    fails 'usage: .*set AWS_REGION=eu-west-3' list ''
    fails 'forbidden: .*clock is 60 minutes behind' put a
    fails 'unreachable: .*redirects are not followed' get a
    fails disk_full put a
    AWS_SECRET_ACCESS_KEY=wrong fails 'forbidden: .*SignatureDoesNotMatch' get a
    assert_requests 5
}

@test "an expired session token is replaced from the file, and is never printed" {
    local token
    token=$(head -c 1500 /dev/urandom | base64 -w0)
    unset AWS_ACCESS_KEY_ID AWS_SECRET_ACCESS_KEY
    export AWS_SHARED_CREDENTIALS_FILE=credentials
    echo "id2 secret2 $token" >account
    printf '[default]\naws_access_key_id=id2\naws_secret_access_key=secret2\naws_session_token=%s\n' "$token" >credentials.new
    sed 's/token=/&old/' credentials.new >credentials
    faults rotate
    bucket put a <<<text
    assert_requests 2
    faults echo
    fails 'forbidden: .*400 InvalidToken$' get a
}

@test "endless replies and listings are cut off, and a stalled request can be interrupted" {
    faults 'flood 200' 'flood 200'
    fails too_large get a
    fails 'unreachable: .*more than 8388608 bytes' list ''
    faults 'token '{a,b,c,b,c,b}
    fails 'unreachable: .*does not end after 4 pages' list ''
    printf 'token\n%.0s' {1..1000} >faults
    fails 'unreachable: .*does not end after 1000 pages' list ''

    faults stall
    "$BUCKET_CALL" "$location" get a 2>errors 3>&- &
    wait_until "$E2E_WAIT_SECONDS" test -s requests
    kill $!
    wait_until "$E2E_WAIT_SECONDS" grep -q '^unreachable: .*interrupted' errors
}

@test "https needs a trusted authority, and goes through the proxy that the environment names" {
    local proxy=$AWS_ENDPOINT_URL
    "$RAFTKV_BIN/raftkv-ctl" certs --dir tls --node s3 >/dev/null
    start_mock https tls/s3.crt tls/s3.key tls/ca.crt
    fails 'unreachable: .*certificate.*AWS_CA_BUNDLE' put a
    export AWS_CA_BUNDLE=tls/ca.crt
    https_proxy=$proxy no_proxy=127.0.0.1 bucket put a <<<text
    faults 'web 502'{,,,,,}
    https_proxy=$proxy fails 'unreachable: .*502' get a
    grep -q "^CONNECT 127.0.0.1:$port" requests
}

@test "the archiver uses the cluster's certificate and authority only for the cluster" {
    "$RAFTKV_BIN/raftkv-ctl" certs --dir tls --node s3 --node node1 --client admin >/dev/null
    start_mock https tls/s3.crt tls/s3.key tls/ca.crt
    start_node node1 --tls-cert tls/node1.crt --tls-key tls/node1.key --tls-ca tls/ca.crt --tls-client-ca tls/ca.crt
    local archiver=("$RAFTKV_BIN/raftkv-ctl" --endpoints "https://127.0.0.1:$(port_of node1)" --tls-ca tls/ca.crt
        --tls-cert tls/admin.crt --tls-key tls/admin.key archive run --archive "$location" --no-encryption --temp-dir .)
    "${archiver[@]}" >untrusted.log 2>&1 3>&- 4>&- &
    echo $! >>scripted.pids
    wait_until "$E2E_WAIT_SECONDS" grep -q AWS_CA_BUNDLE untrusted.log
    assert_requests 0

    # The mock refuses a client that presents a certificate.
    AWS_CA_BUNDLE=tls/ca.crt "${archiver[@]}" >trusted.log 2>&1 3>&- 4>&- &
    echo $! >>scripted.pids
    wait_until "$E2E_WAIT_SECONDS" grep -q 'base archived' trusted.log
    kill $!
    wait $!
}

@test "an archiver that may not write leaves no archive behind at the nodes" {
    start_cluster 1
    touch read-only
    run -6 ctl archive run --archive "$location" --no-encryption --temp-dir .
    assert_output --partial AccessDenied
    curl -fsS "$(url_of node1)/metrics" | grep -x 'raftkv_archives 0'
}

is_stored() { ctl archive get --archive "$location" --at "$1" "$1.db"; }

launch_archiver() { # [OPTION…]
    "$RAFTKV_BIN/raftkv-ctl" --endpoints "$(url_of node1)" archive run --archive "$location" --no-encryption \
        --temp-dir . --interval 100ms "$@" >archiver.log 2>&1 3>&- 4>&- &
    archiver_pid=$!
    echo "$archiver_pid" >>scripted.pids
}

start_archiving() { # [OPTION…]
    start_cluster 1
    launch_archiver "$@"
    wait_until "$E2E_WAIT_SECONDS" grep -q 'base archived' archiver.log
    # The base is followed by a listing, which is done when two further writes have been stored in turn.
    wait_until "$E2E_WAIT_SECONDS" is_stored "$(ctl put a 0)"
    wait_until "$E2E_WAIT_SECONDS" is_stored "$(ctl put a 1)"
}

# The archiver lists its objects after an upload has failed.
break_listings() { # [stall]
    echo "$@" >unlisted
    faults '403 AccessDenied'
    ctl put a 2
}

# The archiver cannot confirm that its last write is stored, and says so.
last_write_survives_stop() { # [FILE of the mock that hinders the check]
    local version status=0
    version=$(ctl put a 3)
    kill "$archiver_pid"
    wait "$archiver_pid" || status=$?
    assert_equal "$status" 4
    grep 'could not be checked' archiver.log
    rm "${1:-unlisted}"
    is_stored "$version"
}

@test "a listing that fails holds up neither the uploads nor the stop" {
    start_archiving
    break_listings
    wait_until "$E2E_WAIT_SECONDS" grep -q 'objects not checked' archiver.log
    last_write_survives_stop
}

# bats test_tags=full
@test "a listing that hangs does not cost a stop its last writes" {
    start_archiving
    break_listings stall
    wait_until "$E2E_WAIT_SECONDS" test -e stalled
    last_write_survives_stop
}

is_unverified() { curl -fsS "$(url_of node1)/metrics" | grep -x 'raftkv_archives_unverified 1'; }

@test "a failed verification raises the alert although no listing follows, and later writes can be restored" {
    start_archiving
    kill "$archiver_pid"
    wait "$archiver_pid"
    bucket put "$(bucket list '' | grep -o '[^ ]*/part-[^ ]*')" <<<altered
    touch after-base
    launch_archiver --base-interval 200ms
    wait_until "$E2E_WAIT_SECONDS" grep -q 'verification failed' archiver.log
    wait_until "$E2E_WAIT_SECONDS" is_unverified
    last_write_survives_stop
}

@test "a first base counts although no listing follows" {
    start_cluster 1
    touch after-base
    launch_archiver
    wait_until "$E2E_WAIT_SECONDS" grep -q 'objects not checked' archiver.log
    last_write_survives_stop
}

@test "objects that cannot be read back raise the alert, but do not stop the uploads" {
    start_archiving --interval 10ms
    touch write-only
    ctl put a 2
    wait_until "$E2E_WAIT_SECONDS" is_unverified
    last_write_survives_stop write-only
}

@test "a base whose upload seemed to fail is followed by others, although each upload outlasts the interval" {
    start_cluster 1
    "$RAFTKV_BIN/raftkv-bench" --endpoints "$(url_of node1)" -w put --keys 1 --rate 50 -d 10m >/dev/null 2>&1 3>&- 4>&- &
    echo $! >>scripted.pids
    touch slow lost-base
    launch_archiver --base-interval 1s
    wait_until "$E2E_WAIT_SECONDS" grep -q 'replayed=yes' archiver.log
    grep -q 'base failed' archiver.log
}

@test "a stop that interrupts the retention does not hide the loss of objects" {
    local name status=0
    start_archiving --base-interval 1s
    echo stall >after-base
    wait_until "$E2E_WAIT_SECONDS" test -e stalled
    rm unlisted
    for name in $(bucket list '' | cut -d' ' -f1); do bucket delete "$name"; done
    touch slow
    ctl put a 2
    kill "$archiver_pid"
    wait "$archiver_pid" || status=$?
    assert_equal "$status" 4
}

archive() { ctl archive "$@" --archive "$location"; }
take_base() { archive base --no-encryption --temp-dir .; }
fault_records() { bucket list '' | grep -c /fault-; }

# Leaves two bases, and no archiver. `part` is a part of the newer one.
archive_twice() {
    start_archiving
    take_base
    kill "$archiver_pid"
    wait "$archiver_pid"
    part=$(bucket list '' | grep -o 'part-[^ ]*' | sort -V | tail -n 1)
}

@test "missing rights and errors of KMS are not damage, and leave no verdict in the archive" {
    local refusal
    archive_twice
    for refusal in '403 AccessDenied kms:Decrypt' '400 KMS.DisabledException'; do
        echo "$part $refusal" >unreadable
        run -6 archive get state.db
        assert_output --partial "${refusal:0:16}"
        run -6 archive verify --temp-dir .
    done
    ctl put a 2
    run -6 take_base
    assert_output --regexp 'is not verified: .*KMS.DisabledException'
    : >unreadable
    assert_equal "$(fault_records)" 0
    archive status
    archive verify --temp-dir .
}

# bats test_tags=long
@test "get outlasts the throttling of one object, and an outage of all objects" {
    local fault
    archive_twice
    for fault in "$part 400 ThrottlingException" '. 500 InternalError'; do
        echo "$fault" >unreadable
        : >errors
        archive get state.db 2>errors 3>&- &
        wait_until 100 grep -q 'trying again' errors
        : >unreadable
        wait $!
        run -1 grep 'damaged\|cannot be used' errors
    done
}

# bats test_tags=long
@test "get soon uses the previous base if MinIO calls the newest one unreadable, and says so" {
    archive_twice
    echo "$part rotten" >unreadable
    local began=$SECONDS
    run -0 archive get state.db
    assert_output --partial 'cannot be used, so the state was built from the base of version'
    assert_output --partial SlowDownRead
    refute_output --partial damaged
    ((SECONDS - began < 40))
}

# The spell ends once the command has announced that it waits, or has exited. The command must succeed.
outlasts() { # FILE_OF_THE_MOCK COMMAND…
    : >errors
    { "${@:2}" && echo succeeded || echo failed; } >errors 2>&1 3>&- &
    wait_until 100 grep -q 'trying again\|^succeeded\|^failed' errors
    : >"$1"
    wait $!
    run -0 cat errors
    assert_output --partial 'trying again'
    assert_line succeeded
}

# bats test_tags=long
@test "a spell of server errors on the only base is outlasted, and leaves no verdict" {
    local fault
    start_archiving
    kill "$archiver_pid"
    wait "$archiver_pid"
    for fault in '504 GatewayTimeout' '500 InternalError'; do
        echo "/part- $fault" >unreadable
        outlasts unreadable archive get "${fault:0:3}.db"
        refute_output --partial damaged
    done
    echo '/part- 500 InternalError' >unreadable
    outlasts unreadable archive verify --temp-dir .
    assert_equal "$(fault_records)" 0
    archive status
}

# bats test_tags=long
@test "get waits for a bucket that throttles from the first request, but not for a web server" {
    start_archiving
    kill "$archiver_pid"
    wait "$archiver_pid"
    faults 'web 503'{,,,,,}
    run -4 archive get state.db
    assert_requests 6
    faults '503 SlowDown'{,,,,,}
    run -0 archive get state.db
    assert_output --regexp 'SlowDown.*trying again'
}

has_failed_reads() { (($(grep -c '^GET .*/part-' requests) >= $1)); }

# bats test_tags=long
@test "the archiver's scrub records no fault for a spell of server errors" {
    start_archiving --scrub-interval 1s
    echo '/part- 500 InternalError' >unreadable
    : >requests
    # These are more than five rounds of six attempts, of which one is a prefetch.
    wait_until 100 has_failed_reads 31
    run -1 grep '^PUT .*/fault-' requests
    : >unreadable
    archive status
}

# bats test_tags=long
@test "get returns to a base that it has passed over if the earlier one is refused or damaged" {
    local earlier
    archive_twice
    earlier=$(bucket list '' | grep -o '[^ ]*/part-[^ ]*' | grep -v "$part")
    printf '%s\n' "$part 500 InternalError" "$earlier 403 InvalidObjectState" >unreadable
    outlasts unreadable archive get refused.db
    assert_output --partial 'trying an earlier base'
    refute_output --regexp 'damaged|cannot be used'

    bucket put "$earlier" <<<"$(seq 100)"
    echo "$part 500 InternalError" >unreadable
    outlasts unreadable archive get damaged.db
    assert_output --partial "the archive is damaged: object $earlier"
    refute_output --partial 'cannot be used'
}

# bats test_tags=long
@test "a successful read overrules a fault record, even if the bucket forbids deletes" {
    archive_twice
    part=$(bucket list '' | grep -o "[^ ]*/$part")
    bucket get "$part" >intact
    touch undeletable
    for _ in 1 2; do
        bucket put "$part" <<<"$(seq 100)"
        run -70 archive verify --temp-dir .
        bucket put "$part" <intact
        run -70 archive status
        if [ ! -e verified ]; then archive verify --temp-dir . >verified; else launch_archiver; fi
        wait_until "$E2E_WAIT_SECONDS" archive status
    done
    assert_equal "$(fault_records)" 4
}
