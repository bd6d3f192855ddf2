#!/usr/bin/env bats
# The S3 backend's sources of credentials and its options, against s3_mock.py.
# shellcheck disable=SC2016,SC2030,SC2031,SC2154 # programs are quoted, each test has its own environment, and s3.bash sets variables
load helper
load s3

# The program notes each run in the file "runs". Its function "issue" prints the mock's account.
use_program() { # COMMANDS
    unset AWS_ACCESS_KEY_ID AWS_SECRET_ACCESS_KEY
    export AWS_CONFIG_FILE=config AWS_SHARED_CREDENTIALS_FILE=/dev/null
    printf '[default]\ncredential_process = "./my program" "a ; b" $HOME\n' >config
    cat >'my program' <<'END'
#!/bin/bash
echo $$ >>runs
issue() { # [SECONDS]
    read -r id secret <account
    printf '{"Version": 1, "AccessKeyId": "%s", "SecretAccessKey": "%s", "Expiration": "%s"}' \
        "$id" "$secret" "$(date -d "${1:-3600} seconds" +%FT%T.%N%:z)"
}
END
    echo "$1" >>'my program'
    chmod +x 'my program'
}

use_identity() { # [SECONDS]
    unset AWS_ACCESS_KEY_ID AWS_SECRET_ACCESS_KEY
    export AWS_ROLE_ARN=arn:aws:iam::1:role/a+b AWS_WEB_IDENTITY_TOKEN_FILE=token AWS_SHARED_CREDENTIALS_FILE=/dev/null \
        AWS_ENDPOINT_URL_STS=http://127.0.0.1:$port/sts
    echo 'first+token&=' >token
    echo "$AWS_ROLE_ARN raftkv-archive $(<token) ${1:-3600}" >identity
}

# One process makes a call whenever a test asks for it.
start_caller() {
    mkfifo asks answers
    PACED=1 "$BUCKET_CALL" "$location" delete a <asks >answers 2>errors 3>&- 4>&- &
    echo $! >>scripted.pids
    exec {asks}>asks {answers}<answers
}

call_is() { # done|failed
    local answer
    echo >&"$asks"
    read -r -t "$E2E_WAIT_SECONDS" -u "$answers" answer
    assert_equal "$answer" "$1"
}

runs_are() { [ "$(wc -l <runs)" = "$1" ]; }
exchanges_are() { [ "$(grep -c '^POST .* /sts$' requests)" = "$1" ]; }
has_ended() { ! grep -qs '^State:.[^Z]' "/proc/$1/status"; }

# Makes calls, each of which must succeed, until the condition holds.
call_until() { # COMMAND…
    local deadline=$((SECONDS + E2E_WAIT_SECONDS))
    until "$@"; do
        ((SECONDS < deadline))
        call_is 'done'
        sleep 0.05
    done
}

@test "a program is run once for 32 threads, with its arguments and without the caller's signals and descriptors" {
    use_program 'printf "<%s>" "$@" >arguments; grep -E "^Sig(Blk|Ign)" /proc/self/status >signals
        [ ! -e /dev/fd/7 ] && ! read -r && issue'
    THREADS=32 env --block-signal=USR1 "$BUCKET_CALL" "$location" delete a 7<account <account
    runs_are 1
    assert_requests 32
    assert_equal "$(<arguments)" '<a ; b><$HOME>'
    assert_equal "$(grep -c '00000000$\|80000000$' signals)" 2 # the C library reserves the signals above 31
}

@test "a program's failure is named at once, without its output" {
    use_program 'echo hidden; echo hidden >&2; exit 3'
    fails 'usage: .*credential_process ./my: it exited with status 3' get a
    refute_output --partial hidden
    use_program 'echo hidden'
    fails 'usage: .*its output is not a JSON object$' get a
    use_program yes
    fails 'usage: .*its output has 65536 bytes or more' get a
    use_program 'issue -5'
    fails 'usage: .*already expired' get a
    rm 'my program'
    fails 'usage: .*cannot run it: No such file' get a
    assert_requests 0
}

