"""A strict S3 on loopback, with the bucket "b" in memory:  s3_mock.py PORT [CERTIFICATE KEY CA]

S3_MOCK_BUCKET and S3_MOCK_REGION choose another name and region.

It checks signatures and checksums as AWS does, and its listings are as awkward as the API allows. It also answers
AssumeRoleWithWebIdentity as STS. It uses these files of the current directory:

    account    "KEY_ID SECRET [TOKEN]"
    faults     each request consumes a line: "STATUS CODE [MESSAGE]", or the name of a method fault_NAME
    identity   "ROLE SESSION TOKEN SECONDS": what STS accepts, and the lifetime of the account that it then writes
    encrypted  has lines "NAME: VALUE" of headers that each upload needs
    read-only  forbids uploads if it exists
    write-only forbids downloads if it exists
    unreadable has lines "PATTERN FAULT": each download of an existing object whose key matches gets that fault
    undeletable forbids deletes if it exists
    unlisted   forbids listings if it exists, or leaves them unanswered if it contains "stall"
    after-base becomes the file "unlisted" when the manifest of a base is stored
    lost-base  is consumed by the next manifest, which is stored although the reply is a refusal
    slow       delays each upload of a log object if it exists
    requests   gets a line for each request, and exists once the port is open
"""
import base64
import hashlib
import hmac
import os
import re
import secrets
import ssl
import sys
import threading
import time
from datetime import datetime, timezone
from html import escape
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from pathlib import Path
from urllib.parse import parse_qsl, quote, quote_plus, unquote, urlsplit

BUCKET = os.environ.get("S3_MOCK_BUCKET", "b")
REGION = os.environ.get("S3_MOCK_REGION", "us-east-1")
TOKEN_HEAD = "1a+b/c==&"
faults_lock = threading.Lock()
objects = {"p/foreign \x01<": b"", "p/folder/": b"", "p2/neighbour": b""}


