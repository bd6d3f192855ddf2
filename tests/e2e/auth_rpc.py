"""Clients of both gRPC ports for auth_rpc.bats.

    auth_rpc.py SCENE CERTIFICATES GRPC_ADDRESS ETCD_ADDRESS ADMIN_TOKEN
"""
import base64
import pathlib
import queue
import sys

import grpc
from etcd3.etcdrpc import rpc_pb2 as etcd

import raftkv_pb2 as pb

PATIENCE = 60
scene, certificates, grpc_address, etcd_address, admin = sys.argv[1:]
PROGRESS_REQUEST = bytes([3 << 3 | 2, 0])  # python-etcd3 lacks this message
DENIED = ("PERMISSION_DENIED", "etcdserver: permission denied")
ANONYMOUS = ("INVALID_ARGUMENT", "etcdserver: user name is empty")
CANCEL_REASON = "rpc error: code = PermissionDenied desc = etcdserver: permission denied"


def connect(address, name=None):
    files = ["ca.crt"] + ([name + ".key", name + ".crt"] if name else [])
    tls = grpc.ssl_channel_credentials(*(pathlib.Path(certificates, f).read_bytes() for f in files))
    return grpc.secure_channel(address, tls, [("grpc.enable_http_proxy", 0)])


own, foreign = connect(grpc_address), connect(etcd_address)


def proof(who):
    """`who` is a token, USER:PASSWORD, or None."""
    if who and ":" in who:
        return [("authorization", "Basic " + base64.b64encode(who.encode()).decode())]
    return [("authorization", "Bearer " + who)] if who else []


def call(who, method, channel=own, metadata=(), **fields):
    found = next(s.methods_by_name[method] for s in pb.DESCRIPTOR.services_by_name.values()
                 if method in s.methods_by_name)
    start = channel.unary_stream if method == "Watch" else channel.unary_unary
    return start(f"/{found.containing_service.full_name}/{method}",
                 response_deserializer=getattr(pb, found.output_type.name).FromString)(
        getattr(pb, found.input_type.name)(**fields).SerializeToString(), timeout=PATIENCE,
        metadata=proof(who) + list(metadata))


def call_etcd(who, path, request=b""):
    wire = request if isinstance(request, bytes) else request.SerializeToString()
    return foreign.unary_unary(path if path[0] == "/" else "/etcdserverpb." + path)(
        wire, timeout=PATIENCE, metadata=proof(who))


def refusal(function, *arguments, **fields):
    try:
        function(*arguments, **fields)
    except grpc.RpcError as error:
        return error.code().name, error.details()
    raise AssertionError(f"not refused: {arguments} {fields}")


def status(*arguments, **fields):
    return refusal(call, *arguments, **fields)[0]


def change(action, **fields):
    return call(admin, "Change", action=action, **fields)


def prefix(key, access="READWRITE"):
    return pb.Right(access=access, key=key, prefix=True)


def make_user(name, *rights):
    change("USER_ADD", user=name, password="secret")
    change("ROLE_ADD", role=name)
    change("USER_GRANT", user=name, role=name)
    for right in rights:
        change("ROLE_GRANT", role=name, right=right)
    return change("TOKEN_CREATE", user=name)


def credentials():
    token = make_user("ann", prefix(b"a/")).token
    login = call(None, "Login", user="ann", password="secret")
    for who in (token, "ann:secret", login.token, call("ann:secret", "Login").token):
        call(who, "Put", key=b"a/k", value=b"v")
        assert status(who, "Put", key=b"b") == status(who, "GetNodeInfo") == "PERMISSION_DENIED"
    assert call(None, "Read", connect(grpc_address, "node")).member
    call(token, "Change", action="TOKEN_REVOKE", token_id=login.token_id)
    for who in (None, "ann:wrong", "nonsense", token[:-2] + "__", login.token):
        assert status(who, "Get", key=b"a/k") == "UNAUTHENTICATED", who
    assert status(token, "Get", connect(grpc_address, "node"), proof(token), key=b"a/k") == "UNAUTHENTICATED"
    assert status(None, "Login", user="ann", password="wrong") == "UNAUTHENTICATED"
    assert call(None, "GetIndex").index >= login.version

    assert refusal(next, call(token, "Watch", prefix=b"a"))[0] == "PERMISSION_DENIED"
    change("USER_PASSWORD", user="ann", password="new")  # so that the watch waits for its password
    watch = call("ann:new", "Watch", prefix=b"a/", from_version=0)
    assert next(m for m in watch if m.events).events[0].key == b"a/k"
    change("ROLE_REVOKE", role="ann", right=prefix(b"a/", "READ"))
    assert refusal(list, watch)[0] == "PERMISSION_DENIED"


