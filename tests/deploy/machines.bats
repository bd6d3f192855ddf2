# The package on throw-away machines that boot systemd, with the commands of raftkv-service(7); and the image.
# package.sh runs this with a network and mounts of its own.
# shellcheck disable=SC2016
load ../e2e/helper

# Three hosts, 10.0.0.1 to 3, that reach only each other.
setup_file() {
    local i
    [[ -n ${MACHINE:-} && -z $(ip -o address) ]] || fail_with "run tests/deploy/package.sh"
    mkdir -p /run/netns
    mount -t tmpfs none /run/netns
    ip link add switch up type bridge
    for i in 1 2 3; do
        ip netns add host$i
        ip link add port$i up master switch type veth peer name eth0 netns host$i
        ip -n host$i -batch - <<<"address add 10.0.0.$i/24 dev eth0"$'\nlink set eth0 up\nlink set lo up'
    done
}

setup() {
    cd "$BATS_TEST_TMPDIR" || return
    machines=() groups=()
}

teardown() {
    local i
    for i in "${!machines[@]}"; do
        on "$i" 'journalctl -n 20 -u "raftkv*"' || cat "console$i"
        halt "$i" || true
        umount "root$i"
    done
}

on() { # MACHINE COMMANDS
    local init
    init=$(pgrep -x -P "${machines[$1]}" systemd) &&
        nsenter --all --target "$init" env -i HOME=/root PATH=/usr/sbin:/usr/bin:/sbin:/bin bash -ec "cd /srv; $2"
}

boot() {
    local own=() group
    if [ ! -e "root$1" ]; then
        mkdir "root$1" "upper$1" "work$1"
        mount -t overlay none -o "lowerdir=$MACHINE,upperdir=upper$1,workdir=work$1" "root$1"
        cp "$ROOM"/raftkv_*.deb "root$1/srv"
    fi
    if [ ! -d /run/systemd/system ]; then # nobody gives it a control group
        own=(--keep-unit)
        mapfile -t groups < <(findmnt -nro TARGET -t cgroup2; findmnt -nro TARGET -t cgroup -O name=systemd)
    fi
    (
        for group in "${groups[@]/%//raftkv-$$-$1}"; do
            mkdir "$group"
            echo $BASHPID >"$group/cgroup.procs"
        done
        exec systemd-nspawn --boot --register=no "${own[@]}" --link-journal=no --resolv-conf=off \
            --machine "raftkv-$$-$1" --directory "root$1" --network-namespace-path "/run/netns/host$1"
    ) >"console$1" 2>&1 3>&- &
    machines[$1]=$!
    wait_until 120 on "$1" 'systemctl -q is-active multi-user.target 2>/dev/null'
}

halt() {
    local group
    kill "${machines[$1]}" && wait "${machines[$1]}"
    for group in "${groups[@]/%//raftkv-$$-$1}"; do
        find "$group" -depth -type d -delete
    done
}