class Handler(BaseHTTPRequestHandler):
    protocol_version = "HTTP/1.1"
    disable_nagle_algorithm = True

    def reply(self, status, body=b"", headers=None):
        self.send_response_only(status)
        for name, value in {"Content-Length": len(body), **(headers or {})}.items():
            self.send_header(name, value)
        self.end_headers()
        self.wfile.write(body)

    def refuse(self, status, code, message="Refused.", headers=None):
        echo = self.headers["x-amz-security-token"]
        body = f"<Error><Code>{code}</Code><Message>{escape(message)}</Message><Token-0>{echo}</Token-0></Error>"
        if self.command == "POST":
            body = f"<ErrorResponse>{body}</ErrorResponse>"
        self.reply(int(status), body.encode(), headers)

    def page(self, keys, token):
        body = "".join(f"<Contents><Key>{quote_plus(k)}</Key><Size>{len(objects[k])}</Size></Contents>" for k in keys)
        body += f"<IsTruncated>{'true' if token else 'false'}</IsTruncated>"
        body += f"<NextContinuationToken>{token.replace('&', '&amp;')}</NextContinuationToken>"
        self.reply(200, f"<ListBucketResult>{body}</ListBucketResult>".encode())

    def is_authentic(self, path, query):
        key_id, secret, *token = Path("account").read_text().split()
        given = dict(re.findall(r"(\w+)=([^, ]+)", self.headers["Authorization"]))
        signed, date = given["SignedHeaders"].split(";"), self.headers["x-amz-date"]
        scope = f"{date[:8]}/{REGION}/s3/aws4_request"
        canonical = "\n".join([
            self.command, quote(path), "&".join(f"{k}={quote(v, safe='')}" for k, v in sorted(query.items())),
            *(f"{name}:{','.join(self.headers.get_all(name))}" for name in sorted(signed)), "", ";".join(signed),
            hashlib.sha256(self.body).hexdigest()])
        text = f"AWS4-HMAC-SHA256\n{date}\n{scope}\n{hashlib.sha256(canonical.encode()).hexdigest()}"
        key = f"AWS4{secret}".encode()
        for part in [*scope.split("/"), text]:
            key = hmac.digest(key, part.encode(), "sha256")
        return ((given["Credential"], given["Signature"]) == (f"{key_id}/{scope}", key.hex())
                and self.headers["x-amz-content-sha256"] == hashlib.sha256(self.body).hexdigest()
                and self.headers.get_all("x-amz-security-token", []) == token
                and all(name in signed for name in map(str.lower, self.headers) if name.startswith("x-amz-")))

    def list_objects(self, query):
        """The keys come in descending order, and every other page is empty."""
        assert (query["list-type"], query["encoding-type"]) == ("2", "url")
        keys = sorted((key for key in objects if key.startswith(query.get("prefix", ""))), reverse=True)
        at = int(query.get("continuation-token", "0").removeprefix(TOKEN_HEAD))
        self.page(keys[at - 1:at + 1] if at % 2 else [], f"{TOKEN_HEAD}{at + 1}" if at < len(keys) else "")

    def assume_role(self):
        role, session, token, seconds = Path("identity").read_text().split()
        assert "Authorization" not in self.headers
        assert self.headers["Content-Type"] == "application/x-www-form-urlencoded"
        given = dict(parse_qsl(self.body.decode()))
        if given != {"Action": "AssumeRoleWithWebIdentity", "Version": "2011-06-15", "RoleArn": role,
                     "RoleSessionName": session, "WebIdentityToken": token}:
            self.refuse(403, "AccessDenied", f"Bad token {given['WebIdentityToken']}")
            return
        account = {"AccessKeyId": secrets.token_hex(8), "SecretAccessKey": secrets.token_hex(),
                   "SessionToken": secrets.token_hex(2500)}
        Path("account").write_text(" ".join(account.values()))
        account["Expiration"] = datetime.fromtimestamp(time.time() + float(seconds), timezone.utc).isoformat()
        body = "".join(f"<{name}>{value}</{name}>" for name, value in account.items())
        for name in "Credentials", "AssumeRoleWithWebIdentityResult", "AssumeRoleWithWebIdentityResponse":
            body = f"<{name}>{body}</{name}>"
        self.reply(200, body.encode())

    def meets_policy(self):
        """Only uploads may have the headers for encryption."""
        needed = Path("encrypted").read_text().splitlines() if self.command == "PUT" else []
        given = [f"{name.lower()}: {value}" for name, value in self.headers.items() if "-encryption" in name.lower()]
        return sorted(given) == sorted(needed)

    def fail(self, fault):
        name, *arguments = fault.split(maxsplit=2)
        if name.isdigit():
            self.refuse(name, *arguments)
        else:
            getattr(self, f"fault_{name}")(*arguments)

    def download(self, key):
        for line in Path("unreadable").read_text().splitlines():
            pattern, _, fault = line.partition(" ")
            if fault and re.search(pattern, key):
                self.fail(fault)
                return
        self.reply(200, objects[key])

    def serve(self):
        url = urlsplit(self.path)
        path, query = unquote(url.path), dict(parse_qsl(url.query))
        bucket, _, key = ("b" + path if self.headers["Host"].startswith("b.") else path[1:]).partition("/")
        if self.command == "POST":
            self.assume_role()
        elif not self.is_authentic(path, query):
            self.refuse(403, "SignatureDoesNotMatch")
        elif Path("encrypted").exists() and not self.meets_policy():
            self.refuse(403, "AccessDenied")
        elif bucket != BUCKET:
            self.refuse(404, "NoSuchBucket")
        elif not key and Path("unlisted").exists() and "stall" in Path("unlisted").read_text():
            Path("stalled").touch()
            self.fault_stall()
        elif not key and Path("unlisted").exists():
            self.refuse(403, "AccessDenied")
        elif not key:
            self.list_objects(query)
        elif self.command == "PUT" and Path("read-only").exists():
            self.refuse(403, "AccessDenied")
        elif self.command == "PUT":
            md5 = hashlib.md5(self.body)
            assert base64.b64decode(self.headers["Content-MD5"]) == md5.digest()
            if "/log-" in key and Path("slow").exists():
                time.sleep(0.4)
            objects[key] = self.body
            if "/base-" in key and Path("after-base").exists():
                Path("after-base").rename("unlisted")
            if "/base-" in key and Path("lost-base").exists():
                Path("lost-base").unlink()
                self.refuse(403, "AccessDenied")
            else:
                self.reply(200, headers={"ETag": f'"{md5.hexdigest()}"'})
        elif self.command == "DELETE" and Path("undeletable").exists():
            self.refuse(403, "AccessDenied")
        elif self.command == "DELETE":
            objects.pop(key, None)
            self.reply(204)
        elif Path("write-only").exists():
            self.refuse(403, "AccessDenied")
        elif key in objects:
            self.download(key)
        else:
            self.refuse(404, "NoSuchKey")

    def do_GET(self):
        self.body = self.rfile.read(int(self.headers.get("Content-Length", 0)))
        with faults_lock:
            fault, _, rest = Path("faults").read_text().partition("\n")
            if fault:
                Path("faults").write_text(rest)
        with open("requests", "a") as log:
            print(self.command, self.headers["Host"], self.path, file=log)
        if isinstance(self.connection, ssl.SSLSocket) and self.connection.getpeercert():
            self.refuse(400, "UnexpectedCertificate")
        elif fault:
            self.fail(fault)
        else:
            self.serve()

    do_PUT = do_POST = do_DELETE = do_CONNECT = do_GET

    def fault_delay(self, seconds):
        time.sleep(float(seconds))
        self.serve()

    def fault_cut(self):
        self.reply(200, b"par", {"Content-Length": 100})
        self.close_connection = True

    def fault_unframed(self):
        self.wfile.write(b"HTTP/1.0 200 OK\r\n\r\npar")
        self.close_connection = True

    def fault_stall(self):
        self.rfile.read()

    def fault_flood(self, status):
        self.reply(int(status), headers={"Content-Length": 1 << 40})
        while True:
            self.wfile.write(b" " * 65536)

    def fault_web(self, status):
        self.reply(int(status), b"<html>Welcome</html>")

    def fault_token(self, token=None):
        self.page([], token or secrets.token_hex())

    def fault_redirect(self):
        self.reply(307, headers={"Location": "/b/elsewhere"})

    def fault_region(self):
        self.refuse(301, "PermanentRedirect", headers={"x-amz-bucket-region": "eu-west-3"})

    def fault_rotten(self):
        """This is MinIO's reply for an object whose checksum is wrong."""
        self.refuse(503, "SlowDownRead", "Resource requested is unreadable, please reduce your request rate",
                    {"Retry-After": 60})

    def fault_skew(self):
        self.refuse(403, "RequestTimeTooSkewed", headers={"Date": self.date_time_string(time.time() + 3610)})

    def fault_echo(self):
        self.refuse(400, "InvalidToken", f"Bad token {self.headers['x-amz-security-token'][2:14]}")

    def fault_rotate(self):
        Path("credentials.new").rename("credentials")
        self.refuse(400, "ExpiredToken")


def main():
    ThreadingHTTPServer.request_queue_size = 128
    server = ThreadingHTTPServer(("127.0.0.1", int(sys.argv[1])), Handler)
    if sys.argv[2:]:
        context = ssl.create_default_context(ssl.Purpose.CLIENT_AUTH, cafile=sys.argv[4])
        context.load_cert_chain(*sys.argv[2:4])
        context.verify_mode = ssl.CERT_OPTIONAL
        server.socket = context.wrap_socket(server.socket, server_side=True)
    Path("faults").touch()
    Path("unreadable").touch()
    Path("requests").touch()
    server.serve_forever()


if __name__ == "__main__":
    main()
