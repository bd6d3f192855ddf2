"""Exercises every operation of the OpenAPI document: openapi_calls.py DOCUMENT CA URL1 ... URL6

node1 and node2 are a new cluster in data format 2, with TLS and fault injection. node3 and node4 are on standby.
node5 and node6 are clusters of their own, with the same certificates and fault injection.
"""
import sys

from openapi_check import Client, Document, require, wait_for

BINARY = "/w=="  # the byte 0xff


def find_leader(call):
    """Sends further requests to the leader, and returns the name of a follower."""
    call.node = call("GET /leader")["leader"]
    return "node2" if call.node == "node1" else "node1"


def standby(call):
    call("GET /readyz", expect="no_leader", node="node3")
    call("GET /readyz?verbose=true", expect=503, node="node3")
    call("GET /health", expect=503, node="node3")
    for path in "/leader", "/kv/a?timeout=10ms":
        call(f"GET {path}", expect="no_leader", node="node3")
    for path in "/status", "/members", "/node", "/livez", "/openapi.json", "/debug/raft", "/debug/cluster":
        call(f"GET {path}", node="node3")


def upgrade(call):
    call("GET /kv")
    call("POST /upgrade?format=7", {})
    call("POST /advance", {"version": 1000})


def keys(call):
    version = call("PUT /kv/a/1?timings&timeout=10s", b"one", headers={"If-None-Match": "*"})["version"]
    tag = f'"{version}"'
    call("PUT /kv/a/1", b"", "precondition_failed", {"If-None-Match": "*"})
    call("PUT /kv/a/1", b"", "precondition_failed", {"RaftKV-If": "a%2F1=1"})
    call("PUT /kv/%FF", b"\xff", headers={"RaftKV-If": f"a%2F1={version}"})
    call(f"GET /kv/a%2F1?timings&consistency=stale&max_stale_ms=9000&min_index={version}")
    call("GET /kv/%FF?at=now")
    call("HEAD /kv/a/1")
    call("GET /kv/a/1", expect=304, headers={"If-None-Match": tag})
    call("GET /kv/none", expect="not_found")
    call("GET /kv/a/1?at=1", expect="compacted")
    call("PUT /kv/lock?ttl=1m&wait=1s", b"me", headers={"If-None-Match": "*"})
    call("PUT /kv/lock?ttl=1m&wait=0s", b"you", "precondition_failed", {"If-None-Match": "*"})
    call("GET /kv/lock?raw=true")
    call("POST /kv/n?add=-2&ttl=1m")
    call("POST /kv/n?add=0&keep_lease=true")
    call("POST /kv/a/1?add=1", expect="not_a_number")
    call(f"POST /kv/n?add={-2 ** 63}", expect="overflow")
    cursor = call("GET /kv?limit=1&max_bytes=100&start=a&end=z&reverse=true&keys_only=true")["next"]
    for query in (f"cursor={cursor}&snapshot=false", "timings", "count=true&prefix=a",
                  "digest=true&fenced=true&consistency=stale"):
        call(f"GET /kv?{query}")
    call("PUT /kv/%ff/1", b"x")
    assert sum("folder" in item for item in call("GET /kv?delimiter=/")["items"]) == 2
    call("DELETE /kv/%ff/1")
    call("GET /kv?at=1", expect="compacted")
    call("DELETE /kv/a/1", expect="precondition_failed", headers={"If-Match": '"1"'})
    call("DELETE /kv/a/1", headers={"If-Match": tag})
    call("DELETE /kv?prefix=a/")
    call("POST /advance", {"version": 2000}, "conflict")


def sessions(call):
    def session(seq, client="c"):
        return {"RaftKV-Client": client, "RaftKV-Seq": str(seq), "RaftKV-Since": since}

    since = call.last.headers["raftkv-index"]
    for seq in 1, 2, 2:
        call("PUT /kv/s", b"1", headers=session(seq))
    require("raftkv-replayed" in call.last.headers, "the retry was not recognized")
    call("PUT /kv/s", b"1", "seq_old", session(1))
    call("DELETE /kv/s", None, "seq_reused", session(2))
    call("POST /kv/s?add=1", None, "session_unknown", session(2, "other"))


