#!/usr/bin/env bash
# Installs with apt-get what these goals of the Makefile need: deps.sh [GOAL…]
# Touches neither network nor root when nothing is missing.
set -eu

packages=(
    gcc libc6-dev make pkg-config binutils protobuf-compiler lowdown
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
    clang-format clang-tidy cppcheck shfmt # for the tests of lint
)
for_go=(golang-go golang-etcd-server-dev)
for_lint=(
    "${for_unit[@]}" clang-format clang-tidy cppcheck shellcheck shfmt zsh fish mawk flake8 eslint node-typescript git patch man-db
    "${for_go[@]}"
)
for_fuzz=(clang libclang-rt-dev)
for_bench=("${for_demo[@]}" wrk nghttp2-client python3 procps time)
for_package=(dpkg-dev lintian mmdebstrap buildah systemd-container python3-yaml)
# Unlike other servers, PostgreSQL is installed, because Patroni's tests need its system user.
for_etcd_clients=(python3-etcd3gw "${for_go[@]}" patroni postgresql python3-etcd python3-dnspython)
for_buckets=(python3-cryptography zstd)

servers='' etcd_clients='' redis=''
for goal in "$@"; do
    case $goal in
    all | man | install* | uninstall | clean | help | units | tools | sim) ;;
    demo) packages+=("${for_demo[@]}") ;;
    unit) packages+=("${for_unit[@]}") ;;
    test) packages+=("${for_first_tier[@]}") ;;
    format) packages+=(clang-format) ;;
    lint*) packages+=("${for_lint[@]}") ;;
    fuzz) packages+=("${for_fuzz[@]}") ;;
    bench) packages+=("${for_bench[@]}") ;;
    bench-peers) packages+=("${for_bench[@]}" "${for_go[@]}" iproute2 redis-tools) redis=yes ;;
    test-all) packages+=("${for_lint[@]}" "${for_fuzz[@]}" "${for_package[@]}" "${for_etcd_clients[@]}" "${for_buckets[@]}" "${for_bench[@]}") etcd_clients=yes ;&
    *) packages+=("${for_tests[@]}") servers=yes ;;
    esac
done
mapfile -t packages < <(printf '%s\n' "${packages[@]}" | sort -u)

root=()
[ "$(id -u)" -eq 0 ] || root=(sudo)

# Servers that tests put beside a cluster are unpacked below build, not installed: Debian starts what it installs.
unpack() { # DIRECTORY FILE_IN_IT PACKAGE…
    local to package
    to=$(cd "$(dirname "$0")/.." && pwd)/build/$1
    [ ! -e "$to/$2" ] || return 0
    mkdir -p "$to/packages/partial"
    "${root[@]}" apt-get install -qq -y --no-install-recommends --download-only -o Dir::Cache::archives="$to/packages" \
        --reinstall "${@:3}" >/dev/null || return 1
    for package in "$to"/packages/*.deb; do
        dpkg-deb -x "$package" "$to"
    done
    "${root[@]}" rm -r "$to/packages"
}

from_conda() { # DIRECTORY PACKAGE…
    command -v micromamba >/dev/null && micromamba create -q -y -p "$1" -c conda-forge "${@:2}" >/dev/null
}

# Debian has a validator of OpenAPI 3.1 only since release 13. Elsewhere, the same version comes from conda-forge.
fetch_openapi_validator() {
    local to
    to=$(cd "$(dirname "$0")/.." && pwd)/build/openapi
    if [ -e "$to/bin/openapi-spec-validator" ] || /usr/bin/python3 -c 'import openapi_spec_validator' 2>/dev/null; then
        return 0
    elif apt-cache show python3-openapi-spec-validator 2>/dev/null | grep -q '^Version:'; then
        "${root[@]}" env DEBIAN_FRONTEND=noninteractive \
            apt-get install -q -y --no-install-recommends python3-openapi-spec-validator
    else
        from_conda "$to" python=3.12 openapi-spec-validator=0.7.1
    fi
}

# Debian 12 has no grpcurl, so it comes from conda-forge.
fetch_grpcurl() {
    local to
    to=$(cd "$(dirname "$0")/.." && pwd)/build/grpcurl
    [ -e "$to/bin/grpcurl" ] || command -v grpcurl >/dev/null ||
        from_conda "$to" grpcurl=1.9.3
}

# Nor does it have Helm, or these users of etcd's API.
fetch_etcd_clients() {
    local to
    to=$(cd "$(dirname "$0")/.." && pwd)/build/etcd-clients
    [ -e "$to/bin/helm" ] || hash kubeadm kube-apiserver kube-controller-manager kubectl helm coredns traefik 2>/dev/null ||
        from_conda "$to" kubernetes-{server,client}=1.34.3 kubernetes-helm=4.2.0 coredns=1.8.4 traefik=3.7.1
}

# It has no SeaweedFS either, and its rclone is too old to serve S3.
fetch_buckets() {
    local to
    to=$(cd "$(dirname "$0")/.." && pwd)/build/buckets
    [ -e "$to/bin/weed" ] || from_conda "$to" seaweedfs=4.18 rclone=1.73.3
}

fetch_servers() {
    [ -z "$redis" ] || command -v redis-server >/dev/null || unpack redis usr/bin/redis-server redis-server redis-tools ||
        echo "deps: no Redis: bench-peers is skipped" >&2
    [ -n "$servers" ] || return 0
    [ -z "$etcd_clients" ] || fetch_etcd_clients ||
        echo "deps: no Kubernetes, Helm, CoreDNS and Traefik (they need micromamba): the parts etcd, dropin, drill and chart will fail" >&2
    [ -z "$etcd_clients" ] || fetch_buckets ||
        echo "deps: no SeaweedFS and rclone (they need micromamba): the parts buckets, drill and chart will fail" >&2
    fetch_openapi_validator || echo "deps: no OpenAPI validator (it needs Debian 13 or micromamba): its test is skipped" >&2
    fetch_grpcurl || echo "deps: no grpcurl (it needs micromamba): its test is skipped" >&2
    unpack proxies usr/sbin/varnishd haproxy nginx-light varnish || echo "deps: no proxies: tests with them are skipped" >&2
    unpack prometheus usr/bin/prometheus prometheus || echo "deps: no Prometheus: tests with it are skipped" >&2
    "$(dirname "$0")/compat/etcd_release.sh" 3.5 || echo "deps: no etcd 3.5 from Debian 13: etcd_accept.bats will fail" >&2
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
    fetch_servers
    exit 0
fi

[ ${#root[@]} -eq 0 ] || command -v sudo >/dev/null || {
    echo "deps: need root or sudo to install: ${missing[*]}" >&2
    exit 1
}
echo "deps: installing ${missing[*]}"
"${root[@]}" env DEBIAN_FRONTEND=noninteractive apt-get update -q
"${root[@]}" env DEBIAN_FRONTEND=noninteractive \
    apt-get install -q -y --no-install-recommends "${missing[@]}"
fetch_servers
