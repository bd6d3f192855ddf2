#!/usr/bin/python3
"""Stands in for the scheduler, the kubelet, the provisioner of volumes and the DNS of a Kubernetes cluster.

A container has its own mounts and process ids, and its pod has a new loopback address. In place of an image it sees
this machine's files, with only the programs of IMAGE_PROGRAMS on its PATH. For root, it runs as the image's user.
The directory that --room names gets these files:

    NAMESPACE/POD.log     the output of all pods of that name
    NAMESPACE/POD.exec    a script that runs its arguments in the container
    NAMESPACE/ready       the addresses of the pods to which a Service would lead

A line of output that begins with "wrong" reports what should not happen to a pod, such as a failed hook.
"""
from __future__ import annotations

import argparse
import base64
import http.client
import itertools
import json
import os
import re
import shlex
import shutil
import signal
import ssl
import subprocess
import threading
import time
import urllib.parse
from pathlib import Path
from typing import Any

Json = dict[str, Any]
# What a container may rely on. tests/deploy/pods.py checks that the real image has them.
IMAGE_PROGRAMS = "raftkv-node raftkv-ctl sh cat curl date mkdir mv rm sed sleep sync tr touch".split()
IMAGE_USER = 5001
IS_ROOT = os.getuid() == 0
PERIOD_SECONDS = 0.25
BROKEN = OSError, http.client.HTTPException
UNVERIFIED = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)  # for probes
UNVERIFIED.check_hostname, UNVERIFIED.verify_mode = False, ssl.CERT_NONE


def say(line: str) -> None:
    os.write(1, f"{line}\n".encode())


def give_to_group(path: Path, group: int, mode: int) -> None:
    if IS_ROOT:
        os.chown(path, 0, group)
    path.chmod(mode)


def program_of(container: subprocess.Popen[bytes]) -> int:
    """Returns the id of the container's first process, or 0 while its mounts are being prepared."""
    return int(subprocess.run(["pgrep", "-P", str(container.pid), "^raftkv-"], stdout=subprocess.PIPE).stdout or 0)


class PodGoneError(Exception):
    """The pod was deleted before it could start."""


class Api:
    """One connection to the API server."""

    def __init__(self, args: argparse.Namespace) -> None:
        self.token = args.token
        self.connection = http.client.HTTPSConnection(urllib.parse.urlsplit(args.server).netloc, timeout=30,
                                                      context=ssl.create_default_context(cafile=args.ca))

    def call(self, method: str, path: str, body: Json | None = None) -> Json:
        """Repeats the request until it has a definite answer. The result is empty if the object is gone or changed."""
        kind = "application/merge-patch+json" if method == "PATCH" else "application/json"
        while True:
            try:
                self.connection.request(method, f"/api/v1/{path}", body and json.dumps(body),
                                        {"Authorization": f"Bearer {self.token}", "Content-Type": kind})
                reply = self.connection.getresponse()
                text = reply.read()
                if reply.status < 500 and reply.status != 429:
                    assert reply.status < 300 or reply.status in (404, 409), (method, path, text)
                    return json.loads(text) if reply.status < 300 else {}
            except BROKEN:
                self.connection.close()
            time.sleep(PERIOD_SECONDS)

    def await_object(self, path: str) -> Json:
        while not (found := self.call("GET", path)) or "deletionTimestamp" in found["metadata"]:
            time.sleep(PERIOD_SECONDS)
        return found


