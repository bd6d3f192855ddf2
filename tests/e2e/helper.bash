# Shared by the end-to-end tests. Begin a test file with
#
#     load helper
#
# which also loads bats-assert and defines `teardown` (and `teardown_file`). A test file with a
# teardown of its own calls `end_test` in it.
#
# Programs come from $RAFTKV_BIN (build/bin by default). $NODE_PROGRAM is the node to start: a test
# sets it to $RAFTKV_TEST_BIN/raftkv-node where it needs the build with the test VFS.
#
# What is known of a node stands in files (program, flags, port, pid, exit status, log), so that
# every function works inside `run`, in subshells and between setup_file and the tests. They lie in
# $E2E_DIR, by default the directory of the test; nodes that are to live for all tests of a file:
#
#     setup_file() { export E2E_DIR=$BATS_FILE_TMPDIR; start_cluster 3; }
#
# Only processes that were started here are ever signalled, each by its pid.
#
#   start_node NAME [FLAG…]       a node with a data dir and a port of its own; does not wait
#   start_standby NAME [FLAG…]    one with --waiting; waits until it answers
#   start_cluster N [FLAG…]       node1 … nodeN with --cluster; waits until all are ready
#   restart_node NAME [FLAG…]     again, with the flags it was started with (and more)
#   kill_node NAME [SIGNAL]       SIGKILL (or another), and waits for its end
#   stop_node [--now] NAME        SIGTERM, waits; returns its exit status. Without --now, a node that is able to first
#                                 applies all that was acknowledged, so that the stop flushes it.
#   pause_node NAME, resume_node NAME     SIGSTOP (awaited), SIGCONT
#   wait_exit NAME [SECONDS]      for a node that ends by itself; returns its exit status
#   wait_ready [NAME…]            until /readyz says 200 on each (default: all that run)
#   wait_leader [NAME…]           until one of them leads and serves; prints its name
#   wait_until SECONDS COMMAND…   until the command holds; fails, and says so, at the end
#   applied, flushed, log_compacted, members_settled      see barriers.bash
#   field FILTER [FILE]           jq -r, which fails if there is no input or the result is null
#   sample COUNT CASE…            the cases of a costly loop; all of them only in `make test-all`
#   by_tier SIZE FULL_SIZE        the same for a number of seeds or a stride
#   timed MS BOUND_MS             a duration for `make bench-bounds`; give the test the tag "timed"
#   leader, leader_url            of the running nodes: the one that leads (highest term)
#   followers                     names of the other running nodes, one a line
#   running_nodes, node_runs NAME
#   url_of NAME, data_dir_of NAME, log_of NAME, pid_of NAME, port_of NAME
#   endpoints                     URL,URL,… of all nodes
#   ctl ARGUMENT…                 raftkv-ctl with these endpoints
#   http METHOD NAME|URL PATH [CURL_ARGUMENT…]    sets http_status, http_body, http_headers (a
#                                 file) and http_ms (how long it took); not inside `run`. The path
#                                 goes out as it stands.
#   ask NAME PATH [SECONDS]       the body of the reply to a GET, whatever its status; SECONDS: until it begins
#   http_header NAME              of the last reply
#   post NAME|URL PATH JSON       POST through http
#   put_many NAME|URL PREFIX FROM TO      keys PREFIX000001 … with values value-1 …, all at once
#   scripted_server ACT STATUS BODY [ACT STATUS BODY]…    an HTTP server that plays these steps
#                                 (tests/tools/http-script.c); sets scripted_url; ends with the test
#   build_release COMMIT          sets old_node to the raftkv-node of an earlier release, such as $LAST_RELEASE; skips the
#                                 test if the clone lacks it
#   free_port VARIABLE            a port that nobody else takes while this bats run lives

