#!/usr/bin/env bats
# Follows the upgrade steps of the changelog from a running cluster of the last release. Its members are at 10.0.0.1 to 3, and
# its archiver at 10.0.0.9. Clients of both releases write from another address meanwhile, and one of the last release watches.
# shellcheck disable=SC2016,SC2154,SC2029
load helper
load machines

hosts=(10.0.0.{1..3})

# Writes the commands of each step of the latest release to opt/steps/NUMBER.
extract_steps() {
    mkdir -p opt/steps
    awk '/^## / && releases++ { exit } /^[0-9]+\. / { step = $1 + 0 } /^   ```$/ { on = 0 }
        on { print substr($0, 4) >("opt/steps/" step) } /^   ```sh$/ { on = 1 }' "$REPO/CHANGELOG.md"
    assert_equal "$(cd opt/steps && echo *)" '2 3 5 6 7'
}

# ---- what runs beside the machines

# Sets a variable for the clients here, for those on the machines, and for the archiver.
set_for_clients() { # NAME=VALUE
    export "${1?}"
    echo "$1" >>/opt/client.env
}

on() { ssh "$1" "set -ea; . /opt/client.env; $2"; }
step() { on "$1" "bash -ex /opt/steps/$2"; }

start_old_cluster() { # SCHEME
    local n tls='' cluster=n1=$1://10.0.0.1:5001,n2=$1://10.0.0.2:5001,n3=$1://10.0.0.3:5001
    set_for_clients RAFTKV_ENDPOINTS="${cluster//n?=/}"
    if [ "$1" = https ]; then
        /opt/old/raftkv-ctl certs --dir /opt/tls --node n1=10.0.0.1 --node n2=10.0.0.2 --node n3=10.0.0.3
        set_for_clients RAFTKV_TLS_CA=/opt/tls/ca.crt
        tls=', "tls-ca": "/opt/tls/ca.crt", "tls-cert": "/etc/raftkv/node.crt", "tls-key": "/etc/raftkv/node.key"'
        chmod a+rx /opt/tls
    fi
    for n in 1 2 3 9; do
        on "10.0.0.$n" 'apt-get install -y /opt/old; ln -sf /opt/old/* /usr/local/bin'
    done
    for n in 1 2 3; do
        echo "{\"node-id\": \"n$n\", \"host\": \"10.0.0.$n\", \"cluster\": \"$cluster\"$tls}" >"machines/10.0.0.$n/etc/raftkv/node.json"
        [ -z "$tls" ] || on "10.0.0.$n" "for f in crt key; do install -m 600 -o raftkv /opt/tls/n$n.\$f /etc/raftkv/node.\$f; done"
        on "10.0.0.$n" 'systemctl start raftkv'
    done
    /opt/old/raftkv-ctl --timeout 1m put early value
}

# The writers get the rights of an application, and all other clients those of the administrator.
add_users() {
    local ctl=/opt/old/raftkv-ctl
    $ctl --tls-cert /opt/tls/n1.crt --tls-key /opt/tls/n1.key auth enable >admin.token
    set_for_clients RAFTKV_TOKEN="$(<admin.token)"
    $ctl role add shop
    $ctl role grant shop readwrite load/
    $ctl user add shop --password-file <(echo 'only for this test')
    $ctl user grant shop shop
    $ctl token create shop >shop.token
}

start_old_archiver() {
    cat /opt/client.env - <<<RAFTKV_ARCHIVE=/var/lib/raftkv-archive/prod >machines/10.0.0.9/etc/raftkv/archive.env
    on 10.0.0.9 'systemctl start raftkv-archive'
    await archive status
}

archive() { on 10.0.0.9 ". /etc/raftkv/archive.env; raftkv-ctl archive $*"; }

await() {
    local - deadline=$((SECONDS + 60))
    set +x
    until "$@" >/dev/null 2>&1; do
        [ $SECONDS -lt $deadline ] || { "$@"; return; }
        sleep 0.2
    done
}

# Appends the key and the version of each write to the file "acknowledged".
write() { # FOLDER_OF_PROGRAMS
    local i key version
    set +x
    [ ! -e shop.token ] || export "RAFTKV_TOKEN=$(<shop.token)"
    for ((i = 0; ; i++)); do
        [ ! -e stop ] || break
        key=load/${1##*/}/$i
        if version=$("$1/raftkv-ctl" --timeout 30s put "$key" "$key" 2>>notes); then
            echo "$key $key $version" >>acknowledged
        else
            echo "$key: status $?: $(tail -n 1 notes)" >>failures
        fi
        sleep 0.05
    done
}

has_lines() { [ "$(wc -l <"$1")" -ge "$2" ]; }
await_writes() { await has_lines acknowledged $(($(wc -l <acknowledged) + 20)); }
data_format() { raftkv-ctl -o json status | field .format; }

follow_steps() { # open|secured
    local first host programs backup writers=()
    start_old_archiver
    touch acknowledged failures
    first=$(/opt/old/raftkv-ctl put begun now)
    /opt/old/raftkv-ctl -o json watch load/ --from "$first" >events 2>>notes &
    for programs in /opt/{old,bin}; do
        write "$programs" &
        writers+=($!)
    done
    await_writes

    step 10.0.0.1 2
    for host in "${hosts[@]}"; do
        [ "$1" = secured ] || step "$host" 3
    done
    for host in "${hosts[@]}" 10.0.0.9; do
        on "$host" 'ln -sf /opt/bin/raftkv-{node,ctl} /usr/local/bin'
    done
    for host in "${hosts[@]}"; do
        step "$host" 5
        await_writes
    done
    step 10.0.0.9 6
    [ "$(data_format)" = 6 ]
    step 10.0.0.1 7
    [ "$(data_format)" = 7 ]
    await_writes

    touch stop
    wait "${writers[@]}"
    await has_lines events "$(wc -l <acknowledged)"
    raftkv-ctl doctor --wait 1m
    raftkv-check replicas
    raftkv-ctl -o json scan load/ | jq -c '.items[]' >scanned
    on 10.0.0.9 'systemctl stop raftkv-archive' # it stores the last writes first
    archive verify
    archive -o json get archived.db >archived
    raftkv-ctl -o json backup last.db >backed_up
    for backup in machines/10.0.0.1/root/before-*.db; do
        raftkv-check backup "$backup"
    done
}

# ---- the tests

upgrade() { # COMMANDS
    local host file
    build_release "$LAST_RELEASE"
    extract_steps
    mkdir opt/old
    cp "${old_node%/*}"/raftkv-{node,ctl} opt/old
    on_machines < <(
        declare -p hosts
        declare -f set_for_clients on step start_old_cluster add_users start_old_archiver archive await write has_lines \
            await_writes field data_format follow_steps
        echo "$1"
    )
    assert_equal "$(<failures)" ''
    for file in scanned events; do
        diff <(sort acknowledged) <(jq -r '"\(.key) \(.value) \(.version)"' $file | sort)
    done
    assert_equal "$(field .keys archived)" "$(field .keys backed_up)"
    for host in "${hosts[@]}"; do
        assert_equal "$(grep -o ' started .* version=[0-9.]*' "machines/$host/var/log/raftkv" | sed 's/.*=//' | xargs)" '0.5.0 0.6.0'
    done
}

# bats test_tags=long
@test "the changelog's steps upgrade an open cluster, and no write fails or is lost" {
    upgrade 'start_old_cluster http; follow_steps open'
}

# bats test_tags=long
@test "the changelog's steps upgrade an open cluster with TLS" {
    upgrade 'start_old_cluster https; follow_steps open'
}

# bats test_tags=long
@test "the changelog's steps upgrade a cluster with TLS and users, whose credentials and rights stay" {
    upgrade 'start_old_cluster https; add_users; follow_steps secured
        unset RAFTKV_TOKEN
        RAFTKV_PASSWORD="only for this test" raftkv-ctl --user shop get load/old/0
        raftkv-ctl get load/old/0 || echo $? >refusals
        raftkv-ctl --token-file shop.token get early || echo $? >>refusals'
    assert_equal "$(xargs <refusals)" '6 6'
}
