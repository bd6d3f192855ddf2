#!/usr/bin/env bash
# Who may include whom. A layer includes only layers before it in the list; a third-party header is
# included only where the table says; a private header (*_internal.h) stays in its layer or program,
# but for unit tests. A subfolder belongs to its layer, and each folder of lib/check is a layer.
set -u
cd "$(dirname "$0")/../.." || exit 70

layers=(base raft kv api replica policy json store net etcd_files client public doctor threads member server api_http api_grpc api_etcd page node
    verify archive check/{history,sim,scenario,explore,mirror_search,shard_search,run,os,nodes} bench)
declare -A rank
for i in "${!layers[@]}"; do rank[${layers[i]}]=$i; done

# header pattern -> layers that may include it. What is in no row and in angle brackets is the C
# library, listed in `system` below.
declare -A owner=(
    [jansson]="json check/os check/nodes" [sqlite3]="store etcd_files check/os" [uv]="net check/os"
    [openssl/]="net archive check/os check/nodes" [nghttp2/]="net check/nodes" [curl/]="net client archive bench"
    [isa-l]="base" [xxhash]="base" [nettle/]="base" [systemd/]="node" [zlib]="base store net" [bsd/]="any"
    [argon2]="server check/nodes" [crypt]="server etcd_files check/nodes" [yaml]="base" [zstd]="base archive" [expat]="archive"
    [wslay/]="net"
)
system='^(assert|ctype|dirent|dlfcn|endian|errno|fcntl|float|fnmatch|ftw|getopt|glob|iconv|inttypes|libgen|limits|link|locale|math|netdb|poll|pthread|regex|resolv|sched|search|semaphore|setjmp|signal|spawn|stdarg|stdatomic|stdckdint|stddef|stdint|stdio|stdio_ext|stdlib|string|strings|termios|time|ucontext|unistd|wchar|arpa/inet|execinfo|net/if|netinet/(in|tcp|ip)|sys/(auxv|epoll|eventfd|file|inotify|ioctl|mman|param|prctl|queue|quota|random|resource|select|signalfd|socket|stat|statfs|statvfs|syscall|sysinfo|sysmacros|time|timerfd|types|uio|un|utsname|vfs|wait|xattr)|linux/[a-z_/]+)\.h$'

# Headers that a layer must not reach, not even through another header. The protocol front ends only
# decode and encode, and the server knows no protocol.
front_end='^lib/(replica|policy|store|threads|member|page)/'
declare -A unreachable=(
    [api_http]="$front_end|^lib/net/grpc/" [api_grpc]="$front_end|^lib/(api_http/|json/|net/http/http_)"
    [api_etcd]="$front_end|^lib/api_grpc/"
    [server]='^lib/(json/|net/(http|grpc)/)'
)

failed=0
complain() {
    echo "layers: $1" >&2
    failed=1
}

# Sets `home` to the layer, program or folder of tests that a file belongs to, such as lib/kv.
find_home() {
    [[ $1 =~ ^(lib/check|[^/]+)/[^/]+ ]] && home=${BASH_REMATCH[0]} || home=
}

check_third_party() { # file, layer ("" for programs and tests), header
    local pattern allowed
    [[ $3 =~ $system ]] && return
    for pattern in "${!owner[@]}"; do
        if [[ $3 == "$pattern" || $3 == "$pattern".h || $3 == "$pattern"* ]]; then
            allowed=${owner[$pattern]}
            if [ "$allowed" = any ] || [[ " $allowed " == *" $2 "* ]]; then return; fi
            # Tests look at files and replies with the libraries themselves; programs do not.
            [[ $1 == tests/* ]] ||
                complain "$1 includes <$3>, which is for: $allowed"
            return
        fi
    done
    complain "$1 includes <$3>, which is in no table of tests/lint/layers.sh"
}

check_own() { # file, layer, header
    local name=${3##*/} home target
    find_home "$3"
    [ -e "$3" ] || complain "$1 includes \"$3\": write the path from the top of the tree"
    case $name in
    *_internal.h)
        [[ $1 == "$home"/* || $1 == tests/unit/* ]] || complain "$1 includes \"$3\", private to $home/"
        ;;
    esac
    if [[ $1 =~ ^cmd/raftkv-(node|ctl|etcd)/ && $3 =~ ^lib/(check|bench)/ ]]; then
        complain "$1 includes \"$3\": a program of the product includes no checking tool"
    fi
    [ -n "$2" ] || return
    case $3 in
    lib/*)
        target=${home#lib/}
        if [ -z "${rank[$target]:-}" ]; then
            complain "$1 includes \"$3\": lib/$target is no layer"
        elif [ "${rank[$target]}" -gt "${rank[$2]}" ]; then
            complain "$1 includes \"$3\": $target lies above $2"
        fi
        ;;
    *) complain "$1 includes \"$3\": a library includes only lib/" ;;
    esac
}

for folder in lib/*/ lib/check/*/; do
    [[ -d $folder && $folder != lib/check/ ]] || continue
    folder=${folder#lib/}
    [ -n "${rank[${folder%/}]:-}" ] || complain "lib/${folder%/} is no layer"
done

while IFS=: read -r file include; do
    layer=
    [[ $file == lib/* ]] && find_home "$file" && layer=${home#lib/}
    [[ $include =~ include[[:space:]]*([\<\"])([^\>\"]+) ]] || continue
    if [ "${BASH_REMATCH[1]}" = "<" ]; then
        check_third_party "$file" "$layer" "${BASH_REMATCH[2]}"
    else
        check_own "$file" "$layer" "${BASH_REMATCH[2]}"
    fi
done < <(grep -rHE '^[[:space:]]*#[[:space:]]*include' --include='*.[ch]' lib cmd tests 2>/dev/null)

# Prints the headers of the project that the files include, directly or indirectly.
reachable() {
    local found=("$@") before=0
    while [ "${#found[@]}" -gt "$before" ]; do
        before=${#found[@]}
        mapfile -t found < <({
            printf '%s\n' "${found[@]}"
            sed -nE 's/^#include "([^"]+)".*/\1/p' "${found[@]}"
        } | sort -u)
    done
    printf '%s\n' "${found[@]}"
}

for layer in "${!unreachable[@]}"; do
    mapfile -t files < <(find lib/"$layer" -name '*.[ch]')
    for header in $(reachable "${files[@]}" | grep -E "${unreachable[$layer]}"); do
        complain "lib/$layer reaches \"$header\", which it must not know"
    done
done
exit $failed
