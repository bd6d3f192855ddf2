# Scripts that run beside the machines of machines.sh, on top of helper.bash.

setup() {
    cd "$BATS_TEST_TMPDIR" || return
    unshare --net --mount --pid --fork ip link add switch type bridge || skip "it needs root, and namespaces"
}

on_machines() { # it reads the script, which ends at its first failure
    { echo 'set -ex; touch raftkv_1_all.deb'; cat; } >script
    timeout -k 10 $((12 * E2E_WAIT_SECONDS)) "$REPO/tests/e2e/machines.sh" script </dev/null 3>&- ||
        fail_with "$(tail -n 15 machines/*/var/log/*)"
}
