# Programs that hold locks and watch keys while their surroundings change, on top of helper.bash, etcd.bash, auth.bash
# and ctl_jobs.bash (load all five).
#
#   start_store N     a cluster that requires certificates and users. All files are behind the link "live".
#   start_programs    watches, holders and a waiter that must last, and contenders that raise a count in turns
#   await_progress    until each contender has had another turn, and each watch has caught up
#   rotate_token, rotate_certificates     the former ones are refused afterwards
#   end_programs      checks that no two holders have overlapped, and that no event was lost or repeated
# shellcheck disable=SC2016,SC2154 # the commands' shells expand their variables; set by ctl_jobs.bash

admin() { raftkv-ctl --tls-cert live/node.crt --tls-key live/node.key "$@"; }

# Replaces files as Kubernetes does: in a new directory, with an exchanged link, and without the old directory.
publish() { # FILE…
    local former fresh
    former=$(readlink live) fresh=$(mktemp -d files.XXXXXX)
    cp live/* "$fresh"
    cp "$@" "$fresh"
    ln -s "$fresh" next
    mv -T next live
    rm -r "$former"
}

start_store() {
    raftkv-ctl certs --dir files --node node --client app >/dev/null
    ln -s files live
    CERTS=$PWD/live
    start_secure_cluster "$1" --tls-client-ca "$CERTS/ca.crt"
    RAFTKV_ENDPOINTS=$(secure_endpoints)
    export RAFTKV_ENDPOINTS RAFTKV_TLS_CA=live/ca.crt RAFTKV_TLS_CERT=live/app.crt RAFTKV_TLS_KEY=live/app.key RAFTKV_TIMEOUT=30s
    await has_user
    await new_token
}

# These changes have no session, so an election can make them fail.
has_user() {
    admin user add app
    admin role add app
    admin auth enable
    admin role grant app readwrite --all && admin user grant app app && ! raftkv-ctl user list && admin user list
} >/dev/null 2>&1

# A change of tokens is refused while endpoints that are no member's may be the intended cluster.
admin_at_members() { admin --endpoints "$(secure_endpoints)" "$@"; }
new_token() { admin_at_members token create app >./token && publish token; }

is_revoked() { # TOKEN
    admin_at_members token revoke "$(cut -d_ -f2 <<<"$1")" || [ $? = 1 ]
}

rotate_token() {
    local former
    former=$(<live/token)
    await new_token
    await is_revoked "$former"
}

reloads_of() { grep -c 'tls.reloaded' "$(log_of "$1")" || true; }
has_reloaded() { [ "$(reloads_of "$1")" -gt "$2" ]; }

publish_to_nodes() { # FILE…
    local name
    local -A before
    for name in $(running_nodes); do
        before[$name]=$(reloads_of "$name")
    done
    publish "$@"
    for name in $(running_nodes); do
        kill -HUP "$(pid_of "$name")"
        await has_reloaded "$name" "${before[$name]}"
    done
}

# Replaces the authority too, in the steps that raftkv-security(7) gives.
rotate_certificates() {
    rm -rf issued
    raftkv-ctl certs --dir issued --node node --client app >/dev/null
    cat live/ca.crt issued/ca.crt >ca.crt
    publish_to_nodes ca.crt
    publish_to_nodes issued/{node,app}.{crt,key}
    publish_to_nodes issued/ca.crt
}

lease_of() { admin -o json lease show "$(admin -o json get "$1" | field .lease)"; }
has_waiter() { [ "$(lease_of "$1" | field '.keys[0].waiters')" = 1 ]; }

start_programs() {
    local from token=(raftkv-ctl --token-file live/token)
    local copy=(sh -c '[ "$RAFTKV_EVENT_OP" = put ] || exit 42; echo "$RAFTKV_EVENT_VALUE" >>"$0.events"')
    local turn='echo "$RAFTKV_LOCK_VERSION ctl" >>turns; raftkv-ctl add count 1; sleep 0.1; echo "$RAFTKV_LOCK_VERSION ctl" >>turns'
    touch turns {library,token,certificate}.events
    from=$(admin put begun '')
    in_background library.out "$RAFTKV_TEST_CLIENTS/library" lasting
    library=$job
    in_background token.out "${token[@]}" watch --key count --from "$from" --cursor-file position -- "${copy[@]}" token
    watches=("$job")
    in_background certificate.out raftkv-ctl watch --key count --from "$from" -- "${copy[@]}" certificate
    watches+=("$job")
    in_background holder.out "${token[@]}" lock leader --ttl 60s -- sh -c \
        'echo holder >>leaders; until [ -e stop ]; do sleep 0.1; done; (cd / && raftkv-ctl put result 1) && echo holder >>leaders'
    holder=$job
    await test -s leaders
    in_background waiter.out "${token[@]}" lock leader -- sh -c 'echo waiter >>leaders'
    waiter=$job
    await has_waiter leader
    await test -s turns # the library's watch is open
    in_background contender.out sh -c 'until [ -e stop ]; do setpriv --pdeathsig KILL "$@"; sleep 0.1; done' - \
        "${token[@]}" lock turn --ttl 10s -- timeout 60 sh -c "$turn"
    contender=$job
    await_progress
}

has_turn_after() { tail -n "+$(($2 + 1))" turns | grep "$1" >/dev/null; }
has_events() { [ "$(wc -l <"$1.events")" -ge "$2" ]; }
explain() { fail_with "$(tail -n 8 ./*.out ./*.events)"; }

await_progress() {
    local name turns count
    turns=$(wc -l <turns) count=$(admin get --default 0 count)
    for name in library ctl; do
        await has_turn_after "$name" "$turns" || explain
    done
    for name in library token certificate; do
        await has_events "$name" $((count + 1)) || explain
    done
}

is_free() { [ "$(admin get --default free "$1")" = free ]; }

end_programs() {
    local name pid count
    touch stop
    for pid in "$holder" "$waiter" "$contender"; do
        ends_with 0 "$pid" || explain
    done
    await is_free library || explain
    await is_free turn # its fence now refuses an addition that is still under way
    count=$(admin get count)
    admin delete count
    ends_with 0 "$library" || explain
    for pid in "${watches[@]}"; do
        ends_with 42 "$pid" || explain
    done
    for name in library token certificate; do
        diff <(seq "$count") "$name.events"
    done
    assert_equal "$(xargs <leaders)" 'holder holder waiter'
    sort -c -s -n turns # no holder has written after the next one had begun
}
