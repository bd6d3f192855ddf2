#!/usr/bin/env bats
# Runs the commands of raftkv-production(7), with each node at its own address.

load helper
load machines

examples() { # FIRST_HEADING LAST_HEADING: those from the first up to the last
    # shellcheck disable=SC2016 # the backticks are those of Markdown
    sed -n "/^##* $1\$/,/^##* $2\$/p" "$REPO/man/raftkv-production.7.md" | sed -n '/^```sh$/,/^```$/{ /^```/!p }'
}

# bats test_tags=long
@test "the page sets up a cluster, and changes its members, certificates and authority without a failed write" {
    [ -e "$REPO/build/prometheus/usr/bin/prometheus" ] || skip "there is no Prometheus"
    printf '[default]\naws_access_key_id = id\naws_secret_access_key = secret\n' >credentials
    mkdir opt
    echo 'id secret' >opt/account
    cp "$REPO/tests/e2e/s3_mock.py" opt
    on_machines <<END
ssh 10.0.0.9 true
ssh 10.0.0.9 "cd /opt; S3_MOCK_BUCKET=backups S3_MOCK_REGION=eu-west-1 python3 -B s3_mock.py 9000" &
echo AWS_ENDPOINT_URL=http://127.0.0.1:9000 >/opt/environment
$(examples 'A NEW CLUSTER' 'LATER CHANGES')
status() { "\$@" && echo 0 || echo \$?; }
[ "\$(status raftkv-ctl --endpoints 10.0.0.1 --tls-ca prod/ca.crt get k)" = 6 ]
[ "\$(status raftkv-ctl --token-file shop.token put other v)" = 6 ]
cp -r prod/n2 stolen
(
    set +x
    for ((i = 0; ; i++)); do
        [ ! -e stop ] || break
        raftkv-ctl --token-file shop.token put shop/\$i v >/dev/null 2>>failures || echo "write \$i" >>failures
    done
    echo \$i >writes
) &
writer=\$!
$(examples 'LATER CHANGES' 'Renewing the certificates')
refuses_stolen() { raftkv-ctl --endpoints 10.0.0.1 --tls-ca prod/ca.crt --tls-cert stolen/node.crt --tls-key stolen/node.key user list; }
[ "\$(status refuses_stolen)" != 0 ]
$(examples 'Renewing the certificates' 'Restoring a lost cluster')
touch stop
wait \$writer
cat failures
[ "\$(raftkv-ctl scan --prefix shop/ --count)" = "\$(<writes)" ]
raftkv-ctl -o json member list >members
ssh 10.0.0.6 'raftkv-ctl doctor --wait 1m && systemctl restart raftkv && raftkv-ctl doctor --wait 1m'
ssh 10.0.0.9 'set -a; . /etc/raftkv/archive.env; raftkv-ctl archive verify'
for host in 1 3 4 5; do cp machines/10.0.0.\$host/var/log/raftkv log.\$host; done

ssh 10.0.0.9 systemctl stop raftkv-archive # it stores the last writes first
for host in 1 2 3 4 5 6; do ssh 10.0.0.\$host 'systemctl stop raftkv; rm -r /var/lib/raftkv'; done
$(examples 'Restoring a lost cluster' COMMANDS)
[ "\$(raftkv-ctl --token-file shop.token scan --prefix shop/ --count)" = "\$(<writes)" ]
raftkv-ctl doctor --production --wait 2m
END
    assert_equal "$(<failures)" ''
    [ "$(<writes)" -gt 100 ]
    assert_equal "$(jq -r '[.members[] | select(.role == "voter").name] | sort | join(" ")' members)" 'n1 n3 n4 n5 n6'
    run ! openssl verify -CAfile prod/ca.crt stolen/node.crt
    for host in 1 3 4 5; do
        assert_equal "$(grep -c ' started ' log.$host)" 1
        grep -q 'revocations reloaded.* revoked=1' log.$host
    done
}