def transactions(call):
    call("POST /batch", {"ops": [{"op": "put", "key": "b", "value_base64": BINARY}, {"op": "delete", "key": "s"},
                                 {"op": "delete", "key_base64": BINARY}]})
    call("POST /batch", {"ops": []}, "bad_request")
    call("POST /txn", {"if": [{"key": "b", "present": True}, {"key": "t", "version": 0}],
                       "then": [{"op": "put", "key": "t", "value": "1", "ttl": "1m"}, {"op": "get", "key": "t"},
                                {"op": "add", "key": "n", "by": 1}, {"op": "get", "key": "none"},
                                {"op": "get", "key": "b"}, {"op": "delete", "key_base64": BINARY}]})
    failing = {"if": [{"key": "t", "value": "2"}, {"key": "b", "absent": True}], "then": [{"op": "get", "key": "t"}]}
    call("POST /txn?consistency=lease", {**failing, "else": []})
    call("POST /txn", failing, "precondition_failed")
    call("POST /txn", {"then": [{"op": "add", "key": "b", "by": 1}]}, "not_a_number")
    call("POST /txn", {"then": [{"op": "put", "key": "t", "value": "", "lease": "1"}]}, "lease_unknown")


def leases(call):
    lease = call("POST /leases", {"ttl": "1m"}, 201)["lease"]
    call(f"PUT /kv/leased?lease={lease}", b"")
    call(f"POST /leases/{lease}/renew")
    call(f"GET /leases/{lease}")
    call("GET /leases?cursor=" + call("GET /leases?limit=1")["next"])
    call(f"DELETE /leases/{lease}")
    for request in "GET /leases/{}", "DELETE /leases/{}", "POST /leases/{}/renew", "PUT /kv/leased?lease={}":
        call(request.format(lease), expect="lease_unknown")


def watches(call):
    version = call("PUT /kv/w?ttl=1s", b"1")["version"]
    require(call(f"GET /watch?key=w&from={version + 1}&before=true&wait=20s")["events"], "the lease has not ended")
    for accept in "application/json", "application/x-ndjson", "text/event-stream":
        for query in "from=0", "from=1001&before=true", "prefix=w&values=false&from=1001":
            call(f"GET /watch?{query}&wait=0s", headers={"Accept": accept})
    call("GET /watch?wait=0s", headers={"Last-Event-ID": str(version)})
    call("GET /watch?from=1", expect="compacted")


def indexes(call):
    definition = {"prefix": "u/", "path": "/age", "type": "number"}
    call("POST /batch", {"ops": [{"op": "put", "key": f"u/{n}", "value": f'{{"age":{n}}}'} for n in range(3)]})
    call("PUT /indexes/age", definition, 201)
    call("PUT /indexes/age", definition, 200, {"RaftKV-Client": "i", "RaftKV-Seq": "1"})
    call("PUT /indexes/age", {"prefix": "", "path": ""}, "index_exists")
    call("PUT /indexes/binary", {"prefix_base64": BINARY, "path": ""}, 201)
    wait_for(lambda: call("GET /indexes/age")["state"] == "ready")
    call("GET /indexes?timings")
    cursor = call("GET /kv?index=age&gte=0&lt=9&limit=1")["next"]
    for query in f"cursor={cursor}", "index=age&eq=1&keys_only=true", "index=age&gt=0&lte=2&count=true":
        call(f"GET /kv?{query}")
    call("DELETE /indexes/age")
    for request in "GET /kv?index=age", "GET /indexes/none", "DELETE /indexes/age":
        call(request, expect="not_found")


def common_errors(call):
    call("PUT /kv/a?redirect=true", b"", 307, node=find_leader(call))
    call("PUT /kv/a", b"", 415, {"Content-Encoding": "gzip"})
    call("PUT /kv/" + "k" * 5000, b"", "too_large")
    call("POST /kv/a", expect="method_not_allowed")
    call(f"GET /kv/a?min_index={2 ** 40}&timeout=10ms", expect="timeout")
    call("GET /kv", headers={"RaftKV-Cluster": call.last.headers["raftkv-cluster"]})
    for operation in call.document.operations:
        request, body = call.example(operation)
        call(request, body, "forbidden", {"Origin": "null"})
        call(request, body, "wrong_cluster", {"RaftKV-Cluster": "0" * 32})
        if operation.path != "/":
            call(*call.example(operation, "color=red"), "bad_request")


def reports(call):
    follower = find_leader(call)
    for path in ("/", "/openapi.json", "/livez", "/readyz", "/readyz?verbose=true", "/health", "/metrics", "/status",
                 "/members", "/node?digest_at=1", f"/members/{follower}/node", "/debug/raft", "/debug/log",
                 "/debug/trace", "/debug/cluster", "/debug/cluster/trace", "/debug/doctor"):
        call(f"GET {path}")
        call(f"HEAD {path}")
    call("PUT /kv/%FF", bytes(100000))
    call("GET /writers", node=follower)
    call("GET /members/none/node", expect="not_found")


