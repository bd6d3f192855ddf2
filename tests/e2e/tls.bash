# Certificates made by openssl, and nodes that use them, on top of helper.bash. Each test runs in a directory of its own,
# which has the certificates of setup_file.
# shellcheck disable=SC2034,SC2154

# ---- certificates

new_key() { openssl genpkey -quiet -algorithm EC -pkeyopt ec_paramgen_curve:P-256 -out "$1"; }

authority() { # NAME
    new_key "$1.key"
    openssl req -x509 -key "$1.key" -subj "/CN=$1" -days 3650 -out "$1.crt"
}

moment() { date -u -d "$1" +%Y%m%d%H%M%SZ; }

# Writes NAME.crt, and NAME.key unless it exists. $from, $until and $subject replace the defaults. By default,
# a certificate for server authentication has a member's subject.
issue() { # NAME AUTHORITY EXTENSION…
    local work unit=
    [[ $* != *serverAuth* ]] || unit=/OU=raftkv-member
    work=$(mktemp -d -p "$BATS_FILE_TMPDIR")
    touch "$work/index"
    printf '%s\n' '[ca]' default_ca=it '[it]' "database=$work/index" "new_certs_dir=$work" "serial=$work/serial" \
        default_md=sha256 policy=any '[any]' commonName=supplied '[more]' "${@:3}" >"$work/config"
    [ -e "$1.key" ] || new_key "$1.key"
    openssl req -new -key "$1.key" -subj "/CN=${subject:-${1##*/}$unit}" -out "$work/request"
    openssl ca -batch -preserveDN -notext -rand_serial -config "$work/config" -extensions more -cert "$2.crt" -keyfile "$2.key" \
        -startdate "$(moment "${from:--1 day}")" -enddate "$(moment "${until:-1 year}")" \
        -in "$work/request" -out "$1.crt" 2>"$work/log" || fail_with "$(<"$work/log")"
}

# The list is that of $issuer, or of ca.
revoke() { # FILE PEM|DER CERTIFICATE…
    local name
    : >index
    printf '%s\n' '[ca]' default_ca=it '[it]' database=index default_md=sha256 "certificate=${issuer:-ca}.crt" \
        "private_key=${issuer:-ca}.key" >config
    for name in "${@:3}"; do
        openssl ca -config config -revoke "$name.crt" 2>/dev/null
    done
    openssl ca -config config -gencrl -crldays 1 2>/dev/null | openssl crl -outform "$2" -out list
    mv list "$1"
}

server=extendedKeyUsage=serverAuth
client=extendedKeyUsage=clientAuth
here=subjectAltName=IP:127.0.0.1,DNS:localhost

setup_file() {
    mkdir "$BATS_FILE_TMPDIR/certificates"
    cd "$BATS_FILE_TMPDIR/certificates" || return
    authority ca
    authority other
    issue node ca "$server" "$here"
    issue alice ca "$client"
    issue stranger other "$server,clientAuth" "$here"
    issue far ca "$server" subjectAltName=DNS:a.db.example
    from='-2 days' until='-1 day' issue expired ca "$server,clientAuth" "$here"
    from='1 day' issue early ca "$server,clientAuth" "$here"
}

setup() {
    cd "$BATS_TEST_TMPDIR" || return
    cp "$BATS_FILE_TMPDIR"/certificates/* .
    own=(--tls-cert node.crt --tls-key node.key)
    member=("${own[@]}" --tls-ca ca.crt)
    mutual=("${member[@]}" --tls-client-ca ca.crt)
}

# ---- nodes and clients

https_of() { echo "https://127.0.0.1:$(port_of "$1")"; }

# Prints the body and then the status. WHO names a certificate, or is "-" for none.
as() { # WHO NODE PATH [CURL_ARGUMENT…]
    local identity=()
    [ "$1" = - ] || identity=(--cert "$1.crt" --key "$1.key")
    curl -sS --max-time 20 --cacert "${trusted:-ca.crt}" "${identity[@]}" -w '%{http_code}' "${@:4}" "$(https_of "$2")$3"
}

gets() { # PATTERN WHO NODE PATH [CURL_ARGUMENT…]
    got=$(as "${@:2}" 2>&1) || true
    [[ $got =~ $1 ]]
}

expect() { gets "$@" || fail_with "${*:2}: expected $1, got: $got"; }
soon() { wait_until "$E2E_WAIT_SECONDS" gets "$@" || fail_with "got: $got"; }
ready() { soon '200$' node "$1" /readyz; }
logs() { wait_until "$E2E_WAIT_SECONDS" grep -qE -e "$2" "$(log_of "$1")"; }
metric() { as node "$1" /metrics | awk -v name="$2" '$1 == name { print $2 }'; }

start_tls() { # NAME FLAG…
    start_node "$@"
    ready "$1"
}

# Sets cluster to the list of node1 to node3.
plan_cluster() { # SCHEME
    local name
    cluster=
    for name in node1 node2 node3; do
        prepare_node $name
        cluster+=${cluster:+,}$name=$1://127.0.0.1:$(port_of $name)
    done
}

# Sets relay to a port that leads to this one, and delivers each TLS record in parts.
split_records() { # PORT
    free_port relay
    /usr/bin/python3 -B "$REPO/tests/e2e/split_relay.py" "$relay" "$1" 3>&- 4>&- &
    echo $! >>scripted.pids
    wait_until "$E2E_WAIT_SECONDS" port_taken "$relay"
}

doctor() {
    "$RAFTKV_BIN/raftkv-ctl" --endpoints "$(https_of node1)" --tls-ca ca.crt --tls-cert node.crt --tls-key node.key doctor
}

leads() { gets '"state":"leader"' node "$1" /node; }

lead() { # NAME
    leads "$1" || soon '200$' node "$1" /leader --json "{\"to\":\"$1\"}"
    wait_until "$E2E_WAIT_SECONDS" leads "$1"
}

# A node on $port must refuse to start, with this text.
refused() { # TEXT FLAG…
    run -2 timeout 10 "$RAFTKV_BIN/raftkv-node" --data-dir data --port "$port" "${@:2}" || return
    assert_output --partial "$1" || return
    [ ! -e data ]
}