class Pod(threading.Thread):
    def __init__(self, args: argparse.Namespace, pod: Json, address: str) -> None:
        super().__init__(daemon=True)
        self.args, self.api, self.address = args, Api(args), address
        self.metadata, self.spec = pod["metadata"], pod["spec"]
        [self.container] = self.spec["containers"]
        self.name, self.namespace = self.metadata["name"], self.metadata["namespace"]
        self.scope = f"namespaces/{self.namespace}"
        self.is_node = "subdomain" in self.spec  # the archiver has no name in the DNS, no probes and no hook
        self.host = f"{self.name}.{self.spec.get('subdomain')}.{self.namespace}.svc"
        self.folder: Path = args.room / self.namespace
        self.folder.mkdir(exist_ok=True)
        self.log = open(self.folder / f"{self.name}.log", "ab")
        give_to_group(Path(self.log.name), IMAGE_USER, 0o660)
        self.deleted = threading.Event()
        self.ready = self.running = False
        self.volumes: dict[str, Path] = {}

    def files_of(self, source: Json) -> dict[str, bytes]:
        if "secret" in source:
            secret = self.api.await_object(f"{self.scope}/secrets/{source['secret']['secretName']}")
            items = source["secret"].get("items") or [{"key": key, "path": key} for key in secret["data"]]
            return {item["path"]: base64.b64decode(secret["data"][item["key"]]) for item in items}
        if "configMap" in source:
            data = self.api.await_object(f"{self.scope}/configmaps/{source['configMap']['name']}")["data"]
            return {item["path"]: data[item["key"]].encode() for item in source["configMap"]["items"]}
        if "downwardAPI" in source:
            return {item["path"]: self.value_of(item).encode() for item in source["downwardAPI"]["items"]}
        owner = {"kind": "Pod", "name": self.name, "uid": self.metadata["uid"]}
        issued = self.api.call("POST", f"{self.scope}/serviceaccounts/{self.spec['serviceAccountName']}/token",
                               {"spec": {"boundObjectRef": owner}})
        if not issued and self.deleted.wait(10):
            raise PodGoneError
        return {source["serviceAccountToken"]["path"]: issued["status"]["token"].encode()}

    def prepare(self, volume: Json) -> Path:
        group = self.spec["securityContext"]["fsGroup"]
        if claim := volume.get("persistentVolumeClaim"):
            found = self.api.await_object(f"{self.scope}/persistentvolumeclaims/{claim['claimName']}")
            path = self.folder / found["metadata"]["uid"]
            path.mkdir(exist_ok=True)
            give_to_group(path, group, 0o2775)
            return path
        path = self.folder / f"{self.metadata['uid']}-{volume['name']}"
        path.mkdir()
        if "emptyDir" in volume:
            give_to_group(path, group, 0o2777)
            return path
        give_to_group(path, group, 0o755)
        settings = volume.get("projected") or volume["secret"]
        for source in settings.get("sources", [volume]):
            for name, data in self.files_of(source).items():
                (path / name).write_bytes(data)
                give_to_group(path / name, group, settings["defaultMode"])
        return path

    def value_of(self, source: Json) -> str:
        return self.metadata[source["fieldRef"]["fieldPath"].removeprefix("metadata.")]

    def command(self, container: Json, words: list[str]) -> list[str]:
        """Returns the command line that runs `words` as the container's user, in its environment."""
        def expand(text: str) -> str:
            return re.sub(r"\$\((\w+)\)", lambda match: env.get(match[1], match[0]), text)

        server = urllib.parse.urlsplit(self.args.server)
        env = {"PATH": "/run/image", "RAFTKV_HOST": self.address,
               "KUBERNETES_SERVICE_HOST": server.hostname, "KUBERNETES_SERVICE_PORT": str(server.port)}
        for item in container.get("env", []):
            env[item["name"]] = expand(item["value"]) if "value" in item else self.value_of(item["valueFrom"])
        user = ["setpriv", f"--reuid={IMAGE_USER}", f"--regid={IMAGE_USER}", "--clear-groups"] if IS_ROOT else []
        return [*user, "env", "-i", "-C", container["workingDir"], *map("=".join, env.items()), *map(expand, words)]

    def launch(self, container: Json) -> subprocess.Popen[bytes]:
        room = self.args.room
        mounts = {"/run/image": room / "image"} | {m["mountPath"]: self.volumes[m["name"]]
                                                   for m in container["volumeMounts"]}
        steps = [["umask", "022"]] + [["mount", "-n", "-t", "tmpfs", "none", path] for path in ("/run", "/var/lib")]
        steps += [["mount", "-n", "--bind", f"{room}/{name}", f"/etc/{name}"] for name in ("hosts", "nsswitch.conf")]
        for target, source in mounts.items():
            steps += [["mkdir", "-p", target], ["mount", "-n", "--bind", str(source), target]]
        steps += [["mount", "-n", "-o", "remount,bind,ro", m["mountPath"]] for m in container["volumeMounts"]
                  if m.get("readOnly")]
        words = container.get("command", ["raftkv-node"]) + container.get("args", [])
        steps.append(["exec", *self.command(container, words)])
        return subprocess.Popen(["unshare", "--mount-proc", "--pid", "--kill-child", "sh", "-ec",
                                 "\n".join(map(shlex.join, steps))], stdout=self.log, stderr=self.log)

    def probe(self, name: str) -> bool:
        get = self.container[name]["httpGet"]
        [port] = (port["containerPort"] for port in self.container["ports"] if port["name"] == get["port"])
        timeout = self.container[name]["timeoutSeconds"]
        connection = (http.client.HTTPSConnection(self.address, port, timeout=timeout, context=UNVERIFIED)
                      if get["scheme"] == "HTTPS" else http.client.HTTPConnection(self.address, port, timeout=timeout))
        try:
            connection.request("GET", get["path"])
            return connection.getresponse().status == 200
        except BROKEN:
            return False
        finally:
            connection.close()

    def report(self, ready: bool) -> None:
        now = time.strftime("%FT%TZ", time.gmtime())
        condition = {"type": "Ready", "status": str(ready), "lastTransitionTime": now}
        self.ready = ready
        self.api.call("PATCH", f"{self.scope}/pods/{self.name}/status",
                      {"status": {"phase": "Running", "podIP": self.address, "conditions": [condition]}})

    def watch_over(self, process: subprocess.Popen[bytes]) -> None:
        """Runs the probes until the pod is deleted. No test gives a container a reason to exit or to hang."""
        failures = {"livenessProbe": 0, "readinessProbe": 0} if self.is_node else {}
        if not failures:
            self.report(True)
        due = dict.fromkeys(failures, 0.0)
        while not self.deleted.wait(PERIOD_SECONDS):
            assert process.poll() is None, f"the container has exited with status {process.returncode}"
            for name in (name for name in due if due[name] <= time.monotonic()):
                due[name] = time.monotonic() + self.container[name]["periodSeconds"]
                failures[name] = 0 if self.probe(name) else failures[name] + 1
                failed = failures[name] >= self.container[name]["failureThreshold"]
                if name == "livenessProbe":
                    assert not failed, "the liveness probe has failed"
                elif failed if self.ready else failures[name] == 0:
                    self.report(not self.ready)

    def initialize(self, container: Json) -> bool:
        """Runs an init container. Returns False if the pod is deleted meanwhile."""
        process = self.launch(container)
        deadline = None
        while process.poll() is None:
            if self.deleted.is_set():
                deadline = deadline or time.monotonic() + 30
                assert time.monotonic() < deadline, f"{container['name']} ignores SIGTERM"
                subprocess.run(["pkill", "-P", str(process.pid)])
            time.sleep(PERIOD_SECONDS)
        assert deadline or process.returncode == 0, f"{container['name']} has failed"
        return not deadline

    def live(self) -> None:
        self.volumes = {volume["name"]: self.prepare(volume) for volume in self.spec["volumes"]}
        self.api.call("POST", f"{self.scope}/pods/{self.name}/binding",
                      {"metadata": {"name": self.name}, "target": {"name": "machine"}})
        if not all(map(self.initialize, self.spec.get("initContainers", []))):
            return
        process = self.launch(self.container)
        self.running = True
        self.report(False)
        while not (first := program_of(process)) or (self.is_node and not self.probe("startupProbe")):
            assert process.poll() is None, f"the container has exited with status {process.returncode}"
            time.sleep(PERIOD_SECONDS)
        enter = ["nsenter", f"--target={first}", "--mount", "--pid", *self.command(self.container, [])]
        script = self.folder / f"{self.name}.exec"
        script.write_text(f'#!/bin/sh\nexec {shlex.join(enter)} "$@"\n')
        script.chmod(0o755)
        self.watch_over(process)
        self.report(False)
        if self.is_node:
            hook = subprocess.run(enter + self.container["lifecycle"]["preStop"]["exec"]["command"], stdout=self.log,
                                  stderr=self.log, timeout=self.spec["terminationGracePeriodSeconds"])
            if hook.returncode != 0:
                say(f"wrong {self.namespace}/{self.name}: the preStop hook has exited with status {hook.returncode}")
        os.kill(first, signal.SIGTERM)
        assert process.wait(30) == 0, f"the container has stopped with status {process.returncode}"

    def run(self) -> None:
        say(f"starting {self.namespace}/{self.name} at {self.address}")
        try:
            self.live()
        except PodGoneError:
            pass
        except Exception as error:
            say(f"wrong {self.namespace}/{self.name}: {error!r}")
        self.ready = self.running = False
        self.deleted.wait()
        self.api.call("DELETE", f"{self.scope}/pods/{self.name}",
                      {"gracePeriodSeconds": 0, "preconditions": {"uid": self.metadata["uid"]}})
        say(f"ended {self.namespace}/{self.name}")


