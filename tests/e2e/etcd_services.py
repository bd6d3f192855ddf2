"""Clients of etcd's Lease, Lock and Election services.

Usage: etcd_services.py SCENE HOST:PORT... [ARGUMENT]

The first endpoint is the leader's. A scene with a fault is given the process that it signals.
"""
import base64
import concurrent.futures
import http.client
import json
import os
import queue
import select
import signal
import subprocess
import sys
import time

WAIT = 60


def b64(text):
    return base64.b64encode(text.encode()).decode()


def text_of(encoded):
    return base64.b64decode(encoded).decode()


def until(condition):
    deadline = time.monotonic() + WAIT
    while not condition():
        assert time.monotonic() < deadline, "the condition did not come to hold"
        time.sleep(0.02)


class Call:
    """A request to the JSON gateway whose response is read later."""

    def __init__(self, endpoint, path, **request):
        self.connection = http.client.HTTPConnection(endpoint, timeout=WAIT)
        self.connection.request("POST", "/v3/" + path, json.dumps(request))
        self.response = None

    def next(self):
        self.response = self.response or self.connection.getresponse()
        return json.loads(self.response.readline())

    def waits(self):
        return not select.select([self.connection.sock], [], [], 0)[0]

    def leave(self):
        self.connection.close()


def call(endpoint, path, **request):
    reply = Call(endpoint, path, **request).next()
    assert "error" not in reply, (path, reply)
    return reply


def refused(reply, code, message):
    assert reply.get("code") == code and message in reply["message"], reply


def grant(endpoint, ttl=600):
    return int(call(endpoint, "lease/grant", TTL=ttl)["ID"])


def keys(endpoint, name):
    reply = call(endpoint, "kv/range", key=b64(name + "/"), range_end=b64(name + "0"),
                 sort_target="CREATE", sort_order="ASCEND")
    return [text_of(kv["key"]) for kv in reply.get("kvs", [])]


def contend(endpoint, name, path="lock/lock", lease=None, **request):
    """Returns a call whose key is in the queue."""
    lease = lease or grant(endpoint)
    waiter = Call(endpoint, path, name=b64(name), lease=lease, **request)
    waiter.lease, waiter.key = lease, f"{name}/{lease:x}"
    until(lambda: waiter.key in keys(endpoint, name))
    return waiter


def holds(waiter):
    reply = waiter.next()
    assert reply.get("key") == b64(waiter.key), reply


def attach(endpoint, lease, names):
    for at in range(0, len(names), 128):
        call(endpoint, "kv/txn", success=[{"request_put": {"key": b64(n), "lease": lease}} for n in names[at:at + 128]])


def lease_stub(endpoint):
    import grpc
    from etcd3 import etcdrpc
    return etcdrpc, etcdrpc.LeaseStub(grpc.insecure_channel(endpoint, [("grpc.enable_http_proxy", 0)]))


# ---- leases

def many_leases(_leader, follower, _other, count):
    rpc, stub = lease_stub(follower)
    ids = range(10**6, 10**6 + int(count))
    for at in range(0, len(ids), 100):
        for future in [stub.LeaseGrant.future(rpc.LeaseGrantRequest(ID=i, TTL=i), WAIT) for i in ids[at:at + 100]]:
            future.result()
    assert set(ids) <= {int(lease["ID"]) for lease in call(follower, "lease/leases")["leases"]}
    asked = [0, -1, *ids, 999, ids[0]]
    replies = stub.LeaseKeepAlive((rpc.LeaseKeepAliveRequest(ID=i) for i in asked), WAIT)
    assert [(r.ID, r.TTL) for r in replies] == [(i, i if i in ids else 0) for i in asked]
    names = [f"attached{i:04}" for i in range(1100)]  # more than a page
    attach(follower, ids[0], names)
    assert [text_of(k) for k in call(follower, "lease/timetolive", ID=ids[0], keys=True)["keys"]] == names


