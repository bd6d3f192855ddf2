"""An HTTP client that checks every exchange with a node against the OpenAPI document, strictly.

The published schemas allow fields and values that later releases may add. Here they are closed first, so that
whatever the node sends must be in the document.
"""
import collections
import http.client
import json
import os
import re
import ssl
import time
import urllib.parse

import jsonschema

# These belong to HTTP itself, or instruct caches, proxies and browsers. The document does not list them.
PLAIN_HEADERS = {"content-type", "content-length", "date", "transfer-encoding", "connection", "cache-control", "vary",
                 "x-content-type-options", "x-accel-buffering", "content-security-policy"}
WAIT_SECONDS = int(os.environ.get("E2E_WAIT_SECONDS", "30"))

Reply = collections.namedtuple("Reply", "status headers data")  # the names of the headers are in lower case


class Mismatch(AssertionError):
    pass


def require(condition, message):
    if not condition:
        raise Mismatch(message)


def inline(value, root):
    """Replaces every reference with its target. The fields beside a reference take precedence."""
    if isinstance(value, list):
        return [inline(element, root) for element in value]
    if not isinstance(value, dict):
        return value
    target = {}
    if "$ref" in value:
        _, _, kind, name = value["$ref"].split("/")
        target = inline(root["components"][kind][name], root)
    return {**target, **{name: inline(field, root) for name, field in value.items() if name != "$ref"}}


def closed(schema):
    result = dict(schema)
    if "properties" in schema:
        result["properties"] = {name: closed(field) for name, field in schema["properties"].items()}
        result.setdefault("additionalProperties", False)
    if "items" in schema:
        result["items"] = closed(schema["items"])
    if "anyOf" in schema:
        result["anyOf"] = [closed(choice) for choice in schema["anyOf"]]
    if "x-extensible-enum" in schema:
        result["enum"] = schema["x-extensible-enum"]
    return result


def validate(value, schema, what):
    error = jsonschema.exceptions.best_match(jsonschema.Draft202012Validator(closed(schema)).iter_errors(value))
    if error:
        raise Mismatch(f"{what}, at {list(error.absolute_path)}: {error.message}")


def validate_text(text, schema, what):
    """Validates the value of a header or parameter."""
    validate(json.loads(text) if schema["type"] in ("integer", "boolean") else text, schema, what)


def media_type(reply):
    return reply.headers.get("content-type", "").split(";")[0]


def is_error(reply):
    return reply.status >= 400 and media_type(reply) == "application/json" and "error" in json.loads(reply.data)


class Operation:
    def __init__(self, method, path, item):
        self.method, self.path, self.fields = method.upper(), path, item[method]
        self.id, self.responses = self.fields["operationId"], self.fields["responses"]
        self.parameters = item["parameters"] + self.fields.get("parameters", [])
        self.bodies = self.fields.get("requestBody", {}).get("content", {})
        self.pattern = re.compile(re.sub(r"{\w+}", "([^/]+)", path.replace("{key}", "(.*)")))

    def parameters_in(self, place):
        return {p["name"].lower(): p for p in self.parameters if p["in"] == place}

    def errors(self):
        """Yields each status with its codes. A description has them in backquotes, and that of the default response
        has the statuses after them in parentheses."""
        for status, response in self.responses.items():
            for code, statuses in re.findall(r"`(\w+)`(?: \(([\d, ]+)\))?", response["description"]):
                if status == "default":
                    yield from ((int(each), code) for each in statuses.split(",") if each.strip() not in self.responses)
                elif int(status) >= 400:
                    yield int(status), code

    def check_request(self, target, headers, body):
        path, _, query = target.partition("?")
        given = {"path": dict(zip(re.findall(r"{(\w+)}", self.path), self.pattern.fullmatch(path).groups())),
                 "query": dict(urllib.parse.parse_qsl(query, keep_blank_values=True)),
                 "header": {name.lower(): value for name, value in headers.items() if name != "Accept"}}
        for place, values in given.items():
            known = self.parameters_in(place)
            for name, value in values.items():
                require(name in known, f"the {place} parameter {name} is not documented")
                validate_text(value, known[name]["schema"], name)
            for name, parameter in known.items():
                require(name in values or not parameter.get("required"), f"{name} is not required")
        if body is not None:
            kind = "application/json" if isinstance(body, dict) else "application/octet-stream"
            require(kind in self.bodies, f"a request body of the type {kind} is not documented")
            if isinstance(body, dict):
                validate(body, self.bodies[kind]["schema"], "the request body")

    def check_headers(self, reply, response):
        known = {name.lower(): header for name, header in response["headers"].items()}
        for name in reply.headers.keys() - PLAIN_HEADERS:
            require(name in known, f"the header {name} is not documented")
            validate_text(reply.headers[name], known[name]["schema"], name)
        for name, header in known.items():
            require(name in reply.headers or not header.get("required"), f"the header {name} is missing")

    def check_reply(self, reply, head=False):
        """Returns the decoded body."""
        require(str(reply.status) in self.responses or reply.status in dict(self.errors()),
                f"the status {reply.status} is not documented")
        response = self.responses.get(str(reply.status), self.responses["default"])
        self.check_headers(reply, response)
        if head or "content" not in response:
            require(not reply.data, "a body is not documented")
            return None
        kind = media_type(reply)
        require(kind in response["content"], f"the type {kind} is not documented")
        content = response["content"][kind]
        if "x-line-schema" in content:
            prefix = b"data: " if kind == "text/event-stream" else b""
            lines = [json.loads(line[len(prefix):]) for line in reply.data.splitlines() if line.startswith(prefix)]
            validate(lines, {"items": content["x-line-schema"], "minItems": 1}, "the stream")
            return lines
        if kind != "application/json":
            return reply.data
        body = json.loads(reply.data)
        validate(body, content["schema"], "the body")
        if is_error(reply):
            code = body["error"]["code"]
            require((reply.status, code) in self.errors(), f"{code} is not documented for the status {reply.status}")
        return body


