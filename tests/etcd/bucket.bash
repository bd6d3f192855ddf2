# shellcheck shell=bash
# An S3 server on loopback behind bucket_proxy.py, and an archiver that writes to it. Source common.bash first.
# The server knows the access keys "first" and "second".
# shellcheck disable=SC2154 # set by common.bash
PATH=$top/build/buckets/bin:$PATH
need openssl "$bin/raftkv-ctl"
unset "${!AWS_@}" "${!RCLONE_@}" "${!WEED_@}" RAFTKV_{USER,{TOKEN,PASSWORD}{,_FILE}}
secret=$(openssl rand -hex 16) s3_port=$(free_port) proxy_port=$(free_port)
export AWS_ENDPOINT_URL=http://127.0.0.1:$proxy_port AWS_SHARED_CREDENTIALS_FILE=$room/credentials AWS_CONFIG_FILE=/dev/null
export RAFTKV_ARCHIVE=s3://backups/prod RAFTKV_ARCHIVE_KEY=$room/archive.key RAFTKV_CONTEXT=none RAFTKV_ENDPOINTS=$grpc

archive() { "$bin/raftkv-ctl" archive "$@"; }
archive_is() { archive status -o json | jq -es "length == 1 and (.[0] | $1)"; }
await_archive() { within 120 archive_is "$1" || { tail -n 8 "$room/archiver.log" && false; }; }
now_ms() { date +%s%3N; }
proxy_mode() { echo "$1" >"$room/mode.new" && mv "$room/mode.new" "$room/mode"; }
is_listening() { [ -n "$(ss -Hltn sport = ":$1")" ]; }

use_credentials() { # KEY_ID SECRET
    printf '[default]\naws_access_key_id = %s\naws_secret_access_key = %s\n' "$1" "$2" >"$room/credentials.new" &&
        mv "$room/credentials.new" "$room/credentials"
}

# s3 PATH [CURL_ARGUMENT...]: a request without a body, which does not go through the proxy.
s3() {
    curl -fsS --fail-early --max-time 60 --aws-sigv4 aws:amz:us-east-1:s3 --user "first:${secret}1" \
        -H "x-amz-content-sha256: $(sha256sum </dev/null | cut -c1-64)" "http://127.0.0.1:$s3_port/backups$1" "${@:2}"
}

# SeaweedFS leaves a socket for each gRPC port in /tmp, whatever its options say.
weed_ports=()
before_leaving() {
    local option
    for option in "${weed_ports[@]}"; do rm -f /tmp/seaweedfs-*-grpc-"${option#*=}".sock; done
}

start_seaweedfs() {
    local name
    for name in {master,volume,filer}.port{,.grpc} s3.port.grpc; do weed_ports+=("-$name=$(free_port)"); done
    jq -n --arg s "$secret" '{identities: [{name: "archiver", actions: ["Admin"], credentials: [
        {accessKey: "first", secretKey: "\($s)1"}, {accessKey: "second", secretKey: "\($s)2"}]}]}' >"$room/s3.json"
    start s3 env -C "$room" HOME="$room" weed -logtostderr server -dir="$room/s3" -ip{,.bind}=127.0.0.1 "${weed_ports[@]}" \
        -master.telemetry=false -master.volumeSizeLimitMB=256 -volume.max=32 -volume.preStopSeconds=0 \
        -filer.localSocket="$room/filer.sock" -s3 -s3.port="$s3_port" -s3.port.iceberg=0 \
        -s3.config="$room/s3.json" -s3.localSocket="$room/s3.sock"
}

start_rclone() {
    start s3 rclone serve s3 --config /dev/null --cache-dir "$room/rclone" --addr "127.0.0.1:$s3_port" \
        --auth-key "first,${secret}1" --auth-key "second,${secret}2" "$room/s3"
}

start_bucket() { # seaweedfs|rclone
    mkdir "$room/s3" && archive key >"$RAFTKV_ARCHIVE_KEY" && use_credentials first "${secret}1" && proxy_mode '' || return
    "start_$1"
    start proxy "$python" -B "$top/tests/etcd/bucket_proxy.py" "$proxy_port" "$s3_port" "$room/mode"
    within 120 s3 '' -X PUT -d '' && within 30 is_listening "$proxy_port" && return
    tail -n 8 "$room/s3.log"
    return 1
}

# start_archiver [OPTION...]: sets $archiver, and waits until the archive has reached the present.
start_archiver() {
    start archiver "$bin/raftkv-ctl" archive run --temp-dir "$room" --interval 200ms "$@"
    # shellcheck disable=SC2034 # for the scripts that source this file
    archiver=$pid
    has_caught_up
}

has_caught_up() { await_archive "any(.lines[].windows[]; .until_ms > $(now_ms))"; }
