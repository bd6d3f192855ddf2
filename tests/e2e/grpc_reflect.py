"""Server reflection: grpc_reflect.py CHECK ADDRESS [ARGUMENT] (see grpc_reflection.bats).

The clients know no message of raftkv.proto beforehand. protoc.pb beside reflection_pb2 holds protoc's descriptors.
"""
import os
import pathlib
import queue
import signal
import struct
import sys
import time

import grpc
from google.protobuf import descriptor_pb2, descriptor_pool, message_factory

import reflection_pb2 as pb
from grpc_calls import DATA, HEADERS, PING, SETTINGS, WINDOW, Frames, fails

Code = grpc.StatusCode
PATIENCE = 60
channel = grpc.insecure_channel(sys.argv[2], [("grpc.enable_http_proxy", 0)])


class Reflection:
    """One call, whose client waits for each response and keeps its side open, as tools do."""

    def __init__(self, version="v1"):
        self.requests = queue.Queue()
        stub = channel.stream_stream(f"/grpc.reflection.{version}.ServerReflection/ServerReflectionInfo",
                                     response_deserializer=pb.ServerReflectionResponse.FromString)
        self.responses = stub(iter(self.requests.get, None), timeout=PATIENCE)

    def send(self, message):
        self.requests.put(message)
        return next(self.responses)

    def ask(self, **fields):
        request = pb.ServerReflectionRequest(host="here", **fields)
        response = self.send(request.SerializeToString())
        assert response.valid_host == "here" and response.original_request == request
        return response

    def file(self, **fields):
        encoded, = self.ask(**fields).file_descriptor_response.file_descriptor_proto
        return encoded

    def services(self):
        return [service.name for service in self.ask(list_services="").list_services_response.service]


def symbols_of(scope, node):
    """An enum's values belong to the scope that encloses it."""
    for field, children in node.ListFields():
        for child in children if field.message_type else ():
            if not (field.name == "oneof_decl" and child.name.startswith("_")):
                yield scope + "." + child.name
                yield from symbols_of(scope if field.name == "enum_type" else scope + "." + child.name, child)


def descriptors():
    files = descriptor_pb2.FileDescriptorSet.FromString(pathlib.Path(pb.__file__).with_name("protoc.pb").read_bytes())
    assert len(files.file) == 4
    for version in "v1", "v1alpha":
        server = Reflection(version)
        assert sorted(server.services()) == sorted(f.package + "." + s.name for f in files.file for s in f.service)
        for file in files.file:
            encoded = server.file(file_by_filename=file.name)
            assert encoded == file.SerializeToString(), descriptor_pb2.FileDescriptorProto.FromString(encoded)
            symbols = list(symbols_of(file.package, file))
            for symbol in symbols if version == "v1" else symbols[:1]:
                assert server.file(file_containing_symbol=symbol) == encoded, symbol
        server.requests.put(None)
        assert list(server.responses) == [] and server.responses.code() == Code.OK


def calls():
    server, pool, methods = Reflection(), descriptor_pool.DescriptorPool(), {}
    for name in server.services():
        pool.AddSerializedFile(server.file(file_containing_symbol=name))
        methods.update({f"/{name}/{method.name}": method for method in pool.FindServiceByName(name).methods})
    factory = message_factory.MessageFactory(pool)

    def call(path, **fields):
        request, response = (factory.GetPrototype(t) for t in (methods[path].input_type, methods[path].output_type))
        return response.FromString(channel.unary_unary(path)(request(**fields).SerializeToString(), timeout=PATIENCE))

    version = call("/raftkv.v1.RaftKVService/Put", key=b"k", value=b"v", if_version=0).version
    got = call("/raftkv.v1.RaftKVService/Get", key=b"k", consistency="LINEARIZABLE")
    assert (got.value, got.version) == (b"v", version)
    assert call("/grpc.health.v1.Health/Check").status == 1
    for path in methods:  # each method that is described is also served
        responses = channel.unary_stream(path)(b"\xff", timeout=PATIENCE)
        try:
            list(responses)
        except grpc.RpcError as error:
            assert error.code() == Code.INVALID_ARGUMENT, (path, error)