def common_name():
    channel = connect(grpc_address, "gil")
    assert not call(None, "Get", channel, key=b"g").found
    assert status(None, "Put", channel, key=b"g") == "PERMISSION_DENIED"


def management():
    rights = [prefix(b""), prefix(b"\xff", "READ"), prefix(b"p", "WRITE"), pb.Right(access="READ", key=b"k"),
              pb.Right(access="READ", key=b"s", end=b"\0"), pb.Right(access="WRITE", key=b"s", end=b"u")]
    made = make_user("bob", *rights)
    me = call(made.token, "Read")
    assert me.enabled and list(me.users) == [pb.User(name="bob", has_password=True, roles=["bob"])]
    assert sorted(map(str, me.roles[0].rights)) == sorted(map(str, rights)), me
    assert call(made.token, "Read", subject="ROLES", name="bob").roles == me.roles
    brief = change("TOKEN_CREATE", user="bob", ttl_ms=60000)
    lasting, ending = call(made.token, "Read", subject="TOKENS", name="bob").tokens
    assert (lasting.id, lasting.expires, ending.id) == (made.token_id, 0, brief.token_id)
    assert ending.expires == ending.created + 60000 and ending in call(admin, "Read", subject="TOKENS").tokens
    assert {"admin", "monitor"} == {r.name for r in call(admin, "Read", subject="ROLES").roles if r.built_in}
    for subject in ("USERS", "ROLES", "TOKENS"):
        assert status(made.token, "Read", subject=subject) == "PERMISSION_DENIED"
        assert status(made.token, "Read", subject=subject, name="admin") == "PERMISSION_DENIED"
        assert status(admin, "Read", subject=subject, name="none") == "NOT_FOUND"
    assert status(made.token, "Change", action="USER_GRANT", user="bob", role="admin") == "PERMISSION_DENIED"
    assert status(admin, "Change", action="USER_ADD", user="bob") == "ABORTED"
    for fields in ({}, {"action": 14}, {"action": "ROLE_ADD", "role": "r", "password": "p"},
                   {"action": "USER_ADD", "user": "u", "password": ""}, {"action": "DISABLE", "user": "bob"},
                   {"action": "ROLE_GRANT", "role": "bob"}, {"action": "TOKEN_REVOKE", "ttl_ms": 1},
                   {"action": "ROLE_GRANT", "role": "bob", "right": {"access": 1, "end": b"z", "prefix": True}}):
        assert status(admin, "Change", **fields) == "INVALID_ARGUMENT", fields
    change("USER_PASSWORD", user="bob")
    change("USER_REVOKE", user="bob", role="bob")
    assert pb.User(name="bob") in call(admin, "Read", subject="USERS").users
    change("ROLE_REMOVE", role="bob")
    change("USER_REMOVE", user="bob")
    assert status(made.token, "Read") == "UNAUTHENTICATED"


class Stream:
    def __init__(self, who):
        self.requests = queue.Queue()
        self.rpc = foreign.stream_stream("/etcdserverpb.Watch/Watch")(
            iter(self.requests.get, None), metadata=proof(who), timeout=PATIENCE)

    def ask(self, *keys):
        for key in keys:
            self.requests.put(etcd.WatchRequest(create_request={"key": key}).SerializeToString())

    def read(self):
        r = etcd.WatchResponse.FromString(next(self.rpc))
        return r.watch_id, r.created, r.canceled, r.cancel_reason, [e.kv.key for e in r.events]


