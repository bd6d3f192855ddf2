"""Compares our HTTP parser with python3-h11: http_differential.py ECHO_PROGRAM SEED ROUNDS.

Both get the same bytes. Each request that we execute must be one that h11 reads in the same way and at the same place;
otherwise a proxy could be made to smuggle it. We may refuse what h11 accepts, except in the ordinary cases below.
"""

import email.utils
import random
import re
import socket
import subprocess
import sys
import time

import h11

METHODS = [b"GET", b"HEAD", b"PUT", b"POST", b"DELETE"]
PUT = b"PUT /a HTTP/1.1\r\nHost: a\r\n"
CHUNKED = PUT + b"Transfer-Encoding: chunked\r\n\r\n"
NEXT = b"GET /next HTTP/1.1\r\nHost: a\r\n\r\n"

ORDINARY = [
    b"GET /a?b=%2F&c HTTP/1.1\r\nHost: a\r\nX-Test:  one two\t \r\n\r\n",
    b"DELETE /a HTTP/1.1\nHost: a\nx-test: \xc3\xa4\n\n",
    b"GET   /a HTTP/1.1\r\nHost: a\r\n\r\n",
    CHUNKED + b"00000000000000001\r\nx\r\n0\r\n\r\n",
    PUT + b"Content-Length: 5\r\n\r\nva\r\nl",
    PUT + b"content-length: 007\r\n\r\n0\r\n\r\nab",
    CHUNKED + b"3\r\nabc\r\n0a;name=\"v\"\r\n0123456789\r\n0\r\n\r\n",
    PUT + b"Transfer-Encoding: CHUNKED\r\n\r\n1\r\nx\r\n0;last\r\nTrailer: 1\r\nX-Test: not a header\r\n\r\n",
]

# Programs have disagreed about where each of these ends. Neither it nor what follows may be executed.
AMBIGUOUS = [PUT + headers + b"\r\n\r\n0\r\n\r\n" for headers in [
    b"Content-Length: 5\r\nTransfer-Encoding: chunked", b"Transfer-Encoding: chunked\r\nContent-Length: 5",
    b"Content-Length: 5\r\nContent-Length: 0", b"Content-Length: 5, 5", b"Content-Length: +5", b"Content-Length: 0x5",
    b"Content-Length: 5 0", b"Content-Length:", b"Content-Length: 18446744073709551621", b"Content-Length : 5",
    b"Content-Length:\r\n 5", b" Content-Length: 5", b"X: a\rContent-Length: 5", b"X: a\0\r\nContent-Length: 5",
    b"Transfer-Encoding : chunked", b"Transfer-Encoding: xchunked", b"Transfer-Encoding: chunked, identity",
    b"Transfer-Encoding: identity, chunked", b"Transfer-Encoding:\x0bchunked", b"Transfer-Encoding: \"chunked\"",
    b"Transfer-Encoding: chunked\r\nTransfer-Encoding: chunked", b"Transfer-Encoding\r\n : chunked",
]] + [CHUNKED + body for body in [
    b"1\nx\r\n0\r\n\r\n", b"1\r\nx\n0\r\n\r\n", b"1\r\nxyz0\r\n\r\n", b"1;a\nx\r\n0\r\n\r\n",
    b"1;a\rb\r\nx\r\n0\r\n\r\n",
    b"0x1\r\nx\r\n0\r\n\r\n", b"+1\r\nx\r\n0\r\n\r\n", b" 1\r\nx\r\n0\r\n\r\n", b"1_0\r\n", b"\r\n0\r\n\r\n",
    b"10000000000000001\r\nx\r\n0\r\n\r\n", b"0\r\n\n", b"0\r\nno colon\r\n\r\n", b"0\r\nT: 1\n\r\n",
]] + [b"PUT /a HTTP/1.0\r\nHost: a\r\nConnection: keep-alive\r\nTransfer-Encoding: chunked\r\n\r\n0\r\n\r\n"]

PIECES = [b"\r", b"\n", b"\r\n", b"\0", b" ", b"\t", b":", b";", b",", b"0", b"f", b"-", b"\x0b", b"\xff",
          b"Content-Length: 3\r\n", b"Transfer-Encoding: chunked\r\n", b"0\r\n\r\n"]


