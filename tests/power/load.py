"""The clients that write, and their record of what the store must contain."""
import base64
import json
import threading
from contextlib import closing
from random import Random

from node import Node, Violation, request

WRITERS = 6
KEYS_OF_WRITER = 1500
LARGE_KEYS_OF_WRITER = 8

Write = dict[str, str | None]  # The value of each key, which is None for a delete.


def label(value: str | None) -> str:
    return "nothing" if value is None else f"write {value.partition(' ')[0]} ({len(value)} bytes)"


class Writer:
    """A client with keys of its own, which sends one write at a time."""

    def __init__(self, number: int):
        self.keys = [f"k/{i:04}/{number}" for i in range(KEYS_OF_WRITER)]
        self.large_keys = self.keys[::KEYS_OF_WRITER // LARGE_KEYS_OF_WRITER]
        self.values: Write = dict.fromkeys(self.keys)
        self.unknown: list[Write] = []
        self.sent = self.acknowledged = 0

    def value(self, size: int, rng: Random) -> str:
        """Each value names its write. Some can be compressed well, and the others hardly."""
        noise = base64.b64encode(rng.randbytes(size * 3 // 4)).decode()
        return f"{self.sent} " + (noise[:size // 8] * 8 if rng.random() < 0.2 else noise)

    def small_change(self, rng: Random) -> str | None:
        if rng.random() < 0.15:
            return None
        return self.value(rng.randrange(400, 6000) if rng.random() < 0.15 else rng.randrange(400), rng)

    def choose(self, rng: Random) -> Write:
        self.sent += 1
        if rng.random() < 0.06:
            return {rng.choice(self.large_keys): self.value(rng.randrange(20_000, 400_000), rng)}
        return {key: self.small_change(rng) for key in rng.sample(self.keys, rng.choice([1, 1, rng.randint(2, 60)]))}

    def run(self, node: Node, rng: Random, stopping: threading.Event) -> None:
        """A write with an unknown outcome may still be applied later, so its keys rest until the next check."""
        with closing(node.connect()) as connection:
            while not stopping.is_set():
                resting = set().union(*self.unknown)
                write = {key: value for key, value in self.choose(rng).items() if key not in resting}
                if not write:
                    continue
                status, _ = request(connection, *request_for(write))
                if status == 200:
                    self.values |= write
                    self.acknowledged += 1
                else:
                    self.unknown.append(write)
                if status == 0:
                    return

    def check(self, name: str, found: dict[str, str]) -> None:
        """Compares the keys of a node with the record. The first node settles the unknown outcomes for all."""
        for write in self.unknown:
            present = {key: found.get(key) for key in write}
            if present == write:
                self.values |= write
            elif all(value in (write[key], self.values[key]) for key, value in present.items()) and \
                    any(value != self.values[key] for key, value in present.items()):
                raise Violation(f"{name} has only a part of the batch with the keys {' '.join(write)}")
        self.unknown = []
        for key, value in self.values.items():
            if found.get(key) != value:
                raise Violation(f"{name} has lost a write: {key} has {label(found.get(key))} instead of {label(value)}")


def request_for(write: Write) -> tuple[str, str, str]:
    if len(write) == 1:
        [(key, value)] = write.items()
        return "DELETE" if value is None else "PUT", f"/kv/{key}?timeout=2s", value or ""
    operations = [{"op": "delete", "key": key} if value is None else {"op": "put", "key": key, "value": value}
                  for key, value in write.items()]
    return "POST", "/batch?timeout=2s", json.dumps({"ops": operations})


class Load:
    def __init__(self):
        self.writers = [Writer(number) for number in range(WRITERS)]
        self.stopping = threading.Event()
        self.threads: list[threading.Thread] = []

    def start(self, nodes: list[Node], rng: Random) -> None:
        self.stopping.clear()
        self.threads = [threading.Thread(target=writer.run, daemon=True,
                                         args=(nodes[i % len(nodes)], Random(rng.random()), self.stopping))
                        for i, writer in enumerate(self.writers)]
        for thread in self.threads:
            thread.start()

    def stop(self) -> None:
        """The writers still await the responses to the writes that they have sent."""
        self.stopping.set()

    def join(self) -> None:
        for thread in self.threads:
            thread.join()

    def acknowledged(self) -> int:
        return sum(writer.acknowledged for writer in self.writers)

    def check(self, name: str, items: list[dict]) -> None:
        found = {item["key"]: item["value"] for item in items}
        for writer in self.writers:
            writer.check(name, found)
        if foreign := set(found).difference(*(writer.keys for writer in self.writers)):
            raise Violation(f"{name} has the key {min(foreign)!r}, which nobody has written")
