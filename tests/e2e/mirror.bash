# Two clusters that form a mirror, on top of helper.bash and ctl_jobs.bash (load all three).
#
# A site is named by a letter, and its nodes are that letter with a number: a1, a2, b1.
#
#   start_site SITE N [FLAG…]     a cluster of N nodes; does not wait
#   start_mirror [FLAG…]          one node at each of the sites a and b, and b as the standby of a
#   site_urls SITE…               URL,URL,… of their nodes
#   at SITES ARGUMENT…            raftkv-ctl with the endpoints of these sites, such as a, b or ab
#   mirror_is SITE JQ_CONDITION   whether that holds for the site's GET /mirror
#   await_mirror SITE JQ_CONDITION
#   await_copy SOURCE STANDBY     until the standby has every write that the source has acknowledged
#   same_keys SOURCE STANDBY      that, and then compares all keys with their values and versions
#   start_link NODE               a relay to the node; sets $link_url, and $link_pid, which SIGSTOP silences
#
# With $site_scheme set to https, the URLs have that scheme.
# shellcheck disable=SC2034,SC2154 # read by the tests; set by ctl_jobs.bash

site_nodes() { all_nodes | grep "^$1[0-9]"; }

site_urls() {
    local site name list=
    for site in "$@"; do
        for name in $(site_nodes "$site"); do
            list+=,${site_scheme:-http}://127.0.0.1:$(port_of "$name")
        done
    done
    echo "${list#,}"
}

start_site() {
    local i members=
    for ((i = 1; i <= $2; i++)); do
        prepare_node "$1$i"
        members+=,$1$i=${site_scheme:-http}://127.0.0.1:$(port_of "$1$i")
    done
    for ((i = 1; i <= $2; i++)); do
        start_node "$1$i" --cluster "${members#,}" "${@:3}"
    done
}

at() {
    local i sites=()
    for ((i = 0; i < ${#1}; i++)); do
        sites+=("${1:i:1}")
    done
    "$RAFTKV_BIN/raftkv-ctl" --endpoints "$(site_urls "${sites[@]}")" "${@:2}"
}

# shellcheck disable=SC2120 # the flags are optional
start_mirror() {
    start_site a 1 "$@"
    start_site b 1 "$@"
    wait_ready a1 b1
    at a mirror start --to "$(site_urls b)" --wait "${E2E_WAIT_SECONDS}s" >/dev/null
}

mirror_is() { at "$1" -o json mirror status 2>/dev/null | jq -es "length == 1 and (.[0] | $2)" >/dev/null; }

await_mirror() { await mirror_is "$@" || fail_with "$(at "$1" mirror status 2>&1)"; }

await_copy() {
    local version
    version=$(at "$1" put copied '') && await_mirror "$2" ".role == \"standby\" and .version >= $version"
}

keys_at() { at "$1" -o json scan "${@:2}" | jq -c '.items[]'; }

keys_equal() { diff <(keys_at "$1") <(keys_at "$2" --consistency stale); }

# The stale read may go to another member than the one that has shown the copy.
same_keys() {
    await_copy "$1" "$2" && wait_until "$E2E_WAIT_SECONDS" keys_equal "$1" "$2"
}

start_link() {
    local port
    free_port port
    in_background "link.$port" /usr/bin/python3 "$REPO/tests/e2e/balancer.py" in-turn "$port" "$(port_of "$1")"
    link_url=http://127.0.0.1:$port link_pid=$job
    await grep -qs ready "link.$port"
}
