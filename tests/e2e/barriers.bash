# The barriers, which helper.bash loads. A write that is acknowledged is not yet applied, flushed or compacted away, and a
# node may put each of those off for longer than a test waits. So a barrier causes its event, and then awaits it.
#
#   applied [NODE…]               each has applied all that was acknowledged (default: all that run)
#   flushed [--to-wal] [NODE…]    … and has that in kv.db itself; with --to-wal the WAL suffices, as while a backup is read
#   log_compacted NODE INDEX      its log begins behind that index
#   members_settled [VOTER…]      no change of members is under way, and these are the members, if any are named
#
# A node with TLS is asked with its own certificate. For one that has users but no TLS, set BARRIER_USER=NAME:PASSWORD.
#
# These only look, so that a test can assert that something has not happened:
#
#   applied_on NODE INDEX, log_begins_behind NODE INDEX, last_index NODE
#
# shellcheck disable=SC2154 # find_dir sets dir

# Sets identity to the arguments with which curl presents the node's own certificate. Fails if the node has none.
find_identity() { # NODE
    local dir words i
    find_dir "$1"
    mapfile -d '' words <"$dir/command"
    identity=()
    for i in "${!words[@]}"; do
        case ${words[i]} in
        --tls-cert | --cert-file) identity+=(--cert "${words[i + 1]}") ;;
        --tls-key | --key-file) identity+=(--key "${words[i + 1]}") ;;
        --cert-file=*) identity+=(--cert "${words[i]#*=}") ;;
        --key-file=*) identity+=(--key "${words[i]#*=}") ;;
        esac
    done
    [ ${#identity[@]} != 0 ]
}

# Sets reply. A paused node is not asked, because it would let the request wait.
ask_member() { # NODE PATH
    local dir identity code
    find_dir "$1"
    node_runs "$1" && ! process_stopped "$(<"$dir/pid")" || return
    if find_identity "$1"; then
        reply=$(curl -sf --insecure --max-time 2 "${identity[@]}" "https://127.0.0.1:$(<"$dir/port")$2")
    elif [ -n "${BARRIER_USER:-}" ]; then
        reply=$(curl -sf --max-time 2 --user "$BARRIER_USER" "$(url_of "$1")$2")
    else
        send_get "$1" "$2" 2 && [ "$code" = 200 ]
    fi
}

# Sets reply to the node's description, and index to one of its log indexes. It starts no process, so that the index
# is still recent under load.
find_index() { # NODE first|last|commit|applied [QUERY]
    ask_member "$1" "/node${3:+?$3}" && [[ $reply =~ \"$2\":([0-9]+) ]] && index=${BASH_REMATCH[1]}
}

applied_on() { # NODE INDEX
    local index reply
    find_index "$1" applied && ((index >= $2))
}

log_begins_behind() { # NODE INDEX
    local index reply
    find_index "$1" first && ((index > $2))
}

last_index() { # NODE
    local index reply
    find_index "$1" last && echo "$index"
}

# Sets index to one that no acknowledged write exceeds. Fails unless the node knows a leader that answers.
find_acknowledged() { # NODE
    local reply
    ask_member "$1" /node && [[ $reply =~ \"leader\":\"([^\"]+)\" ]] || return
    local lead=${BASH_REMATCH[1]}
    find_index "$lead" commit && [[ $reply == *'"state":"leader"'* ]] || return
    [[ $reply == *'"ready":true'* ]] || find_index "$lead" last # a new leader has yet to learn what is committed
}

# A linearizable read makes an idle member fetch and apply its entries at once.
catches_up() { # NODE INDEX
    local reply
    ! applied_on "$@" || return 0
    ask_member "$1" '/kv/barrier?timeout=200ms' || true
    applied_on "$@"
}

applied() {
    local name index names=("$@")
    [ $# -gt 0 ] || find_names pid status
    ((${#names[@]} > 0)) || fail_with "no node runs" || return
    for name in "${names[@]}"; do
        wait_until "$E2E_WAIT_SECONDS" find_acknowledged "$name" || return
        wait_until "$E2E_WAIT_SECONDS" catches_up "$name" "$index" || return
    done
}

# `applied` for the functions that stop a node or open its files, whatever its condition. It passes over a node that is
# paused, damaged or not ready, and needs no majority. It also passes over one with TLS, whose certificate may be the
# subject of the test. A node that a fault holds back is given up after two seconds.
applied_if_able() { # NODE
    local index identity reply
    ! find_identity "$1" && find_index "$1" commit || return 0
    [[ $reply == *'"ready":true'* && $reply != *'"damaged":true'* && $reply != *'"diverged":true'* ]] || return 0
    find_acknowledged "$1" || true # without a leader, its own commit index stays
    wait_until 2 catches_up "$1" "$index" || true
}

# A request for a digest ends the write buffer at that index, unless a load has passed it meanwhile.
request_flush() { # NODE
    local index reply asked
    find_index "$1" last || return
    asked=$index
    find_index "$1" applied "digest_at=$asked" || return
    ((index <= asked)) || ask_member "$1" "/node?digest_at=$((index + 2 * (index - asked)))"
}

flushes_up_to() { # NODE METRIC INDEX
    local reply
    ask_member "$1" /metrics && [[ $reply =~ $'\n'$2\ ([0-9]+) ]] || return
    ((BASH_REMATCH[1] < $3)) || return 0
    request_flush "$1"
    return 1
}

flushed() {
    local name index metric=raftkv_checkpointed_index
    if [ "${1:-}" = --to-wal ]; then
        metric=raftkv_flushed_index
        shift
    fi
    local names=("$@")
    [ $# -gt 0 ] || find_names pid status
    ((${#names[@]} > 0)) || fail_with "no node runs" || return
    for name in "${names[@]}"; do
        wait_until "$E2E_WAIT_SECONDS" find_acknowledged "$name" || return
        wait_until "$E2E_WAIT_SECONDS" catches_up "$name" "$index" || return
        wait_until "$E2E_WAIT_SECONDS" flushes_up_to "$name" "$metric" "$index" || return
    done
}

compacts_behind() { # NODE INDEX
    ! log_begins_behind "$@" || return 0
    request_flush "$1"
    return 1
}

log_compacted() { # NODE INDEX
    wait_until "$E2E_WAIT_SECONDS" compacts_behind "$@"
}

members_are() { # [VOTER…]
    local lead
    # shellcheck disable=SC2016 # jq's variable
    lead=$(find_leader) && ask "$lead" /members 2 | jq -e '.members and .change == null and ($ARGS.positional == [] or
        (all(.members[]; .role == "voter") and ([.members[].name] | sort) == ($ARGS.positional | sort)))' --args "$@" >/dev/null
}

members_settled() {
    wait_until "$E2E_WAIT_SECONDS" members_are "$@" || fail_with "members: $(ask "$(find_leader)" /members 2)"
}
