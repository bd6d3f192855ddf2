"""Puts a key, and gets it COUNT times through a Python client: python_gets.py raftkv|etcd PORT COUNT"""

import sys

KEY, VALUE = "python", b"v" * 100


def from_raftkv(port: int, count: int) -> bool:
    import raftkv

    kv = raftkv.connect(f"127.0.0.1:{port}")
    kv.put(KEY, VALUE)
    return all((item := kv.get(KEY)) and item.value == VALUE for _ in range(count))


def from_etcd(port: int, count: int) -> bool:
    import etcd3

    client = etcd3.client("127.0.0.1", port)
    client.put(KEY, VALUE)
    return all(client.get(KEY)[0] == VALUE for _ in range(count))


if __name__ == "__main__":
    gets = {"raftkv": from_raftkv, "etcd": from_etcd}[sys.argv[1]]
    sys.exit(0 if gets(int(sys.argv[2]), int(sys.argv[3])) else "a get has returned another value")