def errors():
    server = Reflection()
    extension = pb.ExtensionRequest(containing_type="raftkv.v1.Item", extension_number=100)
    unknown = [{"file_by_filename": name} for name in ("", "raftkv", "raftkv.proto\0")]
    unknown += [{"file_containing_symbol": name} for name in ("", "raftkv.v1", "Item", "raftkv.v1.Item.nothing")]
    unknown += [{"all_extension_numbers_of_type": name} for name in ("raftkv.v1.Nothing", "raftkv.v1.Op")]
    for fields in unknown + [{"file_containing_extension": extension}]:
        error = server.ask(**fields).error_response
        assert error.error_code == Code.NOT_FOUND.value[0] and error.error_message, fields
    assert server.ask().error_response.error_code == Code.INVALID_ARGUMENT.value[0]
    numbers = server.ask(all_extension_numbers_of_type="raftkv.v1.Item").all_extension_numbers_response
    assert numbers == pb.ExtensionNumberResponse(base_type_name="raftkv.v1.Item")
    fails(Code.INVALID_ARGUMENT, server.send, b"\x1a\x05x")
    fails(Code.RESOURCE_EXHAUSTED, Reflection().ask, file_by_filename="x" * 4096)


def unread(pid):
    """The responses to these requests would take over 300 MB, and the client reads only the first few."""
    def resident_kib():
        return int(pathlib.Path(f"/proc/{pid}/status").read_text().split("VmRSS:")[1].split()[0])

    line, before = Frames(sys.argv[2]), resident_kib()
    request = pb.ServerReflectionRequest(file_by_filename="raftkv.proto").SerializeToString()
    line.accept_settings()
    stream = line.begin("ServerReflectionInfo", "/grpc.reflection.v1.ServerReflection/")
    for _ in range(50):
        line.send(DATA, stream, (struct.pack(">BI", 0, len(request)) + request) * 800)
    line.until(HEADERS)
    line.settle()
    assert resident_kib() - before < 50000 and Reflection().services()


def piled_up(count):
    """Returns a connection with `count` requests that wait, because its client allows no response."""
    line, request = Frames(sys.argv[2]), pb.ServerReflectionRequest(file_by_filename="x").SerializeToString()
    line.send(SETTINGS, 0, struct.pack(">HI", 4, 0))  # the initial window
    stream = line.begin("ServerReflectionInfo", "/grpc.reflection.v1.ServerReflection/")
    line.send(DATA, stream, (struct.pack(">BI", 0, len(request)) + request) * count)
    line.settle()
    return line


def backlog():
    """When the clients begin to read, the node also reads new input before it has answered everything."""
    count = 2000
    lines = [piled_up(count) for _ in range(50)]
    for line in lines:
        for stream in 0, line.stream:
            line.send(WINDOW, stream, struct.pack(">I", 1 << 30))
        line.file.flush()
    line.until(DATA)
    line.send(PING, 0, bytes(8))
    line.file.flush()
    responses = 1
    while (head := line.file.read(9))[3] != PING:
        line.file.read(int.from_bytes(head[:3], "big"))
        responses += head[3] == DATA
    assert responses < count, responses


def stalled():
    """The call ends with its first response unread, instead of keeping its requests in memory."""
    line, responses = piled_up(3), 0
    time.sleep(33)  # the client cannot see the timeout until it reads
    line.send(WINDOW, line.stream, struct.pack(">I", 1 << 20))
    line.send(DATA, line.stream, b"", flags=1)
    line.file.flush()
    while (head := line.file.read(9))[3] != HEADERS or not head[4] & 1:
        line.file.read(int.from_bytes(head[:3], "big"))
        responses += head[3] == DATA
    assert responses == 1, responses


def stop(pid):
    server = Reflection()
    assert server.services()
    os.kill(int(pid), signal.SIGTERM)
    fails(Code.UNAVAILABLE, next, server.responses)
    assert server.responses.details() == "this node is shutting down"


globals()[sys.argv[1]](*sys.argv[3:])