bats_require_minimum_version 1.8.0
# Their load.bash starts a process for each of these.
for _library in /usr/lib/bats/bats-{support,assert}/src/*.bash; do
    load "$_library"
done

# To name the line that fails, bats notes the stack before every command: a fifth of the tests' work.
# So only the functions of the test's own file are traced. They keep that mark when it defines them.
# While bats 1.11 only lists the tests, their name is "source" and their number is -1.
if [[ ${BATS_TEST_NAME:-} == test_* ]]; then
    while read -r _function; do
        eval "$_function() { false; }"
        declare -ft "${_function?}"
    done < <(echo "$BATS_TEST_NAME" && grep -oP '^\w+(?=\(\) )' "$BATS_TEST_FILENAME")
    # shellcheck disable=SC2046 # those that end the tracing
    declare -ft $(compgen -A function -X '!bats_*_trap')
    set +T
fi

# jq 1.6 takes ten times as long to start. gojq sorts keys, takes a lone surrogate, and its @uri makes
# a + of a blank: `command jq` where that matters.
jq() { gojq "$@"; }
declare -ft jq # or its failure would name the wrong line

# Bash would take the null of a missing field for 0, and so an empty result, whose status $((…)) ignores.
field() { # FILTER [FILE]
    gojq -nr "input, inputs | ($1) | if . == null then error(\"a field is missing\") else . end" "${@:2}" && return
    echo "(no $1)"
    return 1
}

# shellcheck source=tests/e2e/barriers.bash
source "${BASH_SOURCE[0]%/*}/barriers.bash"

REPO=$(cd "${BASH_SOURCE[0]%/*}/../.." && pwd)
export REPO LC_ALL=C.UTF-8
# The release of the real etcd, which tests/compat/etcd_release.sh fetches.
export E2E_ETCD=${E2E_ETCD:-3.5}
PATH=$REPO/build/etcd-$E2E_ETCD/bin:$PATH
export RAFTKV_BIN=${RAFTKV_BIN:-$REPO/build/bin}
export RAFTKV_TEST_BIN=${RAFTKV_TEST_BIN:-$REPO/build/san/bin}
export RAFTKV_TEST_TOOLS=${RAFTKV_TEST_TOOLS:-$REPO/build/tests/tools}
export NODE_PROGRAM=${NODE_PROGRAM:-$RAFTKV_BIN/raftkv-node}
# The tools that test the product's own code come from the same build as RAFTKV_TEST_BIN, for its sanitizers.
export RAFTKV_TEST_CLIENTS=$RAFTKV_TEST_BIN/../tests/tools
LAST_RELEASE=$(<"$REPO/tests/compat/last-release")
export LAST_RELEASE
# One deadline for what must happen; far above what it takes, a slow machine is no failure.
export E2E_WAIT_SECONDS=${E2E_WAIT_SECONDS:-30}
# Operations a second of the clients that run in the background. Most of their time passes while a test waits for a
# timeout, so only `make test-all` asks for the full load.
# shellcheck disable=SC2034 # read by cluster.bash and check_run.bats
if [ -n "${RAFTKV_FULL:-}" ]; then
    write_rate=500 register_rate=0 run_rate=2000
else
    write_rate=200 register_rate=600 run_rate=400
fi
# Or a node that hangs as it stops would end well after five seconds.
export RAFTKV_STOP_TIMEOUT=1h
# Or each new cluster would first listen for more than a second.
export RAFTKV_TEST_BRIEF_LISTENING=1
# The tests of a file take turns at 0, 1 and 3 I/O threads, unless E2E_IO_THREADS names one number for all.
export RAFTKV_IO_THREADS=${E2E_IO_THREADS:-$(((1 << (${BATS_TEST_NUMBER:-0} > 0 ? BATS_TEST_NUMBER : 0) % 3) - 1))}
export RAFTKV_CONTEXT=none # whichever one the developer uses
unset RAFTKV_{ENDPOINTS,USER,{TOKEN,PASSWORD}{,_FILE}} http_proxy https_proxy HTTP_PROXY HTTPS_PROXY ALL_PROXY all_proxy

# Sets dir. Each $(…) is a process, and these are asked for all the time.
find_dir() { # NAME
    dir=${E2E_DIR:-${BATS_TEST_TMPDIR:-$BATS_FILE_TMPDIR}}/nodes/$1
}

node_dir() { # NAME [FILE_IN_IT]
    local dir
    find_dir "$1"
    echo "$dir${2:+/$2}"
}

node_file() { # NAME FILE [TEXT_BEFORE]: what is in it
    local dir
    find_dir "$1"
    echo "${3:-}$(<"$dir/$2")"
}

build_release() { # COMMIT
    local bin status=0
    bin=$("$REPO/tests/compat/release.sh" "$1" "$REPO/build/releases") || status=$?
    [ "$status" -ne 3 ] || skip "this clone does not have $1"
    [ "$status" -eq 0 ] || fail_with "the release $1 could not be built" || return
    # shellcheck disable=SC2034 # read by the tests
    old_node=$bin/raftkv-node
}

fail_with() {
    echo "$*" >&2
    return 1
}

# Prints the cases, one a line: all of them in `make test-all`, and otherwise COUNT of them, which the seed chooses.
sample() { # COUNT CASE…
    local wanted=$1 state=${RAFTKV_SEED:-20260101}
    shift
    [ -z "${RAFTKV_FULL:-}" ] || wanted=$#
    while [ $# -gt 0 ]; do
        state=$((state % 2147483647 * 48271 % 2147483647 + 1)) # bash's own RANDOM differs between its releases
        if ((state % $# < wanted)); then
            echo "$1"
            wanted=$((wanted - 1))
        fi
        shift
    done
}

by_tier() { # SIZE SIZE_IN_TEST_ALL
    if [ -z "${RAFTKV_FULL:-}" ]; then echo "$1"; else echo "$2"; fi
}

# ---- waiting

# Looks soon at first, then at leisure: a look takes as much of the cores as what it waits for.
wait_until() {
    local deadline=$((SECONDS + $1)) seconds=$1 pause_ms=20 _silent=$BATS_RUN_TMPDIR/silent
    shift
    until "$@"; do
        if [ "$SECONDS" -gt "$deadline" ]; then
            fail_with "not within $seconds s: $*"
            return 1
        fi
        [ -p "$_silent" ] || mkfifo "$_silent" 2>/dev/null || true
        read -rt "0.$((pause_ms / 100))$((pause_ms / 10 % 10))" _ <>"$_silent" || true # sleep, without a process
        pause_ms=$((pause_ms < 80 ? 2 * pause_ms : 150))
    done
}

# A busy machine can miss any bound on time, so it is checked only where $TIMINGS names a file for the figures.
timed() {
    [ -n "${TIMINGS:-}" ] || return 0
    printf '%6d ms of %6d  %s\n' "$1" "$2" "$BATS_TEST_DESCRIPTION" >>"$TIMINGS"
    [ "$1" -lt "$2" ] || fail_with "it took $1 ms, and the bound is $2"
}

# A sanitizer's allocator and shadow memory exceed any bound that is meant for a release.
is_sanitized() { grep -qE '__(a|t)san_init' "$RAFTKV_BIN/raftkv-node"; }

# Skips a test whose situation arises only at a speed that a node does not reach under ThreadSanitizer.
needs_speed() { # WHAT
    ! grep -q __tsan_init "$RAFTKV_BIN/raftkv-node" || skip "ThreadSanitizer is too slow for $1"
}

# ---- ports: each file takes ranges of them, below the ephemeral ones, for the life of this bats run

ports_first=20000 ports_per_range=50 port_ranges=240

# Looked up, not knocked at: it may be somebody else's.
port_taken() { # PORT [LAST_PORT]
    local listeners
    ! listeners=$(ss -Hltn sport ge ":$1" and sport le ":${2:-$1}") || [ -n "$listeners" ]
}

# Prints the first port of the range. The claims of all runs on this machine lie in one place, whatever their TMPDIR.
claim_port_range() {
    local claims=/tmp/raftkv-port-ranges-$EUID start=$RANDOM first i
    mkdir -p "$claims"
    {
        flock 9
        for ((i = 0; i < port_ranges; i++)); do
            first=$((ports_first + (start + i) % port_ranges * ports_per_range))
            if ! kill -0 "$(cat "$claims/$first")" && ! port_taken "$first" $((first + ports_per_range - 1)); then
                echo "$BATS_ROOT_PID" >|"$claims/$first"
                echo "$first"
                return 0
            fi
        done 2>/dev/null
    } 9>>"$claims/lock"
    fail_with "no free range of ports"
}

free_port() {
    local - _port=$ports_first _taken=$BATS_FILE_TMPDIR/.port
    [ ! -e "$_taken" ] || read -r _port <"$_taken"
    set -o noclobber # of two processes that create a port's file, one fails
    while true; do
        ((_port % ports_per_range != 0)) || _port=$(claim_port_range) || return
        ! { true >"$_taken.$_port"; } 2>/dev/null || break
        _port=$((_port + 1))
    done
    printf '%5d\n' $((_port + 1)) 1<>"$_taken" # in place, so that nobody reads an empty file
    printf -v "$1" %s "$_port"
}

# ---- nodes

port_of() { node_file "$1" port; }
pid_of() { node_file "$1" pid; }
url_of() { node_file "$1" port http://127.0.0.1:; }
data_dir_of() { node_dir "$1" data; }
log_of() { node_dir "$1" log; }

node_runs() {
    local dir
    find_dir "$1"
    [ -e "$dir/pid" ] && [ ! -e "$dir/status" ]
}

# Sets names to those of the nodes that have this file, and lack the other one.
find_names() { # FILE [OTHER_FILE]
    local dir
    find_dir ''
    names=()
    for dir in "$dir"*/; do
        dir=${dir%/}
        [ ! -e "$dir/$1" ] || [ -e "$dir/${2:-none}" ] || names+=("${dir##*/}")
    done
}

