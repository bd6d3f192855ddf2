# The key of --auth-token=jwt.
# shellcheck disable=SC2154
load helper
load etcd
load dropin

new_key() { openssl genpkey -algorithm EC -pkeyopt ec_paramgen_curve:P-256 -out "$1"; }
login() { member_get "$1" /v3/auth/authenticate -d '{"name": "root", "password": "secret"}' | field .token; }
accepts() { member_get "$1" /v3/kv/range -d '{"key": "YQ=="}' -H "Authorization: $2"; }
rejects() { run ! accepts "$@" && assert_output --partial 'invalid auth token'; }
restart() { stop_node "$1" && start_member "$1" --auth-token="$2" && wait_healthy m1 m2; }

@test "a login is valid only on members that have the key under which it was made" {
    local old new jwt=jwt,sign-method=ES256,priv-key=$BATS_TEST_TMPDIR/a-name-that-is-longer-than-any-other-option
    cd "$BATS_TEST_TMPDIR"
    new_key "${jwt##*=}"
    start_members 2 --bcrypt-cost=4 --auth-token="$jwt"
    etcd_ctl user add root:secret
    etcd_ctl auth enable
    old=$(login m1)
    openssl ec -in "${jwt##*=}" -out encoded.pem
    openssl ec -in encoded.pem -pubout -out public.pem
    restart m2 "jwt,sign-method=ES256,priv-key=$PWD/encoded.pem,pub-key=$PWD/public.pem"
    accepts m2 "$old"
    new_key "${jwt##*=}"
    restart m2 "$jwt"
    new=$(login m2)
    accepts m1 "$old"
    rejects m2 "$old"
    rejects m1 "$new"
    restart m1 "$jwt"
    rejects m1 "$old"
    accepts m1 "$new"
    restart m1 simple
    rejects m1 "$new"
    rejects m2 "$(login m1)"
}

@test "a key that etcd refuses fails both the start and the check" {
    local options text status=0
    cd "$BATS_TEST_TMPDIR"
    new_key key
    new_key other
    openssl ec -in other -pubout -out public
    : >empty
    start_member m1 --auth-token=jwt,sign-method=ES256,priv-key=none
    wait_exit m1 || status=$?
    assert_equal "$status" 2
    while IFS='|' read -r options text; do
        ETCD_AUTH_TOKEN=jwt,$options run -2 "$MEMBER_PROGRAM" check data
        assert_output --partial "$text"
    done <<'END'
sign-method=ES256,priv-key=none|cannot read priv-key none
sign-method=ES256,priv-key=key,pub-key=.|cannot read pub-key
sign-method=ES256,priv-key=key,pub-key=public|does not belong to
sign-method=ES256,priv-key=public|private EC key
sign-method=RS256,priv-key=key|private RSA key
sign-method=HS256,priv-key=empty|is empty
priv-key=key|needs a sign-method
END
}
