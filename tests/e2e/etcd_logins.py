"""Clients with lasting calls for etcd_logins.bats.

    etcd_logins.py SCENE ENDPOINT ARGUMENT...

ENDPOINT is HOST:PORT of an etcd port. The user ann may read and write the key k. NODE_URL is that of the node's
own API, and with TLS, CA_FILE names the authority.
"""
import base64
import http.client
import json
import os
import pathlib
import queue
import signal
import socket
import ssl
import subprocess
import sys
import time

import grpc
from etcd3.etcdrpc import rpc_pb2 as pb
from etcd_watch import PATIENCE, Store, Stream

ENDPOINT = sys.argv[2]
CA_FILE = os.environ.get("CA_FILE")
STORE = Store(ENDPOINT)
if CA_FILE:
    STORE.channel = grpc.secure_channel(ENDPOINT, grpc.ssl_channel_credentials(pathlib.Path(CA_FILE).read_bytes()),
                                        [("grpc.enable_http_proxy", 0)])
RING = 4096
CREATE = json.dumps({"create_request": {"key": base64.b64encode(b"k").decode()}}).encode()


def method(name):
    return STORE.channel.unary_unary("/etcdserverpb." + name)


def call(name, request, token):
    return method(name)(request.SerializeToString(), metadata=[("token", token)], timeout=PATIENCE)


def log_in(name, count=1):
    """Returns the last token."""
    request = pb.AuthenticateRequest(name=name, password="secret").SerializeToString()
    reply = method("Auth/Authenticate")(request, timeout=PATIENCE)
    for done in range(1, count, 64):
        pending = [method("Auth/Authenticate").future(request, timeout=PATIENCE) for _ in range(min(64, count - done))]
        reply = [future.result() for future in pending][-1]
    return pb.AuthenticateResponse.FromString(reply).token


def as_root(name, request):
    call(name, request, log_in("root"))


def works(token):
    try:
        call("KV/Put", pb.PutRequest(key=b"k"), token)
    except grpc.RpcError as error:
        assert "invalid auth token" in error.details(), error
        return False
    return True


def ctl(*arguments, token=None):
    options = ["--endpoints", os.environ["NODE_URL"], *(["--tls-ca", CA_FILE] if CA_FILE else [])]
    return subprocess.run([os.environ["RAFTKV_BIN"] + "/raftkv-ctl", *options, *arguments],
                          env={**os.environ, "RAFTKV_TOKEN": token or log_in("root")}, check=False,
                          capture_output=True, text=True)


def revoke(token):
    """Returns the exit status, and all that the command has printed."""
    done = ctl("token", "revoke", token.split("_")[1])
    return done.returncode, done.stdout + done.stderr


def assert_unlisted(token, text):
    status, output = revoke(token)
    assert status == 1 and f"no token {token.split('_')[1]} is listed" in output and text in output, output


def connect():
    host, port = ENDPOINT.split(":")
    connection = socket.create_connection((host, int(port)), timeout=PATIENCE)
    if not CA_FILE:
        return connection
    return ssl.create_default_context(cafile=CA_FILE).wrap_socket(connection, server_hostname=host)


def gateway_watch(token):
    connection = http.client.HTTPConnection(ENDPOINT)
    connection.sock = connect()
    connection.request("POST", "/v3/watch", CREATE, {"Authorization": token})
    yield from connection.getresponse()


def websocket_watch(token):
    connection = connect()
    connection.sendall(f"GET /v3/watch HTTP/1.1\r\nHost: {ENDPOINT}\r\nUpgrade: websocket\r\nConnection: upgrade\r\n"
                       f"Sec-WebSocket-Key: {'A' * 22}==\r\nSec-WebSocket-Version: 13\r\n"
                       f"Authorization: {token}\r\n\r\n".encode())
    source = connection.makefile("rb")
    assert b" 101 " in source.readline()
    http.client.parse_headers(source)
    connection.sendall(bytes([0x81, 0x80 | len(CREATE), 0, 0, 0, 0]) + CREATE)
    while True:
        size = source.read(2)[1]
        yield source.read(size if size < 126 else int.from_bytes(source.read(2), "big"))


class Renewer:
    """A stream that renews one lease."""

    def __init__(self, token, lease):
        self.lease = lease
        self.renewals = queue.Queue()
        self.renewed = STORE.channel.stream_stream("/etcdserverpb.Lease/LeaseKeepAlive")(
            iter(self.renewals.get, None), metadata=[("token", token)], timeout=PATIENCE)

    def renews(self):
        self.renewals.put(pb.LeaseKeepAliveRequest(ID=self.lease).SerializeToString())
        try:
            return pb.LeaseKeepAliveResponse.FromString(next(self.renewed)).TTL > 0
        except grpc.RpcError as error:
            assert error.code().name in ("UNAUTHENTICATED", "UNAVAILABLE"), error
            return False