manual() { # HEADING [NUMBER]: that example
    awk -v heading="### $1" -v number="${2:-1}" '/^##/ { here = $0 == heading } /^```$/ { on = 0 } on { print; found = 1 }
        here && /^```./ { on = ++count == number } END { if (!found) print "false" }' "$REPO/man/raftkv-service.7.md"
}

install_on() {
    boot "$1"
    on "$1" "$(manual 'The Debian package' 2)"
}

property() { # MACHINE NAME [UNIT]
    on "$1" "systemctl show -P $2 ${3:-raftkv}"
}

deploy() { # FOLDER MACHINE
    on 1 "tar -C prod -c $1" | on "$2" "tar -x && $1/install"
}

has_color() {
    assert_equal "$(on "$1" 'raftkv-ctl --timeout 30s get color')" blue
}

@test "three machines: set up by init, upgraded, rebooted" {
    local host pid
    for host in 1 2 3; do
        install_on $host
        assert_equal "$(property $host ActiveState) $(property $host UnitFileState)" 'inactive disabled'
        [ $host != 1 ] || on 1 "$(manual 'A single node')" # tried out alone before
    done
    on 1 'raftkv-ctl init prod n1=10.0.0.1 n2=10.0.0.2 n3=10.0.0.3 --archive /srv/archive'
    for host in 1 2 3; do
        deploy n$host $host
        [ $host = 3 ] || assert_regex "$(property $host StatusText)" '^not ready: .*n3'
    done
    on 1 'raftkv-ctl context remove prod; raftkv-ctl init prod --finish'
    deploy archiver 2
    wait_until 60 archive_on 2 status
    on 2 'raftkv-ctl put color blue'
    has_color 3

    dpkg-deb -R "$ROOM"/raftkv_*.deb next
    sed -i '/^Version:/s/$/+1/' next/DEBIAN/control
    for host in 1 2 3; do
        dpkg-deb -Znone -b next root$host/srv/next.deb
        pid=$(property $host MainPID)
        run -0 on $host 'apt-get install -y ./next.deb'
        assert_output --partial 'Restart them one at a time'
        assert_equal "$(property $host MainPID)" "$pid"
        on $host "$(manual Upgrading)"
        on $host "test /proc/$(property $host MainPID)/exe -ef /usr/bin/raftkv-node"
    done
    halt 1
    boot 1
    has_color 1
    wait_until 60 on 1 'raftkv-ctl doctor'
}

@test "three members on one machine: confined, watched; removed and purged, and the data is still there" {
    install_on 1
    on 1 "$(manual 'Three members on one machine')"
    on 1 "test \$(raftkv-ctl --version | cut -d' ' -f2) = $(dpkg-deb -f "$ROOM"/raftkv_*.deb Version)"
    on 1 'raftkv-check scenario /usr/share/doc/raftkv/scenarios/*.txt; raftkv-ctl lock job -- true'
    on 1 'raftkv-check nodes --seeds 1..3'
    run -0 on 1 "cat /proc/$(property 1 MainPID raftkv@n1)/{status,mounts}"
    assert_line $'CapBnd:\t0000000000000000'
    assert_line --regexp '^none / overlay ro,'
    refute_line --regexp $'^Uid:\t0'

    on 1 'systemctl kill -s STOP raftkv@n2'
    wait_until 90 on 1 'test $(systemctl show -P NRestarts raftkv@n2) = 1'
    wait_until 60 on 1 'raftkv-ctl doctor'
    assert_equal "$(property 1 NRestarts raftkv@n1)" 0

    on 1 'apt-get remove -y raftkv; test -e /etc/raftkv/node.json'
    run -1 on 1 'grep -sx raftkv-node /proc/[0-9]*/comm | grep .'
    run -0 on 1 'apt-get purge -y raftkv'
    assert_output --partial 'the data in /var/lib/raftkv is kept'
    assert_equal "$(on 1 'find /etc /usr -path "*raftkv*" | sort | xargs')" "$(echo /etc/raftkv{,/n{1,2,3}.json})"
    on 1 "$(manual 'The Debian package' 2); systemctl start raftkv@n{1,2,3}"
    has_color 1
}

@test "a single node: a wrong configuration is named and not tried again; it comes back from a backup" {
    install_on 1
    run ! on 1 'sed -i s/port/prot/ /etc/raftkv/node.json; systemctl start raftkv'
    assert_equal "$(property 1 ActiveState)" failed
    wait_until 30 on 1 'journalctl -t raftkv-node | grep "unknown option prot"'
    on 1 "sed -i s/prot/port/ /etc/raftkv/node.json; $(manual 'A single node')"
    on 1 'raftkv-ctl backup FILE; chown raftkv FILE; systemctl stop raftkv; rm -r /var/lib/raftkv'
    on 1 "$(manual 'From a backup')"
    has_color 1
    on 1 'apt-get purge -y raftkv; test -s /var/lib/raftkv/node1.raftkv/raft.db'
    assert_equal "$(on 1 'find /etc /usr -path "*raftkv*"')" ''
}

# The demo is not installed, because its data is the source tree. It starts its nodes with the script that is.
@test "the demo runs with the package's programs, as a user without rights" {
    install_on 1
    cp -r "$ROOM/source" root1/srv
    on 1 'ln -sf /usr/share/doc/raftkv/examples/cluster.sh source/examples; chmod -R a+rX source'
    run -0 on 1 'setpriv --reuid nobody --regid nogroup --clear-groups env HOME=/nonexistent RAFTKV_BIN=/usr/bin source/examples/demo.sh'
    assert_line --partial 'done, and cleaned up'
}

archive_on() { on "$1" "set -a; . /etc/raftkv/archive.env; raftkv-ctl archive $2"; }

@test "the archiver: confined, restarted by an upgrade, and stopped before the node; a purge keeps its archive" {
    local pid unit=raftkv-archive
    install_on 1
    assert_equal "$(property 1 ActiveState $unit) $(property 1 UnitFileState $unit)" 'inactive disabled'
    on 1 "systemctl start $unit || true"
    wait_until 30 on 1 "[ \$(journalctl -t $unit | grep -c RAFTKV_ARCHIVE) -ge 2 ]" # it is restarted

    # With this interval, only a stop archives a write.
    on 1 'echo {} >/etc/raftkv/n1.json; systemctl start raftkv@n1; raftkv-ctl put color red; touch credentials'
    on 1 "$(manual 'Starting the archiver' |
        sed 's|=10.0.0.*|=127.0.0.1|; s|s3://backups|/var/lib/raftkv-archive|; s|--keep|--interval 5m &|')"
    wait_until 60 on 1 "$(manual 'Starting the archiver' 2)"
    pid=$(property 1 MainPID $unit)
    run -0 on 1 "cat /proc/$pid/{status,mountinfo}; xargs -0 </proc/$pid/cmdline"
    assert_line $'CapBnd:\t0000000000000000'
    assert_line --regexp ' /var/tmp/systemd-private-[^ ]* /var/tmp rw'
    assert_line '/usr/bin/raftkv-ctl archive run --interval 5m --keep 7d'
    assert_equal "$(on 1 'stat -c %U /var/lib/raftkv-archive/prod')" $unit
    on 1 "runuser -u raftkv -- test ! -r /etc/raftkv/archive.key; runuser -u $unit -- test ! -x /var/lib/raftkv"

    on 1 'dpkg -i raftkv_*.deb'
    wait_until 60 on 1 "journalctl -t $unit | grep 'line continued'"
    assert_regex "$(property 1 After $unit)" raftkv@n1.service
    on 1 'raftkv-ctl put color blue'
    halt 1
    boot 1
    assert_equal "$(property 1 ActiveState $unit) $(property 1 ActiveState raftkv@n1)" 'active inactive'
    archive_on 1 'get FILE'
    on 1 "rm -r /var/lib/raftkv; $(manual 'From a backup')"
    has_color 1

    run -0 on 1 'apt-get purge -y raftkv'
    assert_output --partial 'the data in /var/lib/raftkv-archive is kept'
    run -1 on 1 'grep -sx raftkv-ctl /proc/[0-9]*/comm | grep .'
    assert_equal "$(on 1 'find /etc /usr /var/tmp -path "*raftkv*" | sort | xargs')" \
        "$(echo /etc/raftkv{,/archive.env,/archive.key,/credentials,/n1.json})"
}

@test "the image: alone, and as the three pods of the StatefulSet" {
    /usr/bin/python3 -B "$REPO/tests/deploy/pods.py" "$REPO/examples/deploy/container/kubernetes.yaml" "$ROOM/image" 3>&-
}
