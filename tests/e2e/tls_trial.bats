#!/usr/bin/env bats
# A node does not exchange its TLS files for ones with which a verified handshake would fail.
# shellcheck disable=SC2030,SC2031,SC2154

load helper
load tls

serve() { # FLAG…
    cat node.crt node.key >live.pem
    start_tls node1 --tls-cert live.pem --tls-key live.pem "$@"
}

keeps_files() { # CAUSE FILE PART…
    cat "${@:3}" >next
    mv next "$2"
    kill -HUP "$(pid_of node1)"
    logs node1 "tls.reload.failed.*$1"
    ready node1
    assert_equal "$(metric node1 raftkv_tls_reloads_total)" 0
}

@test "a key on a curve that is not offered is refused at a reload and at the start" {
    openssl genpkey -quiet -algorithm EC -pkeyopt ec_paramgen_curve:secp256k1 -out odd.key
    issue odd ca "$server" "$here"
    serve --tls-ca ca.crt
    keeps_files 'handshake with the certificate fails' live.pem odd.crt odd.key
    free_port port
    refused 'EC key on P-256' --tls-cert odd.crt --tls-key odd.key
}

@test "a chain or an authority that is not valid yet is refused" {
    from='1 day' until='2 years' issue middle ca basicConstraints=critical,CA:true
    issue below middle "$server" "$here"
    cp ca.crt clients.crt
    serve --tls-ca ca.crt --tls-client-ca clients.crt
    keeps_files 'each authority has expired or is not valid yet' clients.crt middle.crt
    keeps_files 'chain cannot be verified now' live.pem below.crt middle.crt below.key
}

@test "a node without authorities refuses a chain that does not fit together" {
    serve
    keeps_files 'chain cannot be verified now' live.pem node.crt other.crt node.key
}