class Client(Renewer):
    """A login of ann with a watch over each transport, and a lease that a stream renews."""

    def __init__(self):
        self.token = log_in("ann")
        metadata = [("token", self.token)]
        granted = call("Lease/LeaseGrant", pb.LeaseGrantRequest(TTL=600), self.token)
        super().__init__(self.token, pb.LeaseGrantResponse.FromString(granted).ID)
        self.watch = Stream(STORE, metadata)
        self.watch.create(key=b"k")
        self.json_watches = [gateway_watch(self.token), websocket_watch(self.token)]
        for watch in self.json_watches:
            assert "canceled" not in json.loads(next(watch))["result"]
        assert self.renews()

    def assert_watches_ended(self):
        replies, code, _ = self.watch.ending()
        assert code == "UNAVAILABLE" and not any(reply.events for reply in replies), (code, replies)
        for watch in self.json_watches:
            assert "error" in json.loads(next(watch))

    def assert_ended(self):
        write()
        self.assert_watches_ended()
        assert not self.renews() and not works(self.token)


def write():
    as_root("KV/Put", pb.PutRequest(key=b"k"))


def assert_served(*clients):
    write()
    for client in clients:
        assert client.watch.read().events and client.renews()
        for watch in client.json_watches:
            assert json.loads(next(watch))["result"]["events"]


def change_password():
    as_root("Auth/UserChangePassword", pb.AuthUserChangePasswordRequest(name="ann", password="secret"))


def add_role():
    as_root("Auth/RoleAdd", pb.AuthRoleAddRequest(name="other"))


def is_readable(token):
    try:
        return bool(call("KV/Range", pb.RangeRequest(key=b"k"), token))
    except grpc.RpcError as error:
        assert "invalid auth token" in error.details(), error
        return False


def aged(seconds):
    """The logins are JWTs. The streams are then left alone for that long."""
    revoked, other = Client(), Client()
    while is_readable(other.token):
        time.sleep(0.1)
    time.sleep(float(seconds))
    add_role()
    assert_served(revoked, other)
    other.watch.ask(key=b"k")
    assert "invalid auth token" in other.watch.read().cancel_reason
    assert not Renewer(other.token, other.lease).renews()
    assert revoke(revoked.token)[0] == 0
    assert_served(other)
    revoked.assert_watches_ended()
    assert not revoked.renews()
    change_password()
    other.assert_ended()


def days():
    client, idle = Client(), log_in("ann")
    for hours in 20, 40, 60:
        ctl("fault", "clear").check_returncode()
        ctl("fault", "add", "clock-offset", f"offset_ms={hours * 3600000}").check_returncode()
        assert client.renews()
    assert is_readable(client.token) and not is_readable(idle)
    assert_served(client)
    late = Renewer(idle, client.lease)  # As after a restart, the node has seen no use of this login.
    assert late.renews() and late.renews() and not is_readable(idle) and not works(idle)
    assert revoke(idle)[0] == 0
    assert not late.renews() and not Renewer(idle, client.lease).renews()


def evicted(ending):
    revoked, other, used, unused = Client(), Client(), log_in("ann"), log_in("ann")
    assert is_readable(used)
    log_in("ann", RING + 1)
    assert_served(revoked, other)
    assert not is_readable(unused) and is_readable(used)
    if ending == "format-6":
        assert_unlisted(revoked.token, "set the password")
        add_role()
        other.assert_ended()
        return
    add_role()
    no_login = f"rkv_{int(revoked.token.split('_')[1]) + 1}"  # The entry with this number has granted a lease.
    for token in revoked.token, revoked.token, no_login:
        assert_unlisted(token, "it has now ended")
    assert_served(other)
    revoked.assert_ended()
    assert other.watch.read().events
    for watch in other.json_watches:
        assert json.loads(next(watch))["result"]["events"]
    if ending == "right":
        as_root("Auth/UserRevokeRole", pb.AuthUserRevokeRoleRequest(name="ann", role="app"))
        assert "permission denied" in other.watch.read().cancel_reason
        return
    if ending == "password":
        change_password()
    else:
        as_root("Auth/UserDelete", pb.AuthUserDeleteRequest(name="ann"))
    other.assert_ended()
    assert not works(used)


def lagging(pid, ending):
    """The member with this process id is paused while another one, at NODE_URL, ends an evicted login."""
    root, spared, tokens = log_in("root"), log_in("ann"), {path: log_in("ann") for path in ("put", "range")}
    assert all(map(works, [spared, *tokens.values()]))
    log_in("ann", RING + 1)
    assert all(map(works, tokens.values()))
    connections = {path: http.client.HTTPConnection(ENDPOINT) for path in tokens}
    for connection in connections.values():
        connection.sock = connect()
    os.kill(int(pid), signal.SIGSTOP)
    try:
        for path, token in tokens.items():
            if ending == "revoke":
                ctl("token", "revoke", token.split("_")[1], token=root)
            else:
                ctl("role", "add", path, token=root).check_returncode()
            connections[path].request("POST", "/v3/kv/" + path, '{"key": "aw=="}', {"Authorization": token})
    finally:
        os.kill(int(pid), signal.SIGCONT)
    for connection in connections.values():
        answer = connection.getresponse().read()
        assert b"invalid auth token" in answer, answer
    assert works(spared) == (ending == "revoke")


globals()[sys.argv[1]](*sys.argv[3:])
sys.stdout.flush()
os._exit(0)  # The threads that feed open streams would never end.
