#!/usr/bin/env bash
# Installs what these goals of the Makefile need, by default "test": deps.sh [GOAL…]
# Touches neither network nor root when nothing is missing. It installs neither GCC 16 nor Node.js 26, which Debian 12 and 13
# lack; raftkv-service(7) says how to get the compiler.
set -eu
top=$(cd "$(dirname "$0")/.." && pwd)

packages=(
    libc6-dev make pkg-config binutils protobuf-compiler lowdown
    libjansson-dev libssl-dev libnghttp2-dev libuv1-dev libcurl4-openssl-dev libsqlite3-dev
    libbsd-dev libxxhash-dev nettle-dev libisal-dev libjemalloc-dev libsystemd-dev zlib1g-dev libargon2-dev
    libcrypt-dev libyaml-dev libzstd-dev libexpat1-dev libwslay-dev libjs-codemirror
)
for_demo=(curl jq)
for_unit=(perl python3 util-linux ca-certificates)
for_first_tier=(
    "${for_demo[@]}" "${for_unit[@]}" bats bats-assert bats-support gojq procps iproute2 openssl
    python3-grpcio python3-protobuf python3-etcd3 etcd-client
)
for_tests=(
    "${for_first_tier[@]}" g++ patch sqlite3 git xz-utils strace chromium chromium-driver python3-selenium
    protobuf-compiler-grpc python3-h11 nghttp2-client python3-jsonschema bash-completion zsh fish python3-pexpect systemd
    clang-format-22 clang-tidy-22 shfmt # for the tests of lint
)
for_go=(golang-go golang-etcd-server-dev)
for_lint=(
    "${for_unit[@]}" clang-format-22 clang-tidy-22 shellcheck shfmt zsh fish mawk flake8 mypy git patch man-db
    "${for_go[@]}"
)
for_fuzz=(clang-22 libclang-rt-22-dev)
for_bench=("${for_demo[@]}" wrk nghttp2-client python3 procps time)
for_package=(dpkg-dev lintian mmdebstrap buildah systemd-container python3-yaml)
# Unlike other servers, PostgreSQL is installed, because Patroni's tests need its system user.
for_etcd_clients=(python3-etcd3gw "${for_go[@]}" patroni postgresql python3-etcd python3-dnspython)
for_firefox=(firefox-esr python3-websocket)
for_buckets=(python3-cryptography zstd)

servers='' etcd_clients='' redis='' script_linters=''
for goal in "${@:-test}"; do
    case $goal in
    all | man | install* | uninstall | clean | help | units | tools | sim) ;;
    demo) packages+=("${for_demo[@]}") ;;
    unit) packages+=("${for_unit[@]}") ;;
    test) packages+=("${for_first_tier[@]}") ;;
    format) packages+=(clang-format-22) ;;
    lint*) packages+=("${for_lint[@]}") script_linters=yes ;;
    fuzz) packages+=("${for_fuzz[@]}") ;;
    bench | bench-matrix) packages+=("${for_bench[@]}") ;;
    bench-peers) packages+=("${for_bench[@]}" "${for_go[@]}" iproute2 redis-tools) redis=yes ;;
    bench-wide) packages+=("${for_bench[@]}" etcd-client python3-grpcio python3-etcd3 redis-tools e2fsprogs mount util-linux) redis=yes ;;
    test-all) packages+=("${for_lint[@]}" "${for_fuzz[@]}" "${for_package[@]}" "${for_etcd_clients[@]}" "${for_buckets[@]}" "${for_firefox[@]}" "${for_bench[@]}") etcd_clients=yes script_linters=yes ;&
    *) packages+=("${for_tests[@]}") servers=yes ;;
    esac
done
mapfile -t packages < <(printf '%s\n' "${packages[@]}" | sort -u)

root=()
[ "$(id -u)" -eq 0 ] || root=(sudo)

apt_install() { "${root[@]}" env DEBIAN_FRONTEND=noninteractive apt-get install -q -y --no-install-recommends "$@"; }