def odd_leases(leader, *_):
    assert [call(leader, "lease/grant", TTL=ttl)["TTL"] for ttl in (-5, 0, 1, 3)] == ["2", "2", "2", "3"]
    assert call(leader, "lease/grant", ID=-2, TTL=50)["ID"] == "-2"
    attach(leader, -2, ["negative"])
    assert [text_of(k) for k in call(leader, "lease/timetolive", ID=-2, keys=True)["keys"]] == ["negative"]
    assert {"ID": "-2"} in call(leader, "lease/leases")["leases"]
    call(leader, "lease/revoke", ID=-2)
    assert "kvs" not in call(leader, "kv/range", key="bmVnYXRpdmU=")
    for lease in 0, -1:
        refused(Call(leader, "lease/revoke", ID=lease).next(), 5, "lease not found")
        assert call(leader, "lease/timetolive", ID=lease)["TTL"] == "-1"


# ---- locks

def lock_order(*endpoints):
    first = endpoints[0]
    holder, quitter, expiring, second, third = (contend(endpoints[i % 3], "order") for i in range(5))
    holds(holder)
    holds(contend(first, "order", lease=holder.lease))
    quitter.leave()
    call(first, "lease/revoke", ID=expiring.lease)
    refused(expiring.next(), 2, "mutex: session is expired")
    until(lambda: keys(first, "order") == [holder.key, second.key, third.key])
    assert second.waits() and third.waits()
    call(first, "lock/unlock", key=b64(holder.key))
    holds(second)
    assert third.waits()
    call(first, "lease/revoke", ID=second.lease)
    holds(third)


def lock_retry(first, second, _other):
    """The earlier of two calls with one lease leaves, which must not cost the later one its place."""
    holder, earlier = contend(first, "retry"), contend(first, "retry")
    last = contend(first, "retry")
    later = contend(second, "retry", lease=earlier.lease)
    until(lambda: call(first, "kv/range", key=b64(later.key))["kvs"][0]["version"] == "2")
    earlier.leave()
    last.leave()
    until(lambda: last.key not in keys(first, "retry"))
    call(first, "lock/unlock", key=b64(holder.key))
    holds(later)
    assert keys(first, "retry") == [later.key]


def lock_exclusion(*endpoints):
    def count(number):
        endpoint = endpoints[number % 3]
        lease = grant(endpoint)
        for _ in range(5):
            key = call(endpoint, "lock/lock", name=b64("count"), lease=lease)["key"]
            before = call(endpoint, "kv/range", key=b64("counter")).get("kvs", [{"value": b64("0")}])[0]["value"]
            call(endpoint, "kv/put", key=b64("counter"), value=b64(str(int(text_of(before)) + 1)))
            call(endpoint, "lock/unlock", key=key)
    with concurrent.futures.ThreadPoolExecutor(6) as pool:
        list(pool.map(count, range(6)))
    assert call(endpoints[0], "kv/range", key=b64("counter"))["kvs"][0]["value"] == b64("30")


def lock_recipe(first, second, _other):
    """etcdctl takes a lock with clientv3's recipe, and holds it here until the input of cat ends."""
    holder = contend(first, "mixed")
    holds(holder)
    with subprocess.Popen(["etcdctl", "--endpoints", second, "lock", "mixed", "--", "sh", "-c", "echo held; cat"],
                          stdin=subprocess.PIPE, stdout=subprocess.PIPE, text=True) as recipe:
        try:
            until(lambda: len(keys(first, "mixed")) == 2)
            last = contend(first, "mixed")
            assert not select.select([recipe.stdout], [], [], 0)[0]
            call(first, "lock/unlock", key=b64(holder.key))
            assert recipe.stdout.readline() == "held\n" and last.waits()
            recipe.stdin.close()
            holds(last)
        finally:
            recipe.kill()