class Document:
    def __init__(self, path):
        with open(path, encoding="utf-8") as file:
            self.text = file.read()
        self.source = json.loads(self.text, object_pairs_hook=self.without_duplicates)
        self.operations = [Operation(method, route, item)
                           for route, item in inline(self.source["paths"], self.source).items()
                           for method in item if method != "parameters"]

    @staticmethod
    def without_duplicates(pairs):
        require(len(dict(pairs)) == len(pairs), f"a name is repeated among {[name for name, _ in pairs]}")
        return dict(pairs)

    def find(self, method, target):
        method, path = "GET" if method == "HEAD" else method, target.partition("?")[0]
        found = [o for o in self.operations if o.method == method and o.pattern.fullmatch(path)]
        require(len(found) == 1, f"{len(found)} operations match {method} {path}")
        return found[0]


def wait_for(condition):
    deadline = time.monotonic() + WAIT_SECONDS
    while not (result := condition()):
        require(time.monotonic() < deadline, f"the wait in line {condition.__code__.co_firstlineno} has not ended")
        time.sleep(0.02)
    return result


class Client:
    """Talks to the nodes in `urls`, which maps names to URLs."""

    def __init__(self, document, urls, ca=None):
        self.document, self.urls = document, urls
        self.node = next(iter(urls))  # where requests go by default
        self.token = None
        self.seen = set()  # of (operation id, status, media type)
        self.last = None
        self.connections = {}
        tls = ssl.create_default_context(cafile=ca) if ca else None
        for name, url in urls.items():
            address = urllib.parse.urlsplit(url).netloc
            self.connections[name] = (http.client.HTTPSConnection(address, timeout=WAIT_SECONDS, context=tls) if tls
                                      else http.client.HTTPConnection(address, timeout=WAIT_SECONDS))

    def send(self, request, body=None, headers=None, node=None):
        """Sends a request such as "GET /kv", and checks nothing. A dictionary is sent as JSON."""
        headers = dict(headers or {})
        if isinstance(body, dict):
            body, headers["Content-Type"] = json.dumps(body), "application/json"
        if self.token:
            headers["Authorization"] = f"Bearer {self.token}"
        connection = self.connections[node or self.node]
        connection.request(*request.split(), body, headers)
        response = connection.getresponse()
        return Reply(response.status, {name.lower(): value for name, value in response.getheaders()}, response.read())

    def __call__(self, request, body=None, expect=200, headers=None, node=None):
        """Sends a request, checks the exchange, and returns the decoded body. `expect` is a status or an error code.
        An unexpected error is retried if the node says that this is safe, because an election can begin at any time."""
        method, target = request.split()
        operation = self.document.find(method, target)
        deadline = time.monotonic() + WAIT_SECONDS
        while True:
            self.last = reply = self.send(request, body, headers, node)
            try:
                decoded = operation.check_reply(reply, method == "HEAD")
                error = decoded["error"] if decoded and is_error(reply) else {}
                if reply.status < 400:
                    operation.check_request(target, headers or {}, body)
                if method != "HEAD":
                    self.seen.add((operation.id, reply.status, media_type(reply) if reply.data else ""))
                if expect in (reply.status, error.get("code")):
                    return decoded
                require(error.get("retryable") and error.get("outcome") != "unknown" and time.monotonic() < deadline,
                        f"expected {expect}")
            except Mismatch as mismatch:
                raise Mismatch(f"{request[:200]}: {mismatch}\n{str(reply)[:2000]}") from None
            time.sleep(0.02)

    def example(self, operation, query=""):
        """Returns a well-formed request and its body. Every member that it names is this client's node."""
        given = operation.parameters_in("path")
        target = re.sub(r"{(\w+)}", lambda m: given.get(m[1], {}).get("example", "1"),
                        operation.path.replace("{member}", self.node))
        required = [f"{name}=1" for name, p in operation.parameters_in("query").items() if p.get("required")]
        query = "&".join(filter(None, [query] + required))
        body = operation.bodies.get("application/json", {}).get("example")
        if body and "url" in body:
            body = {**body, "url": self.urls[self.node]}
        return f"{operation.method} {target}{'?' if query else ''}{query}", body