def publish(path: Path, lines: list[str]) -> None:
    """Overwrites the file with one write of a fixed size, because it is mounted and may be read at any time."""
    with open(os.open(path, os.O_WRONLY | os.O_CREAT), "wb", buffering=0) as file:
        file.write("\n".join(lines).ljust(4095, "\n").encode() + b"\n")


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    for option in "server", "ca", "token":
        parser.add_argument("--" + option, required=True)
    parser.add_argument("--room", type=Path, required=True)
    args = parser.parse_args()
    os.umask(0o022)
    (args.room / "image").mkdir(parents=True)
    for program in IMAGE_PROGRAMS:
        shutil.copy(shutil.which(program) or program, args.room / "image" / program)
    (args.room / "nsswitch.conf").write_text("hosts: files\n")
    (args.room / "hosts").touch()
    # The containers are in this process group. As first processes, they take their children with them.
    os.setpgid(0, 0)
    signal.signal(signal.SIGTERM, lambda *_: os.killpg(0, signal.SIGKILL))
    api, addresses = Api(args), (f"127.1.{n // 250}.{n % 250 + 1}" for n in itertools.count())
    pods: dict[str, Pod] = {}
    while True:
        listed = {item["metadata"]["uid"]: item for item in api.call("GET", "pods")["items"]}
        for uid in listed.keys() - pods.keys():
            pods[uid] = Pod(args, listed[uid], next(addresses))
            pods[uid].start()
        for uid, pod in pods.items():
            if uid not in listed or "deletionTimestamp" in listed[uid]["metadata"]:
                pod.deleted.set()
        nodes = [pod for pod in pods.values() if pod.is_node]
        services = {(item["metadata"]["namespace"], item["metadata"]["name"])
                    for item in api.call("GET", "services")["items"]}
        publish(args.room / "hosts", [f"{pod.address} {pod.host}" for pod in nodes
                                      if pod.running and (pod.namespace, pod.spec["subdomain"]) in services])
        for folder in {pod.folder for pod in pods.values()}:
            # As in kube-proxy, pods that are terminating get the clients while no other is ready.
            running = [pod for pod in nodes if pod.running and pod.folder == folder]
            publish(folder / "ready", [pod.address for pod in running if pod.ready]
                    or [pod.address for pod in running if pod.deleted.is_set()])
        time.sleep(PERIOD_SECONDS)


if __name__ == "__main__":
    main()
