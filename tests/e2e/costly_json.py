"""The clients of costly_json.bats: costly_json.py HTTP_PORT ETCD_PORT PID TOKEN. Prints two figures of the probes."""
import concurrent.futures
import contextlib
import pathlib
import select
import sys
import threading
import time

from raw_calls import connect, request, response

HTTP, ETCD, PID = map(int, sys.argv[1:4])
TOKEN, CLIENTS = sys.argv[4], 32


def objects(count):
    return b'{"key":"aw==","unknown":[%s]}' % b",".join([b"{}"] * count)


def loop_ms():
    return int(pathlib.Path(f"/proc/{PID}/task/{PID}/schedstat").read_text().split()[0]) // 1000000


def probe(connection):
    """Counts only the CPU time that was used before a look that found no response, in case this process is delayed."""
    connection.sendall(request("GET", "/leader", token=TOKEN))
    began, first = time.monotonic(), loop_ms()
    last = now = first
    while not select.select([connection], [], [], 0.01)[0]:
        last, now = now, loop_ms()
    assert response(connection)[0] == 200
    return last - first, int((time.monotonic() - began) * 1000)


def send(port, data, together):
    """All requests end at once. Returns the status, or None if the node has closed the connection first."""
    with connect(port) as connection, contextlib.suppress(OSError):
        try:
            connection.sendall(data[:-1])
        finally:
            with contextlib.suppress(threading.BrokenBarrierError):
                together.wait(5)  # the node may not read them all at the same time
        connection.sendall(data[-1:])
        return response(connection)[0]
    return None


def main():
    """The documents are too large for their route, have too many values, or are just small enough to be parsed."""
    loads = [(HTTP, "/leases/1/renew", objects(330000), TOKEN), (HTTP, "/txn", objects(330000), TOKEN),
             (HTTP, "/txn", objects(16000), TOKEN), (ETCD, "/v3/kv/range", objects(330000), TOKEN),
             (ETCD, "/v3/kv/range", objects(49000), TOKEN), (ETCD, "/v3/kv/range", objects(16000), None)]
    figures, prober = [], connect(HTTP)
    with concurrent.futures.ThreadPoolExecutor(CLIENTS) as pool:
        for port, path, body, token in loads:
            data, together = request("POST", path, body, token), threading.Barrier(CLIENTS)
            calls = [pool.submit(send, port, data, together) for _ in range(CLIENTS)]
            figures.append(probe(prober))
            while concurrent.futures.wait(calls, 0.01).not_done:
                figures.append(probe(prober))
            statuses = {call.result() for call in calls}
            print(path, len(body), statuses, file=sys.stderr)
            assert statuses & {400, 401, 403, 413} and 200 not in statuses
    print(*map(max, zip(*figures)))


main()