# Servers that tests put beside a cluster are unpacked below build, not installed: Debian starts what it installs.
unpack() { # DIRECTORY FILE_IN_IT PACKAGE…
    local to=$top/build/$1 package
    [ ! -e "$to/$2" ] || return 0
    mkdir -p "$to/packages/partial"
    "${root[@]}" apt-get install -qq -y --no-install-recommends --download-only -o Dir::Cache::archives="$to/packages" \
        --reinstall "${@:3}" >/dev/null || return 1
    for package in "$to"/packages/*.deb; do
        dpkg-deb -x "$package" "$to"
    done
    "${root[@]}" rm -r "$to/packages"
}

# Programs that Debian lacks, or has in too old a version. A folder that was made from other pins is removed.
from_conda() { # DIRECTORY PACKAGE=VERSION…
    local to=$top/build/$1
    [ "$(cat "$to/pins" 2>/dev/null)" != "${*:2}" ] || return 0
    rm -rf "$to"
    command -v micromamba >/dev/null &&
        micromamba create -q -y -p "$to" --override-channels -c conda-forge "${@:2}" >/dev/null && echo "${*:2}" >"$to/pins"
}

# Without micromamba, Debian 13's older validator will do.
fetch_openapi_validator() {
    from_conda openapi openapi-spec-validator=0.8.4 || /usr/bin/python3 -c 'import openapi_spec_validator' 2>/dev/null ||
        { apt-cache show python3-openapi-spec-validator 2>/dev/null | grep -q '^Version:' &&
            apt_install python3-openapi-spec-validator; }
}

fetch_etcd_clients() {
    from_conda etcd-clients kubernetes-{server,client}=1.34.3 kubernetes-helm=4.2.0 coredns=1.8.4 traefik=3.7.1 ||
        hash kubeadm kube-apiserver kube-controller-manager kubectl helm coredns traefik 2>/dev/null
}

# TypeScript and ESLint. The folder gets its name only when it is complete.
fetch_script_linters() {
    local to=$top/build/npm version
    version=$(node --version 2>/dev/null) || version=none
    if ! [[ $version =~ ^v([0-9]+) && ${BASH_REMATCH[1]} -ge 26 ]] || ! command -v npm >/dev/null; then
        echo "deps: the linters need Node.js 26 or later, with npm, on PATH (found Node.js: $version)" >&2
        exit 1
    fi
    ! cmp -s {"$top/tests/lint","$to"}/package-lock.json || return 0
    rm -rf "$to" "$to.new"
    mkdir -p "$to.new"
    cp "$top"/tests/lint/package{,-lock}.json "$to.new"
    npm ci --prefix "$to.new" --engine-strict --ignore-scripts --no-audit --no-fund
    mv "$to.new" "$to"
}

fetch_ruff() {
    from_conda ruff ruff=0.16.9 || command -v ruff >/dev/null || {
        echo "deps: Debian 12 has no ruff, so the linters need micromamba or ruff on PATH" >&2
        exit 1
    }
}

fetch_servers() {
    [ -z "$redis" ] || command -v redis-server >/dev/null || unpack redis usr/bin/redis-server redis-server redis-tools ||
        echo "deps: no Redis: bench-peers is skipped" >&2
    [ -n "$servers" ] || return 0
    [ -z "$etcd_clients" ] || fetch_etcd_clients ||
        echo "deps: no Kubernetes, Helm, CoreDNS and Traefik (they need micromamba): the parts etcd, dropin, drill and chart will fail" >&2
    [ -z "$etcd_clients" ] || from_conda buckets seaweedfs=4.18 rclone=1.73.3 ||
        echo "deps: no SeaweedFS and rclone (they need micromamba): the parts buckets, drill and chart will fail" >&2
    fetch_openapi_validator || echo "deps: no OpenAPI validator (it needs Debian 13 or micromamba): its test is skipped" >&2
    from_conda grpcurl grpcurl=1.9.3 || command -v grpcurl >/dev/null ||
        echo "deps: no grpcurl (it needs micromamba): its test is skipped" >&2
    unpack proxies usr/sbin/varnishd haproxy nginx-light varnish || echo "deps: no proxies: tests with them are skipped" >&2
    unpack prometheus usr/bin/prometheus prometheus || echo "deps: no Prometheus: tests with it are skipped" >&2
    "$top/tests/compat/etcd_release.sh" 3.5 || echo "deps: no etcd 3.5 from Debian 13: etcd_accept.bats will fail" >&2
    [ -z "$etcd_clients" ] || command -v etcd >/dev/null || unpack etcd usr/bin/etcd etcd-server ||
        echo "deps: no etcd: the part etcd will fail" >&2
}

missing=()
for package in "${packages[@]}"; do
    state=$(dpkg-query -W -f '${db:Status-Status}' "$package" 2>/dev/null || true)
    [ "$state" = installed ] || missing+=("$package")
done
if [ ${#missing[@]} -eq 0 ]; then
    echo "deps: all ${#packages[@]} packages are installed"
elif [ ${#root[@]} -eq 0 ] || command -v sudo >/dev/null; then
    echo "deps: installing ${missing[*]}"
    "${root[@]}" env DEBIAN_FRONTEND=noninteractive apt-get update -q
    apt_install "${missing[@]}"
else
    echo "deps: need root or sudo to install: ${missing[*]}" >&2
    exit 1
fi
fetch_servers
[ -z "$script_linters" ] || fetch_script_linters
[ -z "$script_linters" ] || fetch_ruff