def ours(port, text):
    """Returns the requests that were executed, and the status of the refusal after them, if any."""
    with socket.create_connection(("127.0.0.1", port), timeout=30) as s:
        s.sendall(text)
        s.shutdown(socket.SHUT_WR)
        rest = s.makefile("rb").read()
    requests = []
    while rest:
        head, _, rest = rest.partition(b"\r\n\r\n")
        if head[9:12] != b"200":
            return requests, int(head[9:12])
        length = int(re.search(rb"Content-Length: (\d+)", head)[1])
        method, target, header, body = rest[:length].split(b"\n", 3)
        requests.append((METHODS[int(method)], target, header, body))
        rest = rest[length:]
    return requests, None


def theirs(text):
    """Returns the requests that h11 reads, and its complaint about the next one, if any."""
    requests = []
    try:
        # RFC 9112 lets a server skip empty lines before a request (§2.2) and spaces after its method (§3).
        while text := re.sub(rb"^([A-Z]+) +", rb"\1 ", re.sub(rb"^(\r?\n)*", b"", text)):
            reader, body = h11.Connection(h11.SERVER), b""
            reader.receive_data(text)
            head = event = reader.next_event()
            while event is not h11.NEED_DATA and not isinstance(event, h11.EndOfMessage):
                body += event.data if isinstance(event, h11.Data) else b""
                event = reader.next_event()
            if event is h11.NEED_DATA:
                break
            header = next((value for name, value in head.headers if name == b"x-test"), b"")
            requests.append((head.method, head.target, header, body))
            text = reader.trailing_data[0]
    except h11.RemoteProtocolError as complaint:
        return requests, str(complaint)
    return requests, None


def tolerated(complaint):
    """We accept some bytes that h11 refuses, but none that a program could take for a separator."""
    if re.match(r"illegal chunk header: bytearray\(b'[0-9a-f]+( |\\t)+;", complaint or ""):  # RFC 9112 §7.1.1
        return True
    line = re.fullmatch(r"illegal (?:request|header) line: bytearray\((.*)\)", complaint or "")
    return line and re.search(r"\\x[1-9a-f]|\\x0[1-9a-f]|\\", line[1]) and \
        not re.search(r"\\r|\\n|\\x00", line[1])


def mutated(chance):
    text = b"".join(chance.choices(ORDINARY, k=2)) + NEXT
    for _ in range(chance.randint(1, 3)):
        at = chance.randrange(len(text))
        text = text[:at] + chance.choice([b"", *PIECES]) + text[at + chance.choice([0, 0, 1, 2, 9]):]
    return text


def check_responses(port):
    """Each has the date, and not even a refusal of HEAD has a body."""
    for rest in b" HTTP/1.0", b" HTTP/1.1\r\nA: " + b"a" * 30000, b"\0 HTTP/1.1", b"":
        with socket.create_connection(("127.0.0.1", port), timeout=30) as s:
            s.sendall(b"HEAD /a" + rest + b"\r\n\r\n")
            head, _, body = s.makefile("rb").read().partition(b"\r\n\r\n")
        date = email.utils.parsedate_to_datetime(re.search("\r\nDate: (.{25} GMT)\r\n", head.decode())[1])
        assert abs(date.timestamp() - time.time()) < 60 and not body, (head, body)


def compare(port, seed, rounds):
    check_responses(port)
    for text in ORDINARY:
        expected = theirs(text + NEXT)
        assert len(expected[0]) == 2 and ours(port, text + NEXT) == expected, text
    for text in AMBIGUOUS:
        assert ours(port, text + NEXT) in (([], 400), ([], 413)), text
    chance, agreed = random.Random(seed), 0
    for _ in range(rounds):
        text = mutated(chance)
        (executed, _), (read, complaint) = ours(port, text), theirs(text)
        agreed += min(len(executed), len(read))
        assert executed[:len(read)] == read[:len(executed)], (text, executed, read)
        assert len(executed) <= len(read) or tolerated(complaint), (text, executed, complaint)
    assert agreed > rounds / 2, agreed


with subprocess.Popen([sys.argv[1]], stdout=subprocess.PIPE) as server:
    try:
        compare(int(server.stdout.readline()), int(sys.argv[2]), int(sys.argv[3]))
    finally:
        server.kill()
