"""Compares the OpenAPI document with what the node knows: openapi_complete.py CHECK DOCUMENT [ARGUMENT...]"""
import json
import pathlib
import re
import sys

from openapi_check import Client, Document, Mismatch, Reply, require, validate

NOT_PUBLIC = {
    # Only members and other shards may use these.
    "GET /raft/hello",
    "POST /raft/message",
    "POST /raft/snapshot",
    "POST /raft/rate-test",
    "POST /raft/repair",
    "POST /raft/mirror",
    "POST /raft/shard",
    "GET /forward/clock",
    "POST /forward/bundle",
    "POST /forward/command",
    "POST /forward/shard",
    # These are the console's own ways to reach operations that the document has.
    "PUT /debug/kv",
    "DELETE /debug/kv",
    "GET /debug/members/{}/kv",
    "PUT /debug/members/{}/debug/kv",
    "DELETE /debug/members/{}/debug/kv",
    "POST /debug/members/{}/batch",
    "POST /debug/members/{}/faults",
    "DELETE /debug/members/{}/faults",
    "GET /debug/shards/{}/shards",
    "GET /debug/shards/{}/watch",
    "GET /debug/shards/{}/debug/cluster",
}
ONLY_IN_OTHER_APIS = {"lease_exists"}  # no HTTP request chooses a lease's id
KNOWN_BUT_REFUSED = {"endBackup": {"offset"}, "endMemberBackup": {"offset"}}  # they share a decoder with GET


def same(node, document, what):
    require(node == document, f"{what}: the document lacks {sorted(node - document)}, "
                              f"and the node lacks {sorted(document - node)}")


def routes(document, log):
    """The debug log of a node has a line for each route in its router."""
    def shape(method, path):
        return method + " " + re.sub(r"{\w+}|\*", "{}", path)

    known = {shape(*route) for route in re.findall(r"route .*method=(\w+) path=(\S+)", pathlib.Path(log).read_text())}
    require(NOT_PUBLIC <= known, f"the node lacks {sorted(NOT_PUBLIC - known)}")
    same(known - NOT_PUBLIC, {shape(o.method, o.path) for o in document.operations}, "routes")


def errors(document, header):
    table = pathlib.Path(header).read_text().partition("The remaining codes are internal")[0]
    known = {(int(status), code) for code, status in re.findall(r'X\(\w+,\W*"(\w+)",\W*(\d+)', table)
             if code not in ONLY_IN_OTHER_APIS}
    listed = document.source["components"]["schemas"]["ErrorDetails"]["properties"]["code"]["x-extensible-enum"]
    same({code for _, code in known}, set(listed), "error codes")
    # The listener refuses malformed HTTP with bad_request, and with statuses of its own.
    described = {(400 if code == "bad_request" else status, code) for o in document.operations
                 for status, code in o.errors()}
    same(known, described, "errors in responses")


def parameters(document, sources, name, url):
    """Offers every name of a parameter in the sources to every operation. Each is given twice, so the node refuses
    the request either way, and its message tells whether it knows the name."""
    client = Client(document, {name: url})
    texts = [text for path in pathlib.Path(sources).glob("*/*.c") if "query_parameter" in (text := path.read_text())]
    names = set(re.findall(r'"(\w+)"', " ".join(re.findall(r"\.name = ([^}]*)", " ".join(texts)))))
    require({"prefix", "digest_at", "add", "gte"} <= names, "the sources declare parameters in another way")
    names.update(*(o.parameters_in("query") for o in document.operations))
    for operation in document.operations:
        known = set()
        for name in names if operation.path != "/" else []:  # the page ignores its query
            reply = client.send(*client.example(operation, f"{name}&{name}"))
            if f"parameter '{name}' is given twice".encode() in reply.data:
                known.add(name)
            else:
                require(f"unknown parameter '{name}'".encode() in reply.data, f"{operation.id}, {name}: {reply}")
        known -= KNOWN_BUT_REFUSED.get(operation.id, set())
        same(known, set(operation.parameters_in("query")), f"parameters of {operation.id}")


def tidiness(document):
    for kind in document.source["components"].keys() - {"securitySchemes"}:
        for name in document.source["components"][kind]:
            require(f'"#/components/{kind}/{name}"' in document.text, f"{kind}/{name} is not used")
    for operation in document.operations:
        require(operation.fields.get("summary") and operation.fields.get("tags"), f"{operation.id} is not described")
        require('"additionalProperties": false' not in json.dumps(operation.responses),
                f"a response of {operation.id} does not allow later fields")
        if body := operation.bodies.get("application/json"):
            validate(body["example"], body["schema"], f"the example of {operation.id}")


def strictness(document):
    """Shows that the checks of openapi_check.py notice each kind of difference."""
    operation = document.find("GET", "/kv/a")
    headers = {"content-type": "application/json", "raftkv-node": "n", "raftkv-term": "1", "raftkv-index": "1"}
    item = {"key": "a", "value": "", "version": 1, "timestamp": 1}
    error = {"code": "not_found", "message": "", "retryable": False}
    for status, changed, body, complaint in [
        (200, {}, item, None),
        (404, {}, {"error": error}, None),
        (200, {}, {**item, "color": 1}, "'color' was unexpected"),
        (200, {}, {**item, "version": "1"}, "is not of type 'integer'"),
        (200, {}, {"key": "a", "version": 1}, "'timestamp' is a required property"),
        (200, {"raftkv-color": "1"}, item, "the header raftkv-color is not documented"),
        (200, {"etag": "1"}, item, "etag"),
        (200, {"content-type": "text/plain"}, item, "the type text/plain is not documented"),
        (201, {}, item, "the status 201 is not documented"),
        (402, {}, {"error": error}, "the status 402 is not documented"),
        (404, {}, {"error": {**error, "color": 1}}, "'color' was unexpected"),
        (404, {}, {"error": {**error, "code": "lost"}}, "'lost' is not one of"),
        (503, {}, {"error": error}, "not_found is not documented for the status 503"),
    ]:
        try:
            operation.check_reply(Reply(status, {**headers, **changed}, json.dumps(body).encode()))
        except Mismatch as mismatch:
            require(complaint and complaint in str(mismatch), f"{status} {body}: {mismatch}")
        else:
            require(not complaint, f"not noticed: {complaint}")


if __name__ == "__main__":
    checks = {check.__name__: check for check in (routes, errors, parameters, tidiness, strictness)}
    checks[sys.argv[1]](Document(sys.argv[2]), *sys.argv[3:])
