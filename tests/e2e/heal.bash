# What the tests of self-healing share, on top of helper.bash and cluster.bash.
#
#   fill NODE                     200 small keys, and the key "cold", whose value is in $COLD
#   damage_cold NODE [DIRECTORY]  overwrites a byte of that value in the node's state, which may be open
#   damage_log NODE               the same in its log
#   lose_log NODE                 damages what no state can replace in the log of a stopped node
#   logged NODE PATTERN           the node's log has such a line; `awaited` waits for it
#   id_of NODE, roster NODE       its member id; the members as "NAME:ROLE …"
# shellcheck disable=SC2034,SC2154

COLD=$BATS_FILE_TMPDIR/cold

make_cold() {
    [ -e "$COLD" ] || { printf COLD-VALUE && head -c 3000 /dev/urandom; } >"$COLD"
}

fill() {
    make_cold
    curl -fsS -o /dev/null -X PUT --data-binary @"$COLD" "$(url_of "$1")/kv/cold"
    put_many "$1" k 1 200
}

overwrite() { # TEXT FILE…: the first byte of each occurrence
    local file at found=
    for file in "${@:2}"; do
        while IFS=: read -r at _; do
            printf X | dd of="$file" bs=1 seek="$at" conv=notrunc status=none
            found=1
        done < <(grep -obUaF "$1" "$file")
    done
    [ -n "$found" ] || fail_with "no $1 in ${*:2}"
}

damage_cold() { applied_if_able "$1" && overwrite COLD-VALUE "${2:-$(data_dir_of "$1")}"/kv.*.db; }
damage_log() { applied_if_able "$1" && overwrite COLD-VALUE "$(data_dir_of "$1")"/raft.db*; }
lose_log() { overwrite kv_generation "$(data_dir_of "$1")"/raft.db; }

logged() { grep -Eq -- "$2" "$(log_of "$1")"; }
awaited() { wait_until "${3:-$E2E_WAIT_SECONDS}" logged "$1" "$2"; }
id_of() { ask "$1" /node | field .id; }
roster() { ask "$1" /members | jq -r '[.members[] | .name + ":" + .role] | sort | join(" ")'; }
roster_is() { [ "$(roster "$1")" = "$2" ]; }
metric_is() { [ "$(metric_of "$1" "$2")" = "$3" ]; }

has_cold() { # NODE: in its own state
    curl -fsS "$(url_of "$1")/kv/cold?consistency=stale" -H 'Accept: application/octet-stream' | cmp - "$COLD"
}

repaired() { # NODE [COUNT]
    wait_until "$E2E_WAIT_SECONDS" metric_is "$1" raftkv_repairs_total "${2:-1}"
    wait_ready "$1"
}
