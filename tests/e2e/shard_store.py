"""A sharded store of real nodes, with a model of its keys, for shard_recovery.py.

Each cluster has one node behind a relay, at which a test can act before any request of an adoption.
"""
import contextlib
import dataclasses
import http.client
import json
import select
import socket
import subprocess
import threading
import time

KEYS = 'bdfhjl'
WAIT_SECONDS = 60


def until(condition, what):
    deadline = time.monotonic() + WAIT_SECONDS
    while not condition():
        assert time.monotonic() < deadline, f'not within {WAIT_SECONDS} s: {what}'
        time.sleep(0.02)


def border(key):
    return '' if key == KEYS[0] else key


def row_of(shards, key):
    return [row for row in shards['ranges'] if row['start'] <= key][-1]


def reserve_port():
    """Returns a socket that keeps its port from being assigned again. A node can still listen there."""
    s = socket.socket()
    s.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEADDR, 1)
    s.bind(('127.0.0.1', 0))
    return s


@dataclasses.dataclass
class Backup:
    path: str
    origin: 'Cluster'
    values: dict  # of the keys that the origin owned


class Cluster:
    def __init__(self, store, backup=None):
        self.store, self.backup, self.name = store, backup, f'c{len(store.clusters)}'
        self.bin, self.options = store.choose_release(backup)
        self.front, self.back = reserve_port(), reserve_port()
        self.url = f'http://127.0.0.1:{self.front.getsockname()[1]}'
        if backup:
            subprocess.run([f'{store.bin}/raftkv-node', 'restore', '--data-dir', self.name, backup.path],
                           check=True, stdout=subprocess.DEVNULL)
        print(self, self.url, *self.options, f'from {backup.path}' if backup else '')
        self.front.listen()
        threading.Thread(target=self.accept, daemon=True).start()
        store.clusters.append(self)
        self.start()

    def __repr__(self):
        return self.name

    def start(self):
        with open(self.name + '.log', 'ab') as log:
            self.process = subprocess.Popen(
                [f'{self.bin}/raftkv-node', '--node-id', 'n', '--port', str(self.back.getsockname()[1]),
                 '--advertise', self.url, '--cluster', f'n={self.url}', '--data-dir', self.name, '--enable-faults',
                 *self.options], stdin=subprocess.DEVNULL, stdout=log, stderr=log)
        until(lambda: not self.runs() or self.call('GET', '/readyz')[0] == 200, f'{self} is ready')
        assert self.runs(), f'see {self}.log'

    def kill(self):
        self.process.kill()
        self.process.wait()

    def runs(self):
        return self.process.poll() is None

    def accept(self):
        with contextlib.suppress(OSError):
            while True:
                threading.Thread(target=self.relay, args=(self.front.accept()[0],), daemon=True).start()

    def relay(self, client):
        with contextlib.suppress(OSError), client, socket.create_connection(self.back.getsockname()) as node:
            poller, ends = select.poll(), {client.fileno(): (client, node), node.fileno(): (node, client)}
            for s in client, node:
                s.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
                poller.register(s, select.POLLIN)
            while True:
                sender, receiver = ends[poller.poll()[0][0]]
                data = sender.recv(1 << 16)
                if not data or (data.startswith(b'POST /shards/adopt') and not self.store.admit()):
                    return
                receiver.sendall(data)

    def call(self, method, path, body=None):
        """Returns the status, which is 0 without a reply, and the JSON body."""
        with contextlib.closing(http.client.HTTPConnection(*self.back.getsockname(), timeout=WAIT_SECONDS)) as c:
            try:
                c.request(method, path, body)
                reply = c.getresponse()
                return reply.status, json.load(reply)
            except (OSError, http.client.HTTPException):
                return 0, {}

    def shards(self):
        return self.call('GET', '/shards')[1]

    def move_state(self):
        return self.shards().get('move', {}).get('state', 'idle')

    def claims(self):
        shards = self.shards()
        return [k for k in KEYS if not shards['detached'] and row_of(shards, k)['owner'] == shards['cluster']]


