# shellcheck shell=bash
# Damages the states of three members of raftkv-etcd in turn, each in another way, and waits until they have healed.
# The script that sources this file defines carries_on, which waits until its programs have made progress.
# shellcheck disable=SC2154 # common.bash sets the variables

check_damage() {
    check 'the store gets a value that nobody reads' put_cold || exit
    check 'a byte of it changes in a running member, whose scrub finds that' heals 1 change_cold || exit
    check "a member's state is overwritten" heals 2 while_down shred -n1 || exit
    check "a member's state is cut short" heals 3 while_down truncate -s 5000 || exit
    check 'the three states are equal' within 30 have_one_hash
}

# The value is random, so that it is stored as it is, and long, so that its middle shares no page with other keys.
put_cold() {
    { head -c 20000 /dev/urandom && printf 'COLD-VALUE%s' "$(openssl rand -hex 4)" && head -c 20000 /dev/urandom; } >"$room/cold" &&
        ctl put cold <"$room/cold"
}

has_cold() {
    etcdctl --endpoints="$(client_url "$1")" get cold --consistency=s --print-value-only | head -c -1 | cmp - "$room/cold"
}

# A member that stops cleanly writes all its data to the file.
change_cold() { # MEMBER
    local file at
    end_member "$1" TERM && RAFTKV_SCRUB_INTERVAL=5s launch "$1" && await_member "$1" || return
    file=$(echo "$STORE/$1"/data/raftkv/kv.*.db)
    within 60 grep -q COLD-VALUE "$file" || return
    grep -obUaF COLD-VALUE "$file" | cut -d: -f1 | while read -r at; do
        printf X | dd of="$file" bs=1 seek="$at" conv=notrunc status=none
    done
    within 60 grep 'scrub found damage' "$STORE/$1/log"
}

while_down() { # COMMAND... MEMBER
    local member=${*: -1}
    end_member "$member" KILL && "${@:1:$#-1}" "$STORE/$member"/data/raftkv/kv.*.db && launch "$member"
}

member_id() { status_of_member "$1" | jq -er .header.member_id; }

heals() { # MEMBER COMMAND...
    local id
    id=$(member_id "$1") && "${@:2}" "$1" && within 120 grep 'state repaired' "$STORE/$1/log" && await_member "$1" &&
        is "$id" member_id "$1" && has_cold "$1" && carries_on
}

have_one_hash() {
    local revision
    revision=$(ctl get cold --keys-only -w json | jq -r .header.revision) &&
        is '3 1' jq -r '"\(length) \(map(.HashKV.hash) | unique | length)"' <(ctl endpoint hashkv --rev "$revision" -w json)
}

[ "$(cat "$STORE"/{kind,count} | xargs)" = 'dropin 3' ] || { echo "FAILED $0 needs run.sh --dropin --members 3" && exit 64; }
