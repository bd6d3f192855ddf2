# A cluster behind the proxies that people have: HAProxy, nginx and Varnish, as near to their defaults as can be.
# shellcheck disable=SC2030,SC2031,SC2154
load helper
load api

setup_file() {
    export E2E_DIR=$BATS_FILE_TMPDIR
    start_cluster 3
}

setup() {
    proxies=$REPO/build/proxies
    [ -x "$proxies/usr/sbin/varnishd" ] || skip "make deps has fetched no proxies"
    dir=$BATS_TEST_TMPDIR
    free_port port
    url=http://127.0.0.1:$port
    pid=
}

teardown() {
    [ -z "$pid" ] || { kill "$pid" && wait "$pid"; } || true
    end_test
}

proxy() { # PROGRAM [ARGUMENT…]: with the libraries that came with it
    local libraries=("$proxies"/usr/lib/*-linux-gnu)
    LD_LIBRARY_PATH=${libraries[0]}:${libraries[0]}/varnish \
        "$proxies/usr/sbin/$1" "${@:2}" >"$dir/proxy.log" 2>&1 3>&- &
    pid=$!
}

answers() { # STATUS PATH
    http GET "$url" "$2" && [ "$http_status" = "$1" ]
}

address_of() {
    echo "127.0.0.1:$(port_of "$1")"
}

@test "HAProxy: its check finds nodes ready, and a node that is gone is passed over" {
    local name
    {
        printf 'defaults\n mode http\n timeout connect 1s\n timeout client 10s\n timeout server 10s\n retries 3\n option redispatch\n'
        printf 'frontend all\n bind 127.0.0.1:%s\n default_backend nodes\n' "$port"
        printf 'backend nodes\n option httpchk GET /readyz\n'
        for name in node1 node2 node3; do
            echo " server $name $(address_of $name) check inter 100ms"
        done
    } >"$dir/haproxy.cfg"
    proxy haproxy -db -f "$dir/haproxy.cfg"
    wait_until "$E2E_WAIT_SECONDS" answers 200 /readyz
    for name in 1 2 3 4; do # round the nodes
        http PUT "$url" "/kv/by-haproxy-$name" --data-binary x
        replied 200
    done
    pause_node node3
    for name in 1 2 3 4; do
        wait_until "$E2E_WAIT_SECONDS" answers 200 "/kv/by-haproxy-$name"
    done
    resume_node node3
}

start_nginx() { # LOCATION: the block that passes requests on
    cat >"$dir/nginx.conf" <<END
daemon off; master_process off; pid $dir/pid; error_log $dir/error.log;
events {}
http {
    access_log off; gzip on; gzip_types application/json; gzip_min_length 1;
    client_body_temp_path $dir/a; proxy_temp_path $dir/b; fastcgi_temp_path $dir/c; uwsgi_temp_path $dir/d;
    scgi_temp_path $dir/e;
    server { listen 127.0.0.1:$port; $1 }
}
END
    proxy nginx -e "$dir/error.log" -c "$dir/nginx.conf"
}

# bats test_tags=browser
@test "nginx: the console of a restored cluster works at a path without a final slash" {
    ctl backup "$dir/backup.db"
    prepare_node restored
    "$RAFTKV_BIN/raftkv-node" restore --above-version 100000000000000 --data-dir "$(data_dir_of restored)" "$dir/backup.db"
    start_node restored
    wait_ready restored
    start_nginx "location /raftkv { rewrite ^/raftkv/?(.*) /\$1 break; proxy_pass $(url_of restored); }"
    wait_until "$E2E_WAIT_SECONDS" answers 200 /raftkv/readyz
    HOME=$dir /usr/bin/python3 -B "$REPO/tests/e2e/live_page.py" proxied "$url/raftkv"
    stop_node restored
}

@test "nginx: conditions arrive, and a compressed reply's tag is known again" {
    start_nginx "location / { proxy_pass $(url_of node1); }"
    wait_until "$E2E_WAIT_SECONDS" answers 200 /readyz
    http PUT "$url" '/kv/odd%2Fkey%20%C3%BC' --data-binary one -H 'If-None-Match: *'
    replied 200
    http PUT "$url" '/kv/odd%2Fkey%20%C3%BC' --data-binary two -H 'If-None-Match: *'
    replied 412
    http GET "$url" '/kv/odd%2Fkey%20%C3%BC' --compressed
    replied 200
    [ "$(field .value <<<"$http_body")" = one ]
    tag=$(http_header ETag)
    [[ $tag == W/* ]]
    http GET "$url" '/kv/odd%2Fkey%20%C3%BC' -H "If-None-Match: $tag"
    replied 304
}

@test "Varnish: what was written is read at once, by every form" {
    local value
    proxy varnishd -j none -F -n "$dir/varnish" -a "127.0.0.1:$port" -b "$(address_of node2)"
    wait_until "$E2E_WAIT_SECONDS" answers 200 /readyz
    for value in one two three; do
        http PUT "$url" /kv/cached --data-binary "$value"
        replied 200
        http GET "$url" /kv/cached
        [ "$(field .value <<<"$http_body")" = "$value" ]
        http GET "$url" /kv/cached -H 'Accept: application/octet-stream'
        [ "$http_body" = "$value" ]
        http GET "$url" '/kv?prefix=cached'
        [ "$(field '.items[0].value' <<<"$http_body")" = "$value" ]
    done
    http DELETE "$url" /kv/cached
    http GET "$url" /kv/cached
    replied 404
    http PUT "$url" /kv/cached --data-binary again
    http GET "$url" /kv/cached
    replied 200
}