def backups(call):
    for prefix in "", f"/members/{find_leader(call)}":
        index = call(f"GET {prefix}/node")["index"]["last"] + 10
        backup = f"{prefix}/backup?index={index}"
        call(f"GET {backup}")
        call(f"GET {prefix}/backup?index={index + 1}", expect="overloaded")
        wait_for(lambda: call("PUT /kv/a", b"") and call(f"GET {backup}")["state"] == "ready")
        call(f"GET {backup}&offset=0")
        call(f"DELETE {backup}")
        call(f"GET {backup}&offset=0", expect="not_found")
        call(f"GET {prefix}/backup?index=1", expect="conflict")
    call("GET /log?after=0&archive=00000000000000a1&archived=0&archived_ms=0&trouble=0&timeout=5s")
    call("GET /archives")
    call("DELETE /archives/00000000000000a1?timeout=5s")
    call("DELETE /archives/00000000000000b2", expect="not_found")
    call("GET /log?after=1000000000", expect="future_version")


def faults(call):
    follower = find_leader(call)
    for fault in ({"kind": "drop", "peer": call.node, "per_mille": 1}, {"kind": "clock-offset", "offset_ms": -1},
                  {"kind": "fsync-delay", "delay_ms": 1, "file": "kv.db"}, {"kind": "clock-rate", "ppm": 1},
                  {"kind": "crash", "point": "before-install", "after": 1000}, {"kind": "pause"}):
        last = call("POST /faults", fault, node=follower)["id"]
    for path in "/kv/a", "/readyz", "/health":
        call(f"GET {path}", expect="shutting_down", node=follower)
    for request in "GET /debug/raft", "GET /faults", f"DELETE /faults/{last}", "DELETE /faults":
        call(request, node=follower)
    call(f"DELETE /faults/{last}", expect="not_found", node=follower)


def members(call):
    def change(request, body=None):
        call(request, body)
        wait_for(lambda: not call("GET /members")["change"])

    def node(name):
        return {"name": name, "url": call.urls[name]}

    call("POST /leader", {"to": find_leader(call)})
    change("POST /members", {**node("node3"), "auto_promote": False})
    call("POST /members", {**node("node4"), "name": "node1"}, "conflict")
    change("POST /members/node3/promote", {})
    change("POST /members/node3/replace", node("node4"))
    change("DELETE /members/node4?force=true")
    call("DELETE /members/none", expect="not_found")
    call("POST /members/none/promote", {}, "not_found")
    call("POST /leader", {"to": "none"}, "not_found")
    call("POST /leader/prefer", {"zone": "west"}, "conflict")
    call("POST /leader/prefer?force=true", {"zone": "west"})
    call("POST /leader/prefer", {"zone": None})


def users(call):
    call("GET /auth")
    call("POST /users", {"name": "ann", "password": "first"}, 201)
    call("POST /users", {"name": "ann"}, "conflict")
    call("POST /users/ann/password", {"password": "second"})
    call("POST /roles?timings", {"name": "app"}, 201)
    require("commit;dur=" in call.last.headers.get("server-timing", ""), "a change of roles has no timings")
    call("PUT /users/ann/roles/app")
    for keys in {"prefix": "a/"}, {"key_base64": BINARY}, {"start": "m", "end": "p"}:
        call("POST /roles/app/grant", {"access": "read", **keys})
    token = call("POST /tokens?timings", {"user": "ann", "ttl": "1h"}, 201)["id"]
    admin = call("POST /auth/enable?timings", {})["token"]
    for operation in call.document.operations:
        call(*call.example(operation), 200 if operation.fields.get("security") == [] else "unauthenticated")
    call.token = call("POST /auth/login?timings", {"user": "ann", "password": "second"})["token"]
    call("GET /auth")
    call("GET /users", expect="forbidden")
    call.token = admin
    for path in "/users", "/users/ann", "/roles", "/roles/app", "/tokens", "/tokens?user=ann":
        call(f"GET {path}")
    call("DELETE /roles/admin", expect="conflict")
    call("POST /users/ann/password", {"password": None})
    for expect in 200, "not_found":
        call("POST /roles/app/revoke", {"access": "read", "prefix": "a/"}, expect)
        for path in f"/tokens/{token}", "/users/ann/roles/app":
            call(f"DELETE {path}", expect=expect)
    for expect in 200, "not_found":
        for request in "GET /roles/app", "GET /tokens?user=ann", "DELETE /roles/app", "DELETE /users/ann":
            call(request, expect=expect)
    call("POST /auth/disable", {})


