"""What must hold after a power loss, for running nodes and for the directories of stopped ones."""
import subprocess
import time
from contextlib import closing
from pathlib import Path

from load import Load
from node import PATIENCE_SECONDS, Node, Violation, program, request

RETRY_SECONDS = 0.05


def insist(nodes: list[Node], node: Node, method: str, path: str) -> dict:
    """Repeats a request until it succeeds. The node itself waits for a leader or an index, but a node that is still
    starting refuses at once, and announces no end of that."""
    deadline = time.monotonic() + PATIENCE_SECONDS
    with closing(node.connect()) as connection:
        while True:
            status, body = request(connection, method, path)
            if status == 200:
                return body
            for each in nodes:
                each.require_health()
            if time.monotonic() > deadline:
                raise TimeoutError(f"{node.name} answers {method} {path} with {status} {body}")
            time.sleep(RETRY_SECONDS)


def own_items(nodes: list[Node], node: Node, version: int) -> list[dict]:
    """Reads the node's own state, once that has reached the version."""
    path = f"/kv?prefix=k/&limit=10000&consistency=stale&min_index={version}"
    items, cursor = [], ""
    while True:
        page = insist(nodes, node, "GET", path + cursor)
        items += page["items"]
        if not page["next"]:
            return items
        cursor = "&cursor=" + page["next"]


def check_nodes(nodes: list[Node], load: Load) -> None:
    """Every node must run, have all acknowledged writes, and agree with the others. The load must have ended."""
    for node in nodes:
        node.await_start()
    # A write that commits decides every entry that was proposed before it.
    version = max(insist(nodes, node, "PUT", "/kv/barrier")["version"] for node in nodes)
    states = [own_items(nodes, node, version) for node in nodes]
    for node, items in zip(nodes, states):
        load.check(node.name, items)
        if items != states[0]:
            raise Violation(f"{node.name} and {nodes[0].name} have the same values, but other versions or timestamps")
        node.require_health()


def check_directories(nodes: list[Node], scratch: Path) -> None:
    """Verifies every page, including those that no read of the keys reaches, and compares the directories."""
    command = [program("raftkv-check"), "data", "--temp-dir", scratch, *(node.disk.directory for node in nodes)]
    result = subprocess.run(command, stdout=subprocess.PIPE, stderr=subprocess.STDOUT, text=True, errors="replace",
                            timeout=10 * PATIENCE_SECONDS)
    if result.returncode == 9:
        findings = [line for line in result.stdout.splitlines() if "WRONG" in line]
        raise Violation("raftkv-check data fails: " + ("\n".join(findings[:3]) or result.stdout))
    if result.returncode != 0:
        raise RuntimeError(f"raftkv-check data has ended with status {result.returncode}: {result.stdout}")