def watches():
    made = make_user("cy", prefix(b"c"), prefix(b"d"))
    stream = Stream("cy:secret")  # each request waits, for the password or for the leader
    stream.ask(b"c", b"x", b"d")
    stream.requests.put(PROGRESS_REQUEST)
    assert [stream.read() for _ in range(4)] == [
        (0, True, False, "", []), (-1, True, True, CANCEL_REASON, []), (1, True, False, "", []),
        (-1, False, False, "", [])]
    change("ROLE_REVOKE", role="cy", right=prefix(b"c"))
    for key in (b"c", b"d"):
        call(admin, "Put", key=key)
    assert [stream.read(), stream.read()] == [(0, False, True, CANCEL_REASON, []), (1, False, False, "", [b"d"])]
    stream.requests.put(PROGRESS_REQUEST)
    assert stream.read() == (1, False, False, "", [])  # the ID -1 could now make clientv3 panic

    stream = Stream(made.token)
    stream.ask(b"d", b"dd")
    assert stream.read()[1] and stream.read()[1]
    change("TOKEN_REVOKE", token_id=made.token_id)
    assert refusal(stream.read)[0] == "UNAVAILABLE"  # so that the client logs in again, and resumes

    for attempt in range(3):  # the client leaves while its password is being checked
        stream = Stream(f"cy:wrong{attempt}")
        stream.ask(b"d")
        call_etcd(None, "Cluster/MemberList")
        stream.rpc.cancel()
    call_etcd("cy:secret", "KV/Range", etcd.RangeRequest(key=b"d"))


def field(number, value):
    return bytes([number << 3 | 2, len(value)]) + value


def services():
    token = make_user("dee", prefix(b"e/")).token
    call_etcd(admin, "Lease/LeaseGrant", etcd.LeaseGrantRequest(ID=7, TTL=600))
    call_etcd(admin, "KV/Put", etcd.PutRequest(key=b"x/7", lease=7))
    leader = field(1, field(1, b"x") + field(2, b"x/7"))
    for path, request in (
            ("Maintenance/Status", b""), ("Maintenance/Alarm", b""),
            ("Maintenance/MoveLeader", etcd.MoveLeaderRequest(targetID=1)),
            ("KV/Compact", etcd.CompactionRequest(revision=1)), ("KV/Put", etcd.PutRequest(key=b"e/k", lease=7)),
            ("Lease/LeaseRevoke", etcd.LeaseRevokeRequest(ID=7)),
            ("Lease/LeaseKeepAlive", etcd.LeaseKeepAliveRequest(ID=7)),
            ("Lease/LeaseTimeToLive", etcd.LeaseTimeToLiveRequest(ID=7, keys=True)),
            ("/v3lockpb.Lock/Lock", field(1, b"x")), ("/v3lockpb.Lock/Unlock", field(1, b"x/7")),
            *(("/v3electionpb.Election/" + name, field(1, b"x")) for name in ("Campaign", "Leader", "Observe")),
            *(("/v3electionpb.Election/" + name, leader) for name in ("Proclaim", "Resign"))):
        assert refusal(call_etcd, token, path, request) == DENIED, path
        assert refusal(call_etcd, None, path, request) == ANONYMOUS, path
    for path, request in (("Lease/LeaseLeases", b""), ("Auth/AuthStatus", b""), ("Cluster/MemberList", b"\x08\x01"),
                          ("Lease/LeaseGrant", etcd.LeaseGrantRequest(TTL=5))):
        assert refusal(call_etcd, None, path, request) == ANONYMOUS, path
        assert b"\x12\x02\x08\x07" not in call_etcd(token, path, request), path  # lease 7 is not listed
    assert etcd.MemberListResponse.FromString(call_etcd(None, "Cluster/MemberList")).members
    call_etcd(None, "/grpc.health.v1.Health/Check")

    assert b"e/l/" in call_etcd(token, "/v3lockpb.Lock/Lock", field(1, b"e/l"))
    observer = foreign.unary_stream("/v3electionpb.Election/Observe")(
        field(1, b"e/l"), metadata=proof(token), timeout=PATIENCE)
    assert b"e/l/" in next(observer)
    entries = Stream(admin)
    entries.requests.put(etcd.WatchRequest(create_request={"key": b"e/l/", "range_end": b"e/l0"}).SerializeToString())
    entries.read()
    waiter = foreign.unary_unary("/v3lockpb.Lock/Lock").future(
        field(1, b"e/l"), metadata=proof(token), timeout=PATIENCE)
    entries.read()
    change("USER_REVOKE", user="dee", role="dee")
    assert refusal(next, observer) == refusal(waiter.result) == DENIED


def reflection():
    ask = own.stream_stream("/grpc.reflection.v1.ServerReflection/ServerReflectionInfo")
    for who in None, "nobody:wrong":
        assert b"raftkv.v1.AuthService" in next(ask(iter([b"\x3a\x00"]), timeout=PATIENCE, metadata=proof(who)))


globals()[scene]()