def mirrors(call):
    def partner(*nodes):
        cluster = call("GET /mirror", node=nodes[0])["cluster"]
        return {"cluster": cluster, "urls": [call.urls[node] for node in nodes], "fixed": True}

    def wait_role(node, role):
        wait_for(lambda: call("GET /mirror", node=node)["role"] == role)

    call("POST /mirror/switch", {}, "conflict")
    call("GET /mirror/lost", expect="conflict")
    call("POST /mirror/offer", partner("node5"))
    call("DELETE /mirror")
    call("POST /mirror/follow", partner("node1", "node2"), node="node5")
    call("POST /mirror/offer?timeout=10s", partner("node5"))
    wait_role("node5", "standby")
    call("PUT /kv/a", b"", "standby", node="node5")
    call("GET /readyz?primary=true", expect="standby", node="node5")
    call("POST /mirror/switch", {})
    call("PUT /kv/a", b"", node="node5")
    call("POST /faults", {"kind": "pause"}, node="node5")
    wait_for(lambda: call("GET /mirror")["silent_ms"] > 1000)  # a message may have been on its way
    call("POST /mirror/promote", {})
    call("DELETE /faults", node="node5")
    wait_role("node5", "deposed")
    call("GET /mirror/lost?limit=1", node="node5")
    wait_role(None, "none")  # the promoted cluster ends the mirror once it hears of that


def shards(call):
    def offer(source, target):
        cluster = call("GET /status", node=target)["cluster"]
        body = {"role": "source", "partner": cluster, "urls": [call.urls[target]], "start": "x", "end_base64": BINARY}
        return body, call("POST /moves?timeout=10s", {**body, "force": True}, node=source)

    def move(source, target):
        body, offered = offer(source, target)
        call("POST /moves", {**body, "role": "target", "partner": offered["cluster"], "urls": [call.urls[source]],
                             "store": offered["store"], "id": offered["move"]["id"]}, node=target)
        for node in source, target:
            wait_for(lambda: call("GET /shards", node=node)["move"]["state"] == "idle")

    find_leader(call)
    call("GET /shards")
    cancel = f"DELETE /moves/{offer(call.node, 'node6')[1]['move']['id']}"
    call(f"{cancel}?force=false")
    call("DELETE /moves/1", expect="conflict")
    move(call.node, "node6")
    lease = call("POST /leases", {"ttl": "1m", "key": "x"}, 201)["lease"]
    call(f"PUT /kv/x?lease={lease}", b"1")
    call("GET /debug/raft")
    call.token = call("POST /auth/enable", {})["token"]
    relayed = call.send(f"GET /debug/shards/{call('GET /shards', node='node6')['cluster']}/debug/cluster")
    require(relayed.status == 200, f"the page gets no view of another shard: {relayed}")
    call("GET /kv/x", headers={"RaftKV-Direct": "1"}, node="node6")
    for request in "GET /kv/x", "DELETE /kv/x", "GET /kv?prefix=x", "GET /watch?key=x":
        call(request, expect="wrong_shard", headers={"RaftKV-Direct": "1"})
    call("GET /watch?key=x", expect=307)
    for request in "GET /watch", f"GET /kv?count=true&at={call('GET /shards')['version']}", f"PUT /kv/a?lease={lease}":
        call(request, expect="cross_shard")
    call("POST /batch", {"ops": [{"op": "delete", "key": key} for key in "ax"]}, "cross_shard")
    call("POST /txn", {"then": [{"op": "get", "key": key} for key in "ax"]}, "cross_shard")
    call("POST /shards/retire", {}, "conflict", node="node6")
    move("node6", call.node)
    retired = call("POST /shards/retire", {}, node="node6")
    call("POST /shards/adopt", retired, node="node6")
    call("POST /shards/disable", {})
    call("POST /shards/disable", {}, "conflict")


def main(document, ca, *urls):
    call = Client(Document(document), {f"node{i + 1}": url for i, url in enumerate(urls)}, ca)
    find_leader(call)
    for part in (standby, upgrade, keys, sessions, transactions, leases, watches, indexes, common_errors, reports,
                 backups, faults, members, users, mirrors, shards):
        part(call)
    successes = {(o.id, int(status), kind) for o in call.document.operations
                 for status, response in o.responses.items() if status.startswith("2") for kind in response["content"]}
    require(successes <= call.seen, f"never exercised: {sorted(successes - call.seen)}")


if __name__ == "__main__":
    main(*sys.argv[1:])
