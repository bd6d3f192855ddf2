"""Runs the pods of a manifest in the real image, on the hosts of machines.bats: each is the first process in a
read-only image, with a volume. tests/etcd/chart.sh tests the rest with Kubernetes, but without the image.

    pods.py MANIFEST IMAGE_DIRECTORY
"""
import atexit
import json
import os
import re
import shutil
import signal
import subprocess
import sys
from pathlib import Path

import yaml

sys.path.insert(0, str(Path(__file__).resolve().parents[1] / "etcd"))
from kubelet import IMAGE_PROGRAMS, IMAGE_USER  # noqa: E402

Process = subprocess.Popen[bytes]
NAMESPACE = "shop"
TLS = "run/raftkv-tls"
AS_MEMBER = "--cert", f"{TLS}/tls.crt", "--key", f"{TLS}/tls.key"
manifest, root = sys.argv[1:]
image = json.loads(Path(f"{root}.json").read_text())
[members] = (item for item in yaml.safe_load_all(Path(manifest).read_text()) if item["kind"] == "StatefulSet")
service = members["metadata"]["name"]
pod = members["spec"]["template"]["spec"]
[container] = pod["containers"]
[port] = (item["containerPort"] for item in container["ports"])


def start(host: int, name: str, command: list[str]) -> Process:
    Path(name).mkdir(exist_ok=True)
    os.chown(name, 0, pod["securityContext"]["fsGroup"])
    os.chmod(name, 0o2775)
    user, group = image["User"].split(":")
    mounts = ('mount -o bind,ro "$0" "$0"; mount --bind "$1" "$0$2"; mount --bind hosts "$0/etc/hosts";'
              'mount --bind /dev "$0/dev"; mount -t proc none "$0/proc"; mount --bind run "$0/run"; shift 2; exec "$@"')
    process = subprocess.Popen(
        ["ip", "netns", "exec", f"host{host}", "unshare", "--mount", "--pid", "--fork", "sh", "-ec", mounts, root, name,
         container["volumeMounts"][0]["mountPath"], "unshare", "--root", root, "--wd", image["WorkingDir"],
         "--setuid", user, "--setgid", group, "env", "-i", *image["Env"], *command], start_new_session=True)
    atexit.register(lambda: process.poll() is None and os.killpg(process.pid, signal.SIGKILL))
    return process


def stop(process: Process) -> None:
    os.kill(int(subprocess.check_output(["pgrep", "-P", str(process.pid)])), signal.SIGTERM)
    assert process.wait(30) == 0


def curl(*words: str) -> str:
    return subprocess.check_output(["ip", "netns", "exec", "host3", "curl", "-fsS", "--retry", "60",
                                    "--retry-delay", "1", "--retry-all-errors", *words], text=True)


def ask(host: int, path: str, *options: str) -> str:
    return curl("--cacert", f"{TLS}/ca.crt", "--resolve", f"{service}:{port}:10.0.0.{host}", *options,
                f"https://{service}:{port}{path}")


def command_of(name: str) -> list[str]:
    def expand(text: str) -> str:
        return re.sub(r"\$\((\w+)\)", lambda match: env[match[1]], text)

    fields = {"metadata.name": name, "metadata.namespace": NAMESPACE}
    env: dict[str, str] = {}
    for item in container["env"]:
        env[item["name"]] = (expand(item["value"]) if "value" in item
                             else fields[item["valueFrom"]["fieldRef"]["fieldPath"]])
    return [*map("=".join, env.items()), *image["Entrypoint"], *map(expand, container["args"])]


def start_pods(hosts: list[int]) -> list[Process]:
    """A pod's name is known only after it has started."""
    Path("hosts").write_text("")
    processes = []
    for number, host in enumerate(hosts):
        name = f"{service}-{number}"
        assert start(host, name, pod["initContainers"][0]["command"]).wait() == 0
        processes.append(start(host, name, command_of(name)))
        ask(host, container["startupProbe"]["httpGet"]["path"])
        with open("hosts", "a") as file:
            print(f"10.0.0.{host} {name}.{members['spec']['serviceName']}.{NAMESPACE}.svc", file=file)
    for host in hosts:
        ask(host, container["readinessProbe"]["httpGet"]["path"])
    return processes


Path("hosts").touch()
Path(TLS).mkdir(parents=True)
shutil.chown(TLS, IMAGE_USER)
assert image["User"] == f"{IMAGE_USER}:{IMAGE_USER}"
for program in IMAGE_PROGRAMS:
    assert start(1, "alone", ["sh", "-c", f"command -v {program}"]).wait() == 0, f"the image lacks {program}"
assert start(1, "alone", ["grep", "-q", "CERTIFICATE", "/etc/ssl/certs/ca-certificates.crt"]).wait() == 0
assert start(1, "alone", image["Entrypoint"]).wait(30) == 2
alone = start(1, "alone", [*image["Entrypoint"], "--insecure"])
curl("-XPUT", "-dred", f"http://10.0.0.1:{port}/kv/color")
stop(alone)

names = f"tls=*.{members['spec']['serviceName']}.{NAMESPACE}.svc,{service}"
assert start(1, "alone", ["raftkv-ctl", "certs", "--dir", f"/{TLS}", "--node", names]).wait() == 0
pods = start_pods([1, 2, 3])
ask(1, "/kv/color", "-XPUT", "-dblue", *AS_MEMBER)
for one in pods:
    stop(one)
start_pods([2, 3, 1])  # each at the address that another had
assert ask(3, "/kv/color?raw", *AS_MEMBER, f"-HHost: {service}.{NAMESPACE}.svc.cluster.local") == "blue"
