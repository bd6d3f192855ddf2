"""Checks a manifest against the types of Kubernetes' API, then runs its pods on the hosts of machines.bats as a kubelet
would: each the first process in a read-only image, with a volume. pods.py MANIFEST IMAGE_DIRECTORY [SECRET_DIRECTORY]
With a secret, the pods use TLS, and authentication is enabled."""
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
from kubernetes import client


def typed(value, kind):
    """The library's object, which refuses to lack what is required; an unknown field is a KeyError."""
    if kind.startswith("list["):
        return [typed(item, kind[5:-1]) for item in value]
    if not kind.startswith("V1"):
        assert kind == "object" or kind.startswith(type(value).__name__), (value, kind)
        return value
    model = getattr(client, kind)
    names = {field: name for name, field in model.attribute_map.items()}
    return model(**{names[field]: typed(item, model.openapi_types[names[field]]) for field, item in value.items()})


manifest, root, *secret = sys.argv[1:]
image = json.loads(Path(f"{root}.json").read_text())
service, headless, budget, members = (typed(d, "V1" + d["kind"]) for d in yaml.safe_load_all(Path(manifest).read_text()))
pod = members.spec.template
[container] = pod.spec.containers
ports = {port.name: port.container_port for port in container.ports}
assert (pod.metadata.labels == service.spec.selector == headless.spec.selector == budget.spec.selector.match_labels
        == members.spec.selector.match_labels)
assert members.spec.service_name == headless.metadata.name
assert container.volume_mounts[0].name == members.spec.volume_claim_templates[0].metadata.name
if secret:
    [volume], mount = pod.spec.volumes, container.volume_mounts[1]
    assert volume.name == mount.name
    shutil.copytree(secret[0], root + mount.mount_path, dirs_exist_ok=True, ignore=shutil.ignore_patterns("ca.key"))
    os.chmod(root + mount.mount_path, 0o755)
    for path in Path(root + mount.mount_path).iterdir():
        os.chown(path, 0, pod.spec.security_context.fs_group)
        path.chmod(volume.secret.default_mode)


def start(host, name, arguments):
    Path(name).mkdir(exist_ok=True)
    os.chown(name, 0, pod.spec.security_context.fs_group)
    os.chmod(name, 0o2775)
    user, group = image["User"].split(":")
    mounts = ('mount -o bind,ro "$0" "$0"; mount --bind "$1" "$0$2"; mount --bind hosts "$0/etc/hosts";'
              'mount --bind /dev "$0/dev"; mount -t proc none "$0/proc"; shift 2; exec "$@"')
    process = subprocess.Popen(
        ["ip", "netns", "exec", f"host{host}", "unshare", "--mount", "--pid", "--fork", "sh", "-ec", mounts, root, name,
         container.volume_mounts[0].mount_path, "unshare", "--root", root, "--wd", image["WorkingDir"], "--setuid", user,
         "--setgid", group, "env", "-i", *image["Env"], *image["Entrypoint"], *arguments], start_new_session=True)
    atexit.register(lambda: process.poll() is None and os.killpg(process.pid, signal.SIGKILL))
    return process


def stop(process):
    os.kill(int(subprocess.check_output(["pgrep", "-P", str(process.pid)])), signal.SIGTERM)
    assert process.wait(30) == 0


def ask(host, path, *options, port=service.spec.ports[0].port, scheme="http"):
    return subprocess.check_output(
        ["ip", "netns", "exec", "host3", "curl", "-fsS", "--retry", "60", "--retry-delay", "1", "--retry-all-errors",
         *options, f"{scheme}://10.0.0.{host}:{port}{path}"], text=True)


def probe(host, which):
    """A kubelet does not verify certificates."""
    get = which.http_get
    ask(host, get.path, "--insecure", port=ports[get.port], scheme=(get.scheme or "HTTP").lower())


def ask_service(host, path, *options):
    name, port = service.metadata.name, service.spec.ports[0].port
    return subprocess.check_output(
        ["ip", "netns", "exec", "host3", "curl", "-sS", "--cacert", f"{secret[0]}/ca.crt", "--resolve",
         f"{name}:{port}:10.0.0.{host}", *options, f"https://{name}:{port}{path}"], text=True)


def start_pods(hosts):
    """A pod's name is known only after it has started."""
    assert len(hosts) == members.spec.replicas
    Path("hosts").write_text("")
    processes = []
    for number, host in enumerate(hosts):
        name = f"{members.metadata.name}-{number}"
        fields = {"metadata.name": name, "metadata.namespace": "shop"}
        env = {v.name: fields[v.value_from.field_ref.field_path] for v in container.env}
        processes.append(start(host, name, [re.sub(r"\$\((\w+)\)", lambda m: env[m[1]], a) for a in container.args]))
        probe(host, container.startup_probe)
        probe(host, container.liveness_probe)
        with open("hosts", "a") as file:
            print(f"10.0.0.{host} {name}.{headless.metadata.name}", file=file)
    for host in hosts:
        probe(host, container.readiness_probe)
    return processes


def run_open():
    Path("hosts").touch()
    alone = start(1, "alone", [])
    ask(1, "/kv/color", "-XPUT", "-dred")
    stop(alone)

    pods = start_pods([1, 2, 3])
    ask(1, "/kv/color", "-XPUT", "-dblue", f"-HHost: {service.metadata.name}")
    for one in pods:
        stop(one)
    start_pods([2, 3, 1])  # each at the address that another had
    assert ask(3, "/kv/color?raw", f"-HHost: {service.metadata.name}.shop.svc.cluster.local") == "blue"


def run_secured():
    pods = start_pods([1, 2, 3])
    enabled = json.loads(ask_service(1, "/auth/enable", "-HContent-Type: application/json", "-d{}"))
    token = f"-HAuthorization: Bearer {enabled['token']}"
    ask_service(2, "/kv/color", "-f", "-XPUT", "-dblue", token)
    for one in pods:
        stop(one)
    start_pods([2, 3, 1])
    assert ask_service(3, "/kv/color?raw", token) == "blue"
    assert json.loads(ask_service(3, "/kv/color"))["error"]["code"] == "unauthenticated"


if secret:
    run_secured()
else:
    run_open()
