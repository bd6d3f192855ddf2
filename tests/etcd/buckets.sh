#!/usr/bin/env bash
# Keeps an archive in a real S3 server, behind a proxy that throttles requests and loses replies.
#
#     S3_SERVER=seaweedfs|rclone run.sh buckets.sh
# shellcheck disable=SC2317 # functions are called through `check`
# shellcheck source=tests/etcd/common.bash
. "$(dirname "$0")/common.bash"
# shellcheck source=tests/etcd/bucket.bash
. "$(dirname "$0")/bucket.bash"
need weed rclone zstd
need_modules cryptography:python3-cryptography
RAFTKV_ENDPOINTS=$(peer_url 1)

kv() { "$bin/raftkv-ctl" "$@"; }
logged() { within 120 grep -E "$2" "$room/$1.log"; }
directly() { AWS_ENDPOINT_URL=http://127.0.0.1:$s3_port "$@"; }
archived() { rm -f "$room/state.db" && archive get -o json "${@:2}" "$room/state.db" | jq -er ".$1"; } # FIELD [OPTION...]

# An independent client's listing.
stored_names() {
    rclone lsf -R --files-only --config /dev/null --s3-provider Other --s3-endpoint "http://127.0.0.1:$s3_port" \
        --s3-region us-east-1 --s3-access-key-id first --s3-secret-access-key "${secret}1" :s3:backups/prod
}

matches_cluster() {
    local digest
    kv put latest "$SRANDOM" && has_caught_up && digest=$(kv backup -o json "$room/backup.db" | jq -er .digest) &&
        is "$digest" archived digest
}

refuses_mistakes() {
    refused 'there is no archive' archive status &&
        refused NoSuchBucket archive status --archive s3://absent &&
        AWS_ACCESS_KEY_ID=first AWS_SECRET_ACCESS_KEY=wrong refused 'answered 403' timeout 60 "$bin/raftkv-ctl" archive run &&
        is '' stored_names
}

# The base has two parts. The foreign objects lie within the prefix and beside it.
begin() {
    local i
    for i in {1..12}; do head -c 800000 /dev/urandom | ctl put "large/$i" || return; done
    s3 '/prod/read%20me' -X PUT -d '' && s3 /prod2/neighbour -X PUT -d '' && start_archiver --base-interval 366d &&
        early=$(kv put early plain-text-marker) && matches_cluster && is 13 archived keys --at "$early"
}

decrypts() {
    local name
    for name in $(stored_names | grep /log-); do
        s3 "/prod/$name" | tee -a "$room/sealed" |
            "$python" -B "$(dirname "$0")/bucket_decrypt.py" "$RAFTKV_ARCHIVE_KEY" "$name" || return
    done >"$room/opened"
    grep -q plain-text-marker "$room/opened" && ! grep -q plain-text-marker "$room/sealed"
}

rotates() {
    use_credentials first "${secret}0" && kv put rotated 1 && logged archiver 'answered 403' &&
        use_credentials second "${secret}2" && matches_cluster
}

# The stalled request is never answered, so the archiver must give it up.
outlasts_stall() {
    local i
    proxy_mode stall && kv put stalled 0 && logged proxy '^stall PUT' || return
    for i in {1..100}; do kv --timeout 5s put "stalled/$i" x || return; done
    proxy_mode '' && matches_cluster && archive_is '.lines | length == 1'
}

write_until_paged() {
    ask "$RAFTKV_ENDPOINTS/kv/many/[1-300]" --rate 80/s -X PUT -d x && directly archive_is '.lines[0].objects > 1050'
}

# Backoff would slow the many uploads down, so only the readers use the proxy here.
lists_in_pages() {
    stop "$archiver" KILL
    directly start_archiver --base-interval 366d --interval 10ms && within 300 write_until_paged && stop "$archiver" &&
        archive_is ".lines[0].objects == $(stored_names | grep -cE '/(base|part|log)-')" &&
        logged proxy continuation-token && archive verify
}

goes_on_without_deletes() {
    proxy_mode locked && kv delete --prefix large/ --yes && start_archiver --base-interval 5s --keep 20s --keep-daily 0 &&
        logged archiver 'retention failed.*AccessDenied' && matches_cluster && is 13 archived keys --at "$early"
}

expires() {
    proxy_mode '' && await_archive ".lines[0] | .objects < 200 and .windows[0].first_version > $early" && matches_cluster &&
        stop "$archiver" && refused "version $early" archived keys --at "$early" && archive verify &&
        archive_is '.lines | length == 1' && s3 '/prod/read%20me' && s3 /prod2/neighbour
}

met_faults() {
    local fault
    for fault in {throttle,lose,cut}\ {PUT,GET,DELETE}; do grep -m1 "^$fault" "$room/proxy.log" || return; done
    ! grep -F "$secret" "$room/archiver.log"
}

check "${S3_SERVER:=seaweedfs} serves a bucket" start_bucket "$S3_SERVER" || exit
check 'an empty archive, a missing bucket and a wrong secret are told apart' refuses_mistakes
check 'the archive yields the latest state and an earlier one' begin || exit
check 'python3-cryptography decrypts its log' decrypts
check 'the archiver takes up rotated credentials' rotates
check 'writes go on while the bucket stalls, and are archived afterwards' outlasts_stall
check 'more than 1,000 objects are listed and verified' lists_in_pages || exit
check 'archiving continues while deletes are forbidden' goes_on_without_deletes
check 'retention deletes the expired objects, and no others' expires
check 'each method has met each fault, and the log has no secret' met_faults
finished
