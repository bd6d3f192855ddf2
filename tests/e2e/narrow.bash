# Sites behind narrow links. It needs ctl_jobs and mirror.
# shellcheck disable=SC2034,SC2154

# Starts a site whose nodes others reach only through narrow.py, at the URLs in $narrow_urls.
start_narrow_site() { # SITE COUNT [FLAG…]
    local i port pairs=() members='' ports=()
    narrow_urls=
    for ((i = 1; i <= $2; i++)); do
        prepare_node "$1$i"
        free_port port
        ports[i]=$port
        pairs+=("$port:$(port_of "$1$i")")
        members+=,$1$i=http://127.0.0.1:$port
        narrow_urls+=${narrow_urls:+,}http://127.0.0.1:$port
    done
    in_background "narrow.$1" /usr/bin/python3 "$REPO/tests/e2e/narrow.py" rate "${pairs[@]}"
    await grep -qs ready "narrow.$1"
    for ((i = 1; i <= $2; i++)); do
        start_node "$1$i" --advertise "http://127.0.0.1:${ports[i]}" --cluster "${members#,}" "${@:3}"
    done
    wait_ready
    RAFTKV_ENDPOINTS=$(site_urls "$1")
}

limit_rate() { echo "$1" >rate.new && mv rate.new rate; }

put_random() { # NODE KEY BYTES [TIMEOUT]
    head -c "$3" /dev/urandom >value
    http PUT "$1" "/kv/$2?timeout=${4:-60s}" --max-time 70 --data-binary @value
}
