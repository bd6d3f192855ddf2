# Disks for the tests of whole clusters, on top of cluster.bash.
# shellcheck disable=SC2034 # read by the tests

# ---- each node has a disk of its own: rules in a file (lib/store/fault/test_vfs.h)

disk() { # NAME [RULE…]
    local file
    file=$(node_dir "$1")/rules
    shift
    [ $# -eq 0 ] || printf '%s\n' "$@" >"$file.new"
    [ $# -gt 0 ] || : >"$file.new"
    mv "$file.new" "$file"
}

on_disk() { # start_node|restart_node NAME …
    prepare_node "$2"
    RAFTKV_TEST_VFS_CONTROL=$(node_dir "$2")/rules "$@"
}

three_disks() { # [FLAG…]
    local name list=
    for name in node1 node2 node3; do
        prepare_node "$name"
        disk "$name"
        list=$list,$name=$(url_of "$name")
    done
    for name in node1 node2 node3; do
        on_disk start_node "$name" --cluster "${list#,}" --election-timeout 1s "$@"
    done
    wait_ready
}

one_disk() {
    prepare_node node1
    disk node1
    on_disk start_node node1 "$@"
    wait_ready
}

# Overwrites one key with values of 1 MiB that do not compress. Writes are refused while the flushes are behind.
write_mib() { # NODE COUNT
    head -c 1048576 /dev/urandom >"$BATS_TEST_TMPDIR/mib"
    curl -sSf --retry 30 --retry-delay 1 --fail-early -X PUT --data-binary "@$BATS_TEST_TMPDIR/mib" \
        "$(url_of "$1")/kv/mib#[1-$2]" >/dev/null
}

ends_within_ms() { # NODE MS: of the signal, by the times of the files that tell of both; sets $stop_ms
    local asked ended
    asked=$(date -r "$(node_dir "$1" signalled)" +%s%3N)
    wait_exit "$1"
    ended=$(date -r "$(node_dir "$1" status)" +%s%3N)
    stop_ms=$((ended - asked))
    timed "$stop_ms" "$2"
}

# ---- a file system of its own, which only root can make

small_disk() { # MIB
    [ "$(id -u)" -eq 0 ] || skip "needs root, for a small file system"
    small=$BATS_TEST_TMPDIR/small
    mkdir -p "$small"
    mount -t tmpfs -o "size=$1m" raftkv "$small" || skip "no file system can be mounted here"
}

free_mib() {
    df -m --output=avail "$small" | tail -n 1
}

refused_for_room() { # NODE
    # shellcheck disable=SC2154 # http sets it
    http PUT "$1" /kv/probe --data-binary x && [ "$http_status" = 507 ]
}

# Other programs take all but MIB of the small disk, and then also what the node frees of its log.
filled_and_refused() { # NODE MIB
    (($(free_mib) <= $2)) || fallocate -l "$(($(free_mib) - $2))M" "$(mktemp -p "$small")"
    refused_for_room "$1"
}

fill_until_refused() { wait_until "$E2E_WAIT_SECONDS" filled_and_refused "$@"; }

teardown() {
    [ -z "${load_pid:-}" ] || kill -KILL "$load_pid" 2>/dev/null || true
    end_test
    [ -z "${small:-}" ] || umount "$small"
}