def odd_locks(leader, *_):
    key = call(leader, "lock/lock", name=b64("unleased"))["key"]
    lease = call(leader, "kv/range", key=key)["kvs"][0]["lease"]
    assert text_of(key) == f"unleased/{int(lease):x}"
    assert call(leader, "lease/timetolive", ID=lease)["grantedTTL"] == "60"
    for lease in 998, -1:
        refused(Call(leader, "lock/lock", name=b64("x"), lease=lease).next(), 5, "lease not found")
    call(leader, "lease/grant", ID=2**63 - 1, TTL=600)
    assert len(text_of(call(leader, "lock/lock", name=b64("n" * 4079), lease=2**63 - 1)["key"])) == 4096
    refused(Call(leader, "lock/lock", name=b64("n" * 4080)).next(), 3, "at most 4079 bytes")
    refused(Call(leader, "lock/unlock").next(), 3, "key is not provided")
    refused(Call(leader, "election/proclaim").next(), 2, '"leader" field must be provided')


# ---- elections

def election(first, second, third):
    def observed():
        return text_of(observer.next()["result"]["kv"]["value"])
    name = b64("vote")
    refused(Call(first, "election/leader", name=name).next(), 2, "election: no leader")
    observer = Call(third, "election/observe", name=name)
    winner = contend(second, "vote", "election/campaign", value=b64("a"))
    leader = winner.next()["leader"]
    kv = call(first, "election/leader", name=name)["kv"]
    assert leader == {"name": name, "key": b64(winner.key), "rev": kv["create_revision"], "lease": str(winner.lease)}
    assert observed() == "a"
    rival = contend(first, "vote", "election/campaign", value=b64("rival"))
    for value in "bc":
        call(first, "election/proclaim", leader=leader, value=b64(value))
    assert observed() + observed() == "bc"
    call(first, "election/resign", leader=leader | {"rev": 1})
    assert keys(first, "vote") == [winner.key, rival.key] and rival.waits()
    call(second, "election/resign", leader=leader)
    assert rival.next()["leader"]["key"] == b64(rival.key) and observed() == "rival"
    refused(Call(second, "election/proclaim", leader=leader, value=b64("d")).next(), 2, "election: not leader")

    # The values of the candidates are larger than what a transaction may read.
    for i in range(4):
        call(first, "kv/put", key=b64(f"vote/large{i}"), value=b64("v" * 1_200_000))
    assert call(third, "election/leader", name=name)["kv"]["key"] == b64(rival.key)
    call(first, "kv/deleterange", key=b64(rival.key))
    assert observer.next()["result"]["kv"]["key"] == b64("vote/large0")


# ---- faults

def leader_dies(leader, follower, other, pid):
    holder, waiter = contend(leader, "survive"), contend(follower, "survive", "election/campaign", value=b64("next"))
    holds(holder)
    observer = Call(other, "election/observe", name=b64("survive"))
    assert observer.next()["result"]["kv"]["key"] == b64(holder.key)
    rpc, stub = lease_stub(follower)
    requests = queue.Queue()
    replies = stub.LeaseKeepAlive(iter(requests.get, None), WAIT)
    os.kill(int(pid), signal.SIGKILL)
    requests.put(rpc.LeaseKeepAliveRequest(ID=holder.lease))
    requests.put(None)
    meanwhile = Call(other, "lock/lock", name=b64("meanwhile"), lease=holder.lease)
    assert [r.TTL for r in replies] == [600]
    assert "key" in meanwhile.next() and waiter.waits()
    call(other, "lock/unlock", key=b64(holder.key))
    assert waiter.next()["leader"]["key"] == observer.next()["result"]["kv"]["key"] == b64(waiter.key)


def node_stops(leader, follower, other, pid):
    """PID is the follower's."""
    holder, waiter, last = (contend(endpoint, "stop") for endpoint in (leader, follower, leader))
    observer = Call(follower, "election/observe", name=b64("stop"))
    observer.next()
    os.kill(int(pid), signal.SIGTERM)
    refused(waiter.next(), 14, "server stopped")
    assert "error" in observer.next()
    again = contend(other, "stop", lease=waiter.lease)
    call(other, "lock/unlock", key=b64(holder.key))
    holds(again)
    assert last.waits()


if __name__ == "__main__":
    globals()[sys.argv[1]](*sys.argv[2:])