# bats test_tags=full
@test "installers refuse the wrong machine, steps wait for each other, and lost data founds no second cluster" {
    on_machines <<END
$(examples 'A NEW CLUSTER' '2. Start the members' | sed '/prometheus/d')
fails() { "\${@:3}" >out 2>&1 && false || [ \$? = "\$1" ]; cat out; grep -q -- "\$2" out; }
raftkv-ctl init prod n1=10.0.0.1 n2=10.0.0.2 n3=10.0.0.3 --archive /srv/none
deploy n1=10.0.0.1 n2=10.0.0.2
fails 2 'this machine is n2 of prod' deploy n3=10.0.0.2
fails 2 'no token yet' deploy archiver=10.0.0.9
fails 4 'no leader' raftkv-ctl init prod --finish --wait 0s
deploy n3=10.0.0.3 n1=10.0.0.1
cp -r prod before
raftkv-ctl init prod --finish
raftkv-ctl init prod --finish | grep 'No folder has changed'
raftkv-ctl put color blue
rm prod/admin.token
raftkv-ctl init prod --finish
fails 2 'member remove n2' raftkv-ctl init prod --revoke n2

prepare 10.0.0.4 10.0.0.14
raftkv-ctl init prod --add n4=10.0.0.44
deploy n4=10.0.0.4
sed -i s/10.0.0.44/10.0.0.4/ prod/cluster.json
raftkv-ctl init prod
deploy n4=10.0.0.4
raftkv-ctl --timeout 30s member add n4 10.0.0.4
ssh 10.0.0.4 systemctl stop raftkv
ssh 10.0.0.4 tar -C / -c --numeric-owner var/lib/raftkv etc/raftkv | ssh 10.0.0.14 tar -C / -x --numeric-owner
sed -i s/10.0.0.4/10.0.0.14/ prod/cluster.json
raftkv-ctl init prod
deploy n4=10.0.0.14
fails 4 'member add n4 https://10.0.0.14:5001' raftkv-ctl doctor --wait 8s
raftkv-ctl member list | grep ' leader '
raftkv-ctl member add n4 10.0.0.14
raftkv-ctl doctor --wait 1m
raftkv-ctl member remove n4
cp -r prod/n1 prod/stale
fails 1 "no node 'n44'" raftkv-ctl init prod --revoke n4 --revoke n44
[ -e prod/n4 ]
raftkv-ctl doctor --production | grep 'revocation lists' && exit 1
raftkv-ctl init prod --revoke n4
fails 4 'than the directory of init: n., n., n.$' raftkv-ctl doctor --production
deploy n1=10.0.0.1
fails 2 'lacks a revocation of n4' deploy stale=10.0.0.1
ssh 10.0.0.14 'systemctl stop raftkv; rm -r /var/lib/raftkv'
fails 2 'may be a member' ssh 10.0.0.14 n4/install --restore n4/settings
fails 4 'other authorities or revocation lists' raftkv-ctl doctor --production --wait 3s

raftkv-ctl init prod --new-authority
deploy n1=10.0.0.1 n2=10.0.0.2
fails 4 'install prod/n3 before' raftkv-ctl init prod --new-authority

ssh 10.0.0.3 'systemctl stop raftkv; rm -r /var/lib/raftkv /etc/raftkv'
fails 2 'is still a member' ssh 10.0.0.3 n3/install --restore n3/settings
ip link set port3 down
fails 2 'a member may still run there' ssh 10.0.0.3 RAFTKV_TIMEOUT=1s n3/install --restore n3/settings
fails 70 raftkv-node ssh 10.0.0.3 RAFTKV_TIMEOUT=1s n3/install --restore n3/settings --others-lost
ip link set port3 up
deploy n3=10.0.0.3
raftkv-ctl doctor --wait 2m
sed -i 's/"10.0.0.3"/"10.0.0.3,db.example"/' prod/cluster.json
raftkv-ctl init prod
deploy n3=10.0.0.3 2>&1 | grep 'take effect when you restart'
[ "\$(ssh 10.0.0.3 raftkv-ctl get color)" = blue ]

for host in 1 2 3; do
    grep ^founders= before/n\$host/settings >>prod/n\$host/settings
    ssh 10.0.0.\$host 'systemctl stop raftkv; rm -r /var/lib/raftkv'
done
fails 70 raftkv-node ssh 10.0.0.3 RAFTKV_TIMEOUT=1s n3/install --restore n3/settings # only the file is refused
deploy n1=10.0.0.1 n2=10.0.0.2 n3=10.0.0.3
fails 4 'no leader' raftkv-ctl init prod --finish --wait 5s
END
}
