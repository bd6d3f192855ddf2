# Doctor's advice can be followed, under raftkv-node and under raftkv-etcd.
# shellcheck disable=SC2030,SC2031,SC2154,SC2317
load helper
load cluster
load etcd
load dropin

eventually() { wait_until "$E2E_WAIT_SECONDS" "$@"; }

# Sets $advice once the leader has noticed that the member is gone.
advises_replacement() { # MEMBER
    advice=$(ctl -o json doctor | jq -er --arg name "$1" '.findings[] | select(.about == $name) | .do | select(test("permanently lost"))')
}

words_of() { grep -oP "$1" <<<"$advice"; } # PATTERN

@test "the advice for a lost member of raftkv-node replaces it" {
    local options command
    start_cluster 3
    kill_node node3
    eventually advises_replacement node3
    read -ra options < <(words_of 'start node3 with a new data directory and \K[^;]+')
    read -ra command < <(words_of 'then run: raftkv-ctl \K.+')
    start_node successor --node-id node3 "${options[@]}"
    eventually ask successor /livez
    ctl "${command[@]/#URL/$(url_of successor)}"
    eventually ctl --endpoints "$(url_of successor)" doctor
}

@test "the advice for a lost member of raftkv-etcd replaces it" {
    local removal addition variables
    start_members 3
    kill_node m3
    eventually advises_replacement m3
    [[ $advice != *raftkv-* ]]
    read -ra removal < <(words_of 'lost, run: etcdctl \K[^;]+')
    read -ra addition < <(words_of 'then run: etcdctl \K[^;]+')
    eventually etcd_ctl_at m1 "${removal[@]}"
    add() { variables=$(etcd_ctl_at m1 "${addition[@]/#URL/$(peer_url_of successor)}"); }
    eventually add
    start_member successor --name=m3 \
        --initial-cluster="$(sed -n 's/^ETCD_INITIAL_CLUSTER="\(.*\)"/\1/p' <<<"$variables")" \
        --initial-cluster-state="$(sed -n 's/^ETCD_INITIAL_CLUSTER_STATE="\(.*\)"/\1/p' <<<"$variables")"
    wait_healthy successor
    eventually ctl --endpoints "$(url_of successor)" doctor
}

@test "the checklist names only options that the members' program has" {
    accepts_all() { # PROGRAM NODE
        local option help
        help=$("$RAFTKV_BIN/$1" --help)
        run -4 ctl --endpoints "$(url_of "$2")" -o json doctor --production
        advice=$(jq -r '.checklist[].do' <<<"$output" | sed -E 's/run: [^;]*//g')
        [[ $advice == *--* && $advice != *[{}]* ]]
        for option in $(words_of '(?<![-\w])--[-a-z]+'); do
            grep -qE -e "$option( |=|\$)" <<<"$help" || fail "$1 lacks $option"
        done
    }
    start_node node1
    start_members 1
    wait_ready node1
    accepts_all raftkv-node node1
    accepts_all raftkv-etcd m1
}

@test "the metrics of raftkv-etcd name no option of raftkv-node" {
    start_members 1
    run -0 member_get m1 /metrics
    assert_output --partial '# HELP raftkv_memory_bytes '
    refute_output --regexp ' \(?--[a-z]'
}

@test "raftkv-etcd refuses a fault without naming an option of raftkv-node" {
    start_members 1
    run ! ctl --endpoints "$(url_of m1)" fault add pause
    assert_output --partial 'raftkv-etcd has no faults'
}
