# The data of a mirror's two clusters, east and west: backups, restores, snapshots and the checks of raftkv-check.
# shellcheck disable=SC2016,SC2030,SC2031,SC2154,SC2317
load helper
load api
load cluster
load backup

cluster_of() { ask "$1" /status | field .cluster; } # NODE

name_partner() { # NODE follow|offer PARTNER
    json_post "$1" "/mirror/$2" "{\"cluster\":\"$(cluster_of "$3")\",\"urls\":[\"$(url_of "$3")\"]}"
    replied 200
}

has_role() { # NODE ROLE
    [ "$(ask "$1" /mirror | field .role)" = "$2" ]
}

await_role() { wait_until "$E2E_WAIT_SECONDS" has_role "$@"; }

has_value() { # NODE KEY VALUE
    [ "$(ask "$1" "/kv/$2?consistency=stale" | field .value)" = "$3" ]
}

arrives() { # FROM TO VALUE
    put "$1" last "$3"
    wait_until "$E2E_WAIT_SECONDS" has_value "$2" last "$3"
}

two_sites() { # [FLAG…]
    start_node east "$@"
    start_node west "$@"
    wait_ready
    put_many east k 1 30
    put east large "$(printf '%0900d' 1)"
    put east 'leased?ttl=1h' held
    name_partner west follow east
}

mirrored() { # [FLAG…]
    two_sites "$@"
    name_partner east offer west
    arrives east west first
}

add_learner() { # NAME MEMBER
    start_standby "$1"
    json_post "$2" /members "{\"name\":\"$1\",\"url\":\"$(url_of "$1")\",\"auto_promote\":false}"
    replied 200
}

# Stops the nodes, and checks their directories together.
data_is_sound() { # ROLE NODE…
    local name dirs=()
    for name in "${@:2}"; do
        stop_node "$name"
        dirs+=("$(data_dir_of "$name")")
    done
    run -0 check data "${dirs[@]}"
    assert_output --partial "mirror role $1"
}

replicas_agree() { # NODE NODE [OPTION…]
    run -0 check replicas --endpoints "$(url_of "$1"),$(url_of "$2")" "${@:3}"
}

# The restored cluster has no mirror, and takes writes with higher versions.
restores_as() { # NAME FILE VALUE_OF_LAST
    local old
    prepare_node "$1"
    run -0 "$RAFTKV_BIN/raftkv-node" restore --data-dir "$(data_dir_of "$1")" "$2"
    start_node "$1"
    wait_ready "$1"
    has_role "$1" none
    has_value "$1" last "$3"
    has_value "$1" leased held
    old=$(ask "$1" /kv/last | field .version)
    put "$1" last restored
    [ "$version" -gt "$old" ]
    http GET "$1" "/kv/last?consistency=stale&min_index=$old"
    replied 200
    http GET "$1" "/kv/last?consistency=stale&min_index=$((version - 1000))"
    refused 412 wrong_cluster
    stop_node "$1"
    check data "$(data_dir_of "$1")"
}

@test "mirror data: backups of both clusters have the same rows, and restore without a mirror" {
    mirrored
    run -0 backup_from "$(url_of east)" east.db
    refute_output --partial 'may be missing'
    run -0 backup_from "$(url_of west)" west.db
    refute_output --partial 'may be missing'
    assert_equal "$(rows west.db)" "$(rows east.db)"
    run -0 check backup east.db west.db
    assert_line --regexp '^east.db: .*mirror role source$'
    assert_line --regexp '^west.db: .*mirror role standby at version [0-9]+$'
    run -2 backup_from "$(url_of east),$(url_of west)" both.db
    assert_output --partial 'different clusters'
    restores_as from-east east.db first
    assert_output --partial 'The standby may have later writes'
    restores_as from-west west.db first
    assert_output --partial 'its partner may have later writes'
    arrives east west second
}

@test "mirror data: a standby's backup has all that the primary has acknowledged, or fails" {
    mirrored
    put east last latest
    backup_from "$(url_of west)" west.db
    assert_equal "$(kv_select west.db "SELECT value FROM kv WHERE key = CAST('last' AS BLOB)")" latest
    stop_node east
    run -8 backup_from "$(url_of west)" --timeout 500ms west.db
    restart_node east
    wait_ready east
    "$RAFTKV_BIN/raftkv-ctl" --endpoints "$(url_of east)" mirror stop --yes
    run -8 backup_from "$(url_of west)" west.db
    assert_output --partial 'the mirror has been stopped at the primary'
    run -0 backup_from "$(url_of west)" --without-majority west.db
    assert_output --partial 'acknowledged writes may be missing: this cluster is not the primary'
}

@test "mirror data: an incomplete copy is neither backed up nor restored" {
    local why='copy of its primary is incomplete'
    two_sites
    run -4 backup_from "$(url_of west)" west.db
    assert_output --partial "$why"
    run -4 backup_from "$(url_of west)" --without-majority west.db
    assert_equal "$(ls)" ''
    data_is_sound copying west
    run -70 "$RAFTKV_BIN/raftkv-node" restore --data-dir restored "$(data_dir_of west)/kv.1.db"
    assert_output --partial "$why"
    run -9 check backup "$(data_dir_of west)/kv.1.db"
    assert_output --partial "$why"
    [ ! -e restored ]
}

@test "mirror data: a standby's new member gets a snapshot, and keeps up through a switch" {
    mirrored --trailing-entries 5
    fills_log() { put east filler 1 && compacts_behind west 10; } # a standby takes many writes in one entry
    wait_until "$E2E_WAIT_SECONDS" fills_log
    add_learner west2 west
    arrives east west2 second
    [ -e "$(data_dir_of west2)/kv.2.db" ]
    replicas_agree west west2 --rows
    assert_output --partial '34 keys compared, 0 differ'
    put_many east more 1 100 # West needs fewer entries for these, so its shift must rise.
    json_post east /mirror/switch '{}'
    replied 200
    arrives west east third
    replicas_agree west west2 --rows
    run -0 backup_from "$(url_of west2)" -o json west.db
    jq -e .confirmed <<<"$output"
    data_is_sound source west2 west
    data_is_sound standby east
}

@test "mirror data: a promoted and a deposed cluster are checked, backed up and recovered" {
    mirrored
    add_learner east2 east
    arrives east east2 second
    wait_until "$E2E_WAIT_SECONDS" has_value west last second
    data_is_sound standby west
    put east last lost
    data_is_sound source east2 east
    restart_node west
    wait_ready west
    wait_until "$E2E_WAIT_SECONDS" has_value west last second
    json_post west /mirror/promote '{}'
    replied 200
    put west last promoted
    run -0 backup_from "$(url_of west)" west.db
    refute_output --partial 'may be missing'
    restores_as from-west west.db promoted
    data_is_sound promoted west
    run -0 check replay "$(data_dir_of west)"
    restart_node west
    restart_node east
    restart_node east2
    await_role east deposed
    replicas_agree east east2
    run -8 backup_from "$(url_of east)" east.db
    run -0 backup_from "$(url_of east)" --without-majority east.db
    assert_output --partial 'not the primary'
    restores_as from-east east.db lost
    data_is_sound deposed east2 east
    run -0 check recover --write recovered "$(data_dir_of east)"
    assert_output --partial 'its partner may have later writes'
    run -0 check data recovered
    refute_output --partial 'mirror role'
}
