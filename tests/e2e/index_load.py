"""Keys for index_http.bats. Each has a number in the field n, which changes but is never missing.

  fill URL PREFIX KEYS             writes them
  churn FILE PREFIX KEYS URL...    changes their numbers until FILE is removed; appends a line for each write
  compare URL PREFIX INDEX         checks the node's lookups against its own scan
"""
import http.client
import json
import os
import random
import sys
import time
import urllib.parse

NUMBERS = 1000


def connect(url):
    return http.client.HTTPConnection(urllib.parse.urlsplit(url).netloc, timeout=60)


def call(node, method, path, body=None):
    node.request(method, path, body and json.dumps(body), {"Content-Type": "application/json"})
    reply = node.getresponse()
    text = reply.read()
    if reply.status != 200:
        raise http.client.HTTPException(f"{method} {path}: {reply.status} {text}")
    return json.loads(text)


def write(node, prefix, which):
    ops = [{"op": "put", "key": f"{prefix}{i}", "value": f'{{"n":{random.randrange(NUMBERS)}}}'} for i in which]
    call(node, "POST", "/batch?timeout=30s", {"ops": ops})


def fill(url, prefix, keys):
    node = connect(url)
    for first in range(0, int(keys), 1000):
        write(node, prefix, range(first, min(first + 1000, int(keys))))


def churn(path, prefix, keys, *urls):
    nodes = [connect(url) for url in urls]
    with open(path, "a", buffering=1) as log:
        while os.path.exists(path):
            node = random.choice(nodes)
            try:
                write(node, prefix, random.sample(range(int(keys)), 20))
                print("written", file=log)
            except (OSError, http.client.HTTPException):
                node.close()
            time.sleep(0.005)


def items(node, query):
    page = call(node, "GET", f"/kv?limit=10000&{query}")
    yield from page["items"]
    while page["next"]:
        page = call(node, "GET", f"/kv?limit=10000&cursor={page['next']}")
        yield from page["items"]


def compare(url, prefix, index):
    node = connect(url)
    scanned = sorted(items(node, f"prefix={prefix}"), key=lambda item: (json.loads(item["value"])["n"], item["key"]))
    assert scanned, "the scan is empty"
    assert list(items(node, f"index={index}")) == scanned, "the lookup differs from the scan"
    low = [item for item in scanned if json.loads(item["value"])["n"] < NUMBERS // 2]
    counted = call(node, "GET", f"/kv?index={index}&lt={NUMBERS // 2}&count")["count"]
    assert counted == len(low), f"counted {counted} keys, not {len(low)}"


{"fill": fill, "churn": churn, "compare": compare}[sys.argv[1]](*sys.argv[2:])