@test "a stop interrupts a program, its children, and the threads that wait for it" {
    use_program 'sleep 100 & echo $! >child; wait'
    THREADS=4 "$BUCKET_CALL" "$location" get a 2>errors 3>&- 4>&- &
    wait_until "$E2E_WAIT_SECONDS" test -s child
    kill $!
    wait $! || true
    assert_equal "$(grep -c '^unreachable: .*interrupted' errors)" 4
    wait_until "$E2E_WAIT_SECONDS" has_ended "$(<child)"
}

# bats test_tags=full
@test "a program that hangs is given up once for all threads" {
    use_program 'sleep 100'
    THREADS=8 fails 'unreachable: .*not ended within 15 seconds' get a
    runs_are 1
}

@test "a program is run again after a refusal, but not for each one" {
    use_program issue
    start_caller
    call_is 'done'
    echo 'id2 secret2' >account
    call_is 'done'
    faults '403 AccessDenied'{,}
    call_is failed
    call_is failed
    runs_are 2
}

@test "a program's failure at a renewal matters only once the credentials have expired" {
    use_program '[ ! -e broken ] && issue 3'
    start_caller
    call_is 'done'
    touch broken
    call_until runs_are 2
    wait_until "$E2E_WAIT_SECONDS" call_is failed
    grep -q '^unreachable: .*exited with status 1' errors
    rm broken
    call_is 'done'
}

@test "a web identity token is exchanged once for 32 threads" {
    use_identity
    THREADS=32 bucket delete a
    exchanges_are 1
    assert_requests 33
}

@test "a role is renewed before its expiry with the current token, although STS fails once" {
    use_identity 3
    start_caller
    call_is 'done'
    sed -i s/first/second/ token identity
    cp account former
    call_until exchanges_are 2
    run -1 cmp -s account former
    : >requests
    sed -i s/second/third/ identity
    call_until exchanges_are 1
    call_is 'done'
}

@test "passing failures of STS are repeated, and others are named without the token" {
    use_identity
    faults '400 IDPCommunicationError' 'web 200' 'delay 0' '400 ExpiredToken' '400 Throttling'
    bucket delete a
    exchanges_are 4
    assert_requests 6
    faults '400 ExpiredTokenException'
    fails 'forbidden: .*STS answered 400 ExpiredTokenException: Refused' get a
    AWS_ROLE_SESSION_NAME=other fails 'forbidden: .*cannot assume the role arn:.*STS answered 403 AccessDenied$' get a
    rm token
    fails 'usage: .*cannot open token' get a
    assert_requests 2
}

@test "keys in a pipe serve all threads" {
    unset AWS_ACCESS_KEY_ID AWS_SECRET_ACCESS_KEY
    echo 'a b' >account
    AWS_SHARED_CREDENTIALS_FILE=/dev/fd/7 THREADS=4 bucket delete a \
        7< <(printf '[default]\naws_access_key_id=a\naws_secret_access_key=b\n')
    assert_requests 4
}

@test "the headers for encryption are signed, and sent only with uploads" {
    local name=x-amz-server-side-encryption
    local headers=("${name^^}-aws-kms-key-id:  alias/a   b " "$name:aws:kms")
    printf '%s\n' "$name: aws:kms" "$name-aws-kms-key-id: alias/a b" >encrypted
    echo "$(<account) token" >account
    export AWS_SESSION_TOKEN=token
    fails 'forbidden: .*AccessDenied' put a
    bucket put a "${headers[@]}" <<<text
    run -0 bucket get a "${headers[@]}"
    assert_output text
}

@test "throttling with status 400 passes, and a listing resumes at the page that has failed" {
    bucket put a <<<text
    faults '400 ThrottlingException' 'delay 0' 'web 200' 'web 404' 'web 404' 'delay 0' 'web 404'
    PAGE_REPEATS=2 run -0 bucket list ''
    assert_line 'a 5'
    assert_equal "$(grep -o '^failure .' <<<"$output" | xargs)" 'failure 1 failure 2 failure 1'
    assert_line 'repetitions: 5'
    assert_equal "$(grep -vc continuation-token requests)" 2
    faults 'web 404'{,}
    PAGE_REPEATS=1 run -1 bucket list ''
    assert_requests 2
}

# bats test_tags=full
@test "a listing whose first byte needs 28 seconds succeeds if a longer stall is allowed" {
    faults 'delay 28'
    STALL_MS=60000 PAGE_REPEATS=0 run -0 bucket list ''
    assert_line 'repetitions: 0'
}