all_nodes() {
    local names
    find_names port
    [ ${#names[@]} = 0 ] || printf '%s\n' "${names[@]}"
}

running_nodes() {
    local names
    find_names pid status
    [ ${#names[@]} = 0 ] || printf '%s\n' "${names[@]}"
}

find_endpoints() { # sets list
    local names name dir port
    find_names port
    list=
    for name in "${names[@]}"; do
        find_dir "$name"
        read -r port <"$dir/port"
        list+=${list:+,}http://127.0.0.1:$port
    done
}

endpoints() {
    local list
    find_endpoints
    echo "$list"
}

prepare_node() {
    local dir port
    find_dir "$1"
    [ -e "$dir/port" ] && return
    mkdir -p "$dir"
    free_port port
    echo "$port" >"$dir/port"
}

# The node runs below a shell that leaves its exit status in a file when it has ended.
launch() {
    local dir=$1
    rm -f "$dir/pid" "$dir/status" "$dir/expected"
    (
        trap - DEBUG ERR EXIT
        set +eET
        exec 3>&- 4>&- </dev/null >>"$dir/log" 2>&1
        mapfile -d '' -t command <"$dir/command"
        "${command[@]}" &
        echo $! >"$dir/pid.new" && mv "$dir/pid.new" "$dir/pid"
        status=0
        wait $! || status=$?
        echo $status >"$dir/status.new" && mv "$dir/status.new" "$dir/status"
    ) &
    wait_until "$E2E_WAIT_SECONDS" test -e "$dir/pid"
}

start_node() {
    local name=$1 dir
    shift
    prepare_node "$name"
    find_dir "$name"
    printf '%s\0' "$NODE_PROGRAM" --node-id "$name" --port "$(<"$dir/port")" \
        --data-dir "$dir/data" "$@" >"$dir/command"
    launch "$dir"
}

restart_node() {
    local dir
    find_dir "$1"
    shift
    # A new --cluster replaces the old one; repeating the option would add to it.
    [[ " $* " != *" --cluster "* ]] || sed -zi '/^--cluster$/,+1d' "$dir/command"
    [ $# -eq 0 ] || printf '%s\0' "$@" >>"$dir/command"
    launch "$dir"
}

start_cluster() {
    local count=$1 i list names=()
    shift
    for ((i = 1; i <= count; i++)); do
        names+=("node$i")
        prepare_node "node$i"
        list=$list,node$i=$(url_of "node$i")
    done
    for ((i = 1; i <= count; i++)); do
        start_node "node$i" --cluster "${list#,}" "$@"
    done
    wait_ready "${names[@]}"
}

upgrade_node() { # NAME: restarts it with the program under test, and without --data-format
    stop_node "$1"
    sed -zi -e "1s|.*|$RAFTKV_BIN/raftkv-node|" -e '/^--data-format$/,+1d' "$(node_dir "$1")/command"
    restart_node "$1"
    wait_ready "$1"
}

# The process may have ended. $(<FILE) would then end the test, even within a condition.
process_stopped() {
    local stat
    read -r stat 2>/dev/null <"/proc/$1/stat" && [[ $stat =~ \)\ T ]]
}

signal_node() {
    local dir
    find_dir "$1"
    echo "$2" >"$dir/expected"
    echo >"$dir/signalled"
    kill -"$2" "$(<"$dir/pid")"
}

wait_exit() {
    local dir
    find_dir "$1"
    wait_until "${2:-$E2E_WAIT_SECONDS}" test -e "$dir/status" || return 99
    echo exit >"$dir/expected"
    return "$(<"$dir/status")"
}

kill_node() {
    signal_node "$1" "${2:-KILL}"
    wait_until "$E2E_WAIT_SECONDS" test -e "$(node_dir "$1")/status"
}

stop_node() {
    if [ "$1" = --now ]; then shift; else applied_if_able "$1"; fi
    signal_node "$1" TERM
    wait_exit "$1"
}

pause_node() {
    kill -STOP "$(pid_of "$1")"
    wait_until "$E2E_WAIT_SECONDS" process_stopped "$(pid_of "$1")"
}

resume_node() {
    kill -CONT "$(pid_of "$1")"
}

# ---- states of nodes

# States are asked for thousands of times, so these start no process. Sets code, and reply to all that follows the
# status line, without NUL bytes.
send_get() { # NAME PATH SECONDS
    local dir port request
    find_dir "$1"
    read -r port <"$dir/port" || return
    printf -v request 'GET %s HTTP/1.0\r\nHost: 127.0.0.1:%s\r\n\r\n' "$2" "$port"
    code='' reply=''
    {
        trap '' PIPE # or a node that ends at this moment would end the test
        printf %s "$request" >&5 || true
        trap - PIPE
        read -rt "$3" _ code _ <&5 && { LC_ALL=C read -rN 1000000000 reply <&5 || true; }
    } 5<>"/dev/tcp/127.0.0.1/$port"
} 2>/dev/null

says_ok() { # NAME PATH
    local code reply
    send_get "$1" "$2" 2 && [ "$code" = 200 ]
}

ask() { # NAME PATH [SECONDS]
    local code reply headers
    send_get "$1" "$2" "${3:-$E2E_WAIT_SECONDS}" && [[ $reply == *$'\r\n\r\n'* ]] || return
    headers=${reply:0:4096}
    headers=${headers%%$'\r\n\r\n'*}
    printf %s "${reply:${#headers}+4}"
}

# A node that waits to be added; answers when this returns.
start_standby() {
    start_node "$1" --waiting "${@:2}"
    wait_until "$E2E_WAIT_SECONDS" says_ok "$1" /livez
}

answers_ready() { says_ok "$1" /readyz; }

# Sets ready; the next moment it may be otherwise, as when a snapshot is installed.
ready_or_ended() {
    ready=
    if answers_ready "$1"; then
        ready=yes
    else
        ! node_runs "$1"
    fi
}

# The first election of a new cluster may begin a whole election timeout after its start.
find_seconds_to_get_ready() { # NAME: sets seconds
    local dir words=()
    find_dir "$1"
    [ ! -e "$dir/command" ] || mapfile -d '' words <"$dir/command"
    seconds=$E2E_WAIT_SECONDS
    if [[ ${words[*]} =~ --election-timeout\ ([0-9]+)s ]]; then
        seconds=$((seconds + BASH_REMATCH[1]))
    fi
}

wait_ready() {
    local name ready seconds
    if [ $# -eq 0 ]; then
        # shellcheck disable=SC2046 # names have no blanks
        set -- $(running_nodes)
    fi
    for name in "$@"; do
        find_seconds_to_get_ready "$name"
        wait_until "$seconds" ready_or_ended "$name" 2>/dev/null || true
        [ -n "$ready" ] || {
            echo "$name is not ready: $(curl -s --max-time 2 "$(url_of "$name")/readyz?verbose")"
            tail -n 5 "$(log_of "$name")"
            return 1
        } >&2
    done
}

# GET /node of those that answer.
ask_nodes() { # SECONDS NAME…
    local name
    for name in "${@:2}"; do
        ask "$name" /node "$1" || true
    done
}

find_leader() {
    if [ $# -eq 0 ]; then
        # shellcheck disable=SC2046
        set -- $(running_nodes)
    fi
    ask_nodes 1 "$@" | jq -ers 'map(select(.state == "leader" and .ready)) | max_by(.term) | .name // empty' 2>/dev/null
}

# shellcheck disable=SC2120 # arguments are optional
wait_leader() {
    wait_until "$E2E_WAIT_SECONDS" find_leader "$@"
}

# shellcheck disable=SC2119
leader() { wait_leader; }
leader_url() { url_of "$(leader)"; }

followers() {
    local name lead
    lead=$(leader)
    for name in $(running_nodes); do
        [ "$name" = "$lead" ] || echo "$name"
    done
}

# ---- clients

ctl() {
    local list
    find_endpoints
    RAFTKV_ENDPOINTS=$list "$RAFTKV_BIN/raftkv-ctl" "$@"
}

base_of() {
    case $1 in
    http://* | https://*) echo "$1" ;;
    *) url_of "$1" ;;
    esac
}

# shellcheck disable=SC2034 # the tests read what it sets
http() {
    local method=$1 url=$2 files=${BATS_TEST_TMPDIR:-$BATS_FILE_TMPDIR}/http how=(-X "$1") dir seconds result=0
    if [[ $url != http://* && $url != https://* ]]; then
        find_dir "$url"
        read -r url <"$dir/port"
        url=http://127.0.0.1:$url
    fi
    url+=$3
    shift 3
    [ "$method" != HEAD ] || how=(-I)
    local printed=$files.$BASHPID
    http_headers=$files.headers http_status=000
    : >"$files.body"
    "$RAFTKV_TEST_TOOLS/http-send" "$http_headers" "$files.body" "$method" "$url" "$@" >"$printed" || result=$?
    if [ $result = 2 ]; then
        curl -sS --globoff --path-as-is --max-time 60 -H Expect: "${how[@]}" -D "$http_headers" -o "$files.body" \
            -w '%{http_code} %{time_total}\n' "$@" "$url" >"$printed" || return 1
    elif [ $result != 0 ]; then
        return 1
    fi
    read -r http_status seconds <"$printed"
    http_ms=$((10#${seconds/./} / 1000)) # of the request alone: a busy machine starts curl in half a second
    { http_body=$(<"$files.body"); } 2>/dev/null # without NUL bytes, of which bash warns
}

http_header() {
    local line name value found=()
    while IFS= read -r line; do
        name=${line%%: *} value=${line#*: }
        [ "${name,,}" != "${1,,}" ] || found=("${value%$'\r'}")
    done <"$http_headers"
    [ ${#found[@]} = 0 ] || printf '%s\n' "${found[0]}"
}

post() {
    http POST "$1" "$2" -H 'Content-Type: application/json' --data-binary "$3"
}

put_many() {
    local url config bad
    url=$(base_of "$1")
    config=${BATS_TEST_TMPDIR:-$BATS_FILE_TMPDIR}/put_many.$BASHPID
    awk -v url="$url" -v prefix="$2" -v from="$3" -v to="$4" 'BEGIN {
        for (i = from; i <= to; i++) {
            if (i > from)
                print "next"
            printf "url = \"%s/kv/%s%06d\"\nrequest = PUT\ndata-binary = \"value-%d\"\n", \
                url, prefix, i, i
            print "header = \"Expect:\"\noutput = /dev/null"
            print "write-out = \"%{http_code}\\n\""
        }
    }' >"$config"
    bad=$(curl --no-progress-meter --parallel --parallel-max 32 -K "$config" 2>&1 | grep -vx 200 | sort | uniq -c)
    rm -f "$config"
    [ -z "$bad" ] || fail_with "put_many: $bad"
}

scripted_server() {
    local dir=${BATS_TEST_TMPDIR:-$BATS_FILE_TMPDIR}
    scripted_count=$((${scripted_count:-0} + 1))
    "$RAFTKV_TEST_TOOLS/http-script" "$@" >"$dir/scripted.$scripted_count" 3>&- 4>&- &
    echo $! >>"$dir/scripted.pids"
    wait_until "$E2E_WAIT_SECONDS" test -s "$dir/scripted.$scripted_count"
    # shellcheck disable=SC2034
    scripted_url=$(<"$dir/scripted.$scripted_count")
}

# ---- the end

stop_scripted_servers() {
    local pid pids=${BATS_TEST_TMPDIR:-$BATS_FILE_TMPDIR}/scripted.pids
    [ -e "$pids" ] || return 0
    while read -r pid; do
        kill "$pid" 2>/dev/null || true
    done <"$pids"
    rm -f "$pids"
}

show_logs() {
    local name
    for name in $(all_nodes); do
        echo "# --- $name (pid $(pid_of "$name" 2>/dev/null)), last lines of its log"
        tail -n 40 "$(log_of "$name")" 2>/dev/null | sed 's/^/# /'
    done >&2
}

stop_nodes() {
    local name names dir
    find_names port
    for name in "${names[@]}"; do
        find_dir "$name"
        node_runs "$name" || continue
        echo end >"$dir/expected"
        kill -KILL "$(<"$dir/pid")" 2>/dev/null || true
    done
    for name in "${names[@]}"; do
        find_dir "$name"
        [ ! -e "$dir/pid" ] || wait_until 30 test -e "$dir/status" || true
    done
}

# A node that ended and was not told to, or that a sanitizer or an assertion complained about.
complaints() {
    local names name dir logs=()
    find_names port
    for name in "${names[@]}"; do
        find_dir "$name"
        if [ -e "$dir/status" ] && [ ! -e "$dir/expected" ]; then
            echo "$name ended by itself with status $(<"$dir/status")"
        fi
        logs+=("$dir/log")
    done
    [ ${#logs[@]} = 0 ] ||
        grep -sHE -A 40 'ERROR: (Address|Leak|Thread)Sanitizer|WARNING: ThreadSanitizer|runtime error:' "${logs[@]}" || true
}

# As somebody without rights: "${as[@]}" before a command. $program is the program NAME, in $open_dir where he may come,
# since the checkout may lie where only root does; end_test removes it.
be_nobody() { # NAME
    as=()
    open_dir=$(mktemp -d -p "$(dirname "$BATS_RUN_TMPDIR")" raftkv-open.XXXXXX)
    chmod 755 "$open_dir"
    cp "$RAFTKV_BIN/$1" "$open_dir"
    program=$open_dir/$1
    [ "$(id -u)" -ne 0 ] || as=(setpriv --reuid=65534 --regid=65534 --clear-groups)
    "${as[@]}" test -x "$program" || skip "only root may enter $open_dir"
}

end_test() {
    ! declare -F stop_jobs >/dev/null || stop_jobs
    local bad
    if [ -n "${open_dir:-}" ]; then
        chmod -R u+w "$open_dir"
        rm -r "$open_dir"
    fi
    bad=$(complaints)
    if [ -z "${BATS_TEST_COMPLETED:-}" ] || [ -n "$bad" ]; then
        show_logs
    fi
    stop_scripted_servers
    [ -n "${E2E_DIR:-}" ] || stop_nodes
    [ -z "$bad" ] || fail_with "$bad"
}

teardown() {
    end_test
}

teardown_file() {
    [ -z "${E2E_DIR:-}" ] || stop_nodes
}

# Queries a copy of a state file, without its WAL, in which the rows of blocks lie in the SQL tables.
kv_select() { # FILE SQL
    local copy=$BATS_TEST_TMPDIR/selected.$BASHPID.db
    cp "$1" "$copy"
    "$RAFTKV_TEST_TOOLS/kv-sql" --tables "$copy" ''
    sqlite3 "$copy" "$2"
    rm -f "$copy" "$copy"-*
}

# An SQL expression for a block of keys in which the last byte of the last value is another.
# shellcheck disable=SC2034 # read by the tests
CHANGED_BLOCK="(SELECT CAST(substr(rows, 1, at - 1) || '~' || substr(rows, at + 1) AS BLOB)
    FROM (SELECT length(rows) - 3 - 2 * ifnull(unicode(substr(rows, -3, 1)), 0) AS at))"