class Store:
    """`choose_release(backup)` returns the directory of a new node's program, and its options."""

    def __init__(self, bin, choose_release):
        self.bin, self.choose_release = bin, choose_release
        self.clusters, self.backups = [], []
        self.owner, self.value, self.version = {}, {}, dict.fromkeys(KEYS, 0)
        self.writes, self.countdown, self.action, self.command = 0, -1, None, None

    def found(self):
        self.owner = dict.fromkeys(KEYS, Cluster(self))
        self.write()

    def close(self):
        for c in self.clusters:
            c.kill()

    def running(self):
        return [c for c in self.clusters if c.runs()]

    def owners(self):
        return [c for c in self.running() if c in self.owner.values()]

    def lost_keys(self):
        return [k for k in KEYS if not self.owner[k].runs()]

    # ---- commands

    def ctl(self, clusters, *words, statuses=(0,)):
        """Returns the exit status and the output."""
        print(clusters, *words)
        # Only the program of its own release makes a shard of an empty cluster of 0.5.0.
        bin = next((c.bin for c in self.clusters if c.url in words and c not in self.owners()), self.bin)
        command = self.command = subprocess.Popen(
            [f'{bin}/raftkv-ctl', '--endpoints', ','.join(c.url for c in clusters), '--timeout', '20s', *words],
            stdin=subprocess.DEVNULL, stdout=subprocess.PIPE, stderr=subprocess.STDOUT, text=True)
        try:
            output = command.communicate(timeout=WAIT_SECONDS)[0]
        finally:
            command.kill()
        print('   ', command.returncode, output.strip())
        assert command.returncode in statuses
        return command.returncode, output

    @contextlib.contextmanager
    def before_request(self, number, action):
        """Calls `action` after that many requests of adoptions. The next one is dropped unless it returns true."""
        self.countdown, self.action = number, action
        yield
        self.countdown = -1

    def admit(self):
        self.countdown -= 1
        return self.countdown != -1 or self.action()

    def back_up(self, cluster, *options):
        self.writes += 1
        backup = Backup(f'{cluster}-{self.writes}.db', cluster,
                        {k: self.value[k] for k in cluster.claims()})
        self.ctl([cluster], 'backup', '--shard', *options, backup.path)
        self.backups.append(backup)
        return backup

    def range_options(self, keys):
        after = KEYS[KEYS.index(keys[-1]) + 1:]
        return ['--start', border(keys[0]), *(['--end', after[0]] if after else [])]

    def prepare_target(self, target):
        """Upgrades a new cluster of this release, which can become a shard only in format 7."""
        if target.bin == self.bin and target.options[-1:] == ['6'] and target not in self.owners():
            self.ctl([target], 'upgrade')

    def move(self, keys, target):
        self.prepare_target(target)
        self.ctl([self.owner[keys[0]]], 'shard', 'move', *self.range_options(keys), '--to', target.url)
        self.owner.update(dict.fromkeys(keys, target))
        self.settle()

    def change_catalog(self):
        self.writes += 1
        self.ctl(self.owners()[:1], 'role', 'add', f'role{self.writes}')

    # ---- checks

    def settle(self):
        """Waits until the shards are idle and agree, and retires those that own nothing."""
        def agree():
            maps = [c.shards() for c in self.owners()]
            return all(row_of(m, k)['owner'] == row_of(maps[0], k)['owner']
                       for m in maps for k in KEYS if self.owner[k].runs())

        until(lambda: all(c.move_state() == 'idle' for c in self.running()) and agree(), 'the shards agree')
        for c in self.running():
            if c not in self.owners():
                self.ctl([c], 'shard', 'retire', '--ignore-silent')
                c.kill()

    def check_claims(self, expected):
        """No key has two owners, and a running owner keeps its keys. `expected(cluster, key)` is a new one's value."""
        claims = {c: c.claims() for c in self.running()}
        for key in KEYS:
            owners = [c for c in claims if key in claims[c]]
            if self.owner[key].runs():
                assert owners == [self.owner[key]], f'{key} belongs to {self.owner[key]}, but {owners} claim it'
            elif owners:
                assert len(owners) == 1, f'{owners} claim {key}'
                self.owner[key], self.value[key] = owners[0], expected(owners[0], key)

    def write(self):
        """Checks the value of each key that has an owner, and that its next version is above all earlier ones."""
        for key in (k for k in KEYS if self.owner[k].runs()):
            self.writes += 1
            cluster = self.owners()[self.writes % len(self.owners())]
            status, item = cluster.call('GET', f'/kv/{key}?timeout=20s')
            assert status in (200, 404) and item.get('value') == self.value.get(key), (cluster, key, item, self.value)
            self.value[key] = f'v{self.writes}'
            status, item = cluster.call('PUT', f'/kv/{key}?timeout=20s', self.value[key])
            assert status == 200 and self.version[key] < item['version'] < 10**14, (key, item, self.version[key])
            self.version[key] = item['version']

    def check_health(self):
        assert not self.lost_keys()
        self.settle()
        self.write()
        for c in self.owners():
            assert c.shards().get('adoption', 'none') == 'none', f'the adoption of {c} is unfinished'
