# Rolling upgrades of raftkv-etcd with users, from the last release on the stored directories of tests/compat.
# shellcheck disable=SC2154
load helper

roll() { # FORMAT
    build_release "$LAST_RELEASE"
    /usr/bin/python3 "$REPO/tests/compat/roll_etcd.py" "${old_node%/*}" "$RAFTKV_BIN" "$1"
}

@test "raftkv-etcd with users is upgraded from format 5 one member at a time, without a command" {
    roll 5
}

# bats test_tags=full
@test "raftkv-etcd with users is upgraded from format 6 one member at a time" {
    roll 6
}
