"""Runs the recovery procedures of raftkv-shards(7) on real nodes, whose files it leaves in the working directory.

    shard_recovery.py BIN PROCEDURE [--format N]    repeats one, and interrupts it one request later each time
    shard_recovery.py BIN random --seed N           moves, losses, restores and interrupted adoptions in any order

The seed fixes the choices of the test, but not the timing of the nodes.
"""
import argparse
import itertools
import random
import signal
import sys

from shard_store import KEYS, Cluster, Store, until

KILLED = -signal.SIGKILL
SILENT, FORCE = '--ignore-silent', '--force'


def from_backup(cluster, key):
    return cluster.backup.values[key]


def adopt(store, clusters, options, step, expected=from_backup, meanwhile=lambda: None):
    """Kills an adoption before its request number `step`, and repeats it. Returns whether it had that many."""
    with store.before_request(step, lambda: store.command.kill()):
        status, output = store.ctl(clusters, 'shard', 'adopt', *options, statuses=(0, 4, KILLED))
    store.check_claims(expected)
    if status == 4:
        assert 'run raftkv-ctl upgrade' in output
        outdated = next(c for c in clusters if f'{c.url} needs' in output)
        outdated.kill()
        outdated.bin, outdated.options = store.bin, []
        outdated.start()
        store.ctl([outdated], 'upgrade')
        return adopt(store, clusters, options, step, expected, meanwhile)
    if status == KILLED:
        meanwhile()
        if all(c.runs() for c in clusters):
            # Format 3 has no record, so there the repetition may find nothing left to do.
            recorded = all('adoption' in c.shards() for c in clusters)
            again, output = store.ctl(clusters, 'shard', 'adopt', *options, statuses=(0,) if recorded else (0, 4))
            assert again == 0 or 'not been adopted yet' in output
            until(lambda: all(c.call('GET', '/readyz?primary')[0] == 200 for c in clusters), 'the shards serve')
            store.check_claims(expected)
    return status == KILLED


def take_over(store, heir, keys, step, keeps=False):
    interrupted = adopt(store, [heir], [*store.range_options(keys), FORCE, SILENT], step,
                        lambda _, key: store.value[key] if keeps else None)
    assert all(store.owner[k] is heir for k in keys)
    return interrupted


def crash_in_move(store, keys, target, victim, point):
    source = store.owner[keys[0]]
    store.prepare_target(target)
    store.ctl([victim], 'fault', 'add', 'crash', 'point=before-persist', f'step=shard-{point}')
    store.ctl([source], 'shard', 'move', *store.range_options(keys), '--to', target.url, '--wait', '0s',
              statuses=(0, 5))
    until(lambda: not victim.runs(), f'{victim} crashes')
    if point in ('open', 'release'):
        store.owner.update(dict.fromkeys(keys, target))


# ---- the procedures; each begins with three shards, and with their first backups in store.backups


def replace(store, backups, options, step):
    store.change_catalog()
    copies = [Cluster(store, b) for b in backups]
    for backup in backups:
        store.owner[min(backup.values)].kill()
    return adopt(store, store.owners()[:1] + copies, options, step)


def one_shard(store, step):
    return replace(store, store.backups[:1], [SILENT], step)


def several_shards(store, step):
    return replace(store, store.backups[1:], [SILENT], step)


def whole_store(store, step):
    return replace(store, store.backups, [], step)


def shard_of_restored_store(store, step):
    if step == 0:
        whole_store(store, -1)
    return replace(store, [store.backups[step % 3]], [SILENT, FORCE], step)


def lost_range(store, step):
    store.owner['j'].kill()
    interrupted = take_over(store, store.owner['b'], 'jl', step)
    store.check_health()
    store.move('jl', Cluster(store))
    return interrupted


def lost_target(store, step):
    source, target = store.owner['l'], Cluster(store)
    crash_in_move(store, 'l', target, target, 'open')
    return take_over(store, source, 'l', step, keeps=True)


def lost_source(store, step):
    target = Cluster(store)
    crash_in_move(store, 'jl', target, store.owner['j'], 'give')
    return take_over(store, target, 'jl', step, keeps=True)


def lost_users(store, step):
    """The shards that have the latest users are lost while an adopted one waits for them."""
    store.change_catalog()
    store.owner['b'].kill()
    waiting = Cluster(store, store.backups[0])
    store.ctl([waiting], 'fault', 'add', 'isolate')
    while not waiting.claims():
        store.ctl(store.running(), 'shard', 'adopt', SILENT, FORCE, '--timeout', '1s', statuses=(4, 5))
    store.check_claims(from_backup)
    backup = store.back_up(waiting, '--without-majority')
    store.close()
    return adopt(store, [Cluster(store, b) for b in (backup, *store.backups[1:3])], [SILENT, FORCE], step)


def rivals(store, step):
    """A second operator recovers the same range in the middle of the first one's command."""
    def command(kind, heir):
        words = ([heir], '--start', 'j', FORCE) if kind == 'range' else ([heir, Cluster(store, store.backups[2])],)
        return lambda: statuses.append(store.ctl(words[0], 'shard', 'adopt', SILENT, *words[1:], statuses=(0, 4))[0])

    met = False
    for kinds in itertools.product(('backup', 'range'), repeat=2):
        statuses, heirs = [], [store.owner['b'], store.owner['f']]
        store.owner['j'].kill()
        first, second = map(command, kinds, heirs)
        with store.before_request(step, lambda: second() or True):
            first()
        assert statuses.count(0) == 1
        met |= len(statuses) == 2
        store.check_claims(lambda c, key: None if c in heirs else from_backup(c, key))
        store.check_health()
        if store.owner['j'] in heirs:
            store.move('jl', Cluster(store))
    return met


PROCEDURES = {f.__name__: f for f in (one_shard, several_shards, whole_store, shard_of_restored_store, lost_range,
                                      lost_target, lost_source, lost_users, rivals)}


def repeat(store, procedure):
    for step in itertools.count():
        interrupted = procedure(store, step)
        store.check_health()
        if not interrupted:
            assert step > 1
            return


# ---- random sequences


class Chance:
    def __init__(self, store, rng):
        self.store, self.rng = store, rng
        self.sets = [(store.backups[:], store.backups[:])]  # each backup of all shards, and all backups until then

    def step(self):
        return self.rng.randrange(8)

    def run_from(self, key):
        """Returns some adjacent keys that have one owner."""
        run = list(itertools.takewhile(lambda k: self.store.owner[k] is self.store.owner[key], KEYS[KEYS.index(key):]))
        return run[:self.rng.randint(1, len(run))]

    def plan_move(self):
        keys = self.run_from(self.rng.choice(KEYS))
        others = [c for c in self.store.owners() if c is not self.store.owner[keys[0]]]
        return keys, Cluster(self.store) if len(others) < self.rng.randint(2, 3) else self.rng.choice(others)

    def move(self):
        self.store.move(*self.plan_move())

    def back_up(self):
        self.sets.append(([self.store.back_up(c) for c in self.store.owners()], self.store.backups[:]))

    def restart(self):
        cluster = self.rng.choice(self.store.running())
        cluster.kill()
        cluster.start()

    def lose_shards(self):
        owners = self.store.owners()
        for c in self.rng.sample(owners, min(self.rng.randint(1, 2), len(owners) - 1)):
            c.kill()

    def lose_store(self):
        del self.sets[self.rng.randint(1, len(self.sets)):]
        self.store.backups = self.sets[-1][1][:]
        copies = [Cluster(self.store, b) for b in self.sets[-1][0]]
        self.store.write()
        for c in self.store.owners():
            c.kill()
        self.rng.shuffle(copies)
        adopt(self.store, copies, [], self.step(), meanwhile=self.restart)
        assert not self.store.lost_keys()

    def lose_partner(self):
        keys, target = self.plan_move()
        source, point = self.store.owner[keys[0]], self.rng.choice(('import', 'open', 'seal', 'give', 'release'))
        victim, survivor = (target, source) if point in ('import', 'open') else (source, target)
        store, was_shard = self.store, target in self.store.owners()
        crash_in_move(store, keys, target, victim, point)
        if self.rng.random() < 0.5:
            store.back_up(survivor)
        if point == 'open' and was_shard and self.rng.random() < 0.5:
            self.lose_source_instead(keys, source, target)
        elif store.owners() not in ([], [survivor]) and self.rng.random() < 0.3:
            survivor.kill()
        elif point == 'import':
            store.ctl([source], 'shard', 'cancel')
        elif point != 'release':
            self.spare_copy(keys, survivor)
            take_over(store, survivor, keys, self.step(), keeps=True)

    def lose_source_instead(self, keys, source, target):
        source.kill()
        target.start()
        self.store.owner.update(dict.fromkeys(keys, source))
        if self.rng.random() < 0.5:
            self.store.ctl([target], 'shard', 'cancel', FORCE)
        else:
            take_over(self.store, target, keys, self.step(), keeps=True)

    def spare_copy(self, keys, survivor):
        """Without --force, no backup replaces the newer copy of a move."""
        copy = Cluster(self.store, self.rng.choice([b for b in self.store.backups if keys[0] in b.values]))
        self.store.ctl([survivor, copy], 'shard', 'adopt', SILENT, statuses=(2, 4))
        copy.kill()

    def recover(self):
        """Gives an owner to some of the lost keys, unless that is lost too in the middle of its adoption."""
        store, rng, lost = self.store, self.rng, self.store.lost_keys()
        usable = list({b.origin: b for b in rng.sample(store.backups, len(store.backups))
                       if set(b.values) & set(lost)}.values())
        if rng.random() < 0.25:
            take_over(store, rng.choice(store.owners()), [rng.choice(lost)], self.step())
            return
        # A shard that still serves is a reason for refusal if another backup leaves nothing to its copy.
        backups = usable[:1 if any(b.origin.runs() for b in usable[:2]) else rng.randint(1, 2)]
        copies = [Cluster(store, b) for b in backups]
        endpoints = rng.sample(copies + [rng.choice(store.owners())], len(copies) + 1)
        adopt(store, endpoints, [SILENT, FORCE], self.step(),
              meanwhile=rng.choice((self.restart, lambda: [c.kill() for c in copies], lambda: None)))
        assert len(store.lost_keys()) < len(lost) or not copies[0].runs(), 'the backups were not used'

    def round(self):
        event = self.rng.choice((self.move, self.move, self.back_up, self.back_up, self.store.change_catalog,
                                 self.lose_shards, self.lose_shards, self.lose_partner, self.lose_partner,
                                 self.lose_store))
        print('----', event.__name__, self.store.owner)
        event()
        while self.store.lost_keys():
            self.store.settle()
            self.store.write()
            self.recover()
        self.store.check_health()
        self.store.ctl([self.rng.choice(self.store.owners())], 'doctor')


def main():
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawTextHelpFormatter)
    parser.add_argument('bin')
    parser.add_argument('procedure', choices=[*PROCEDURES, 'random'])
    parser.add_argument('--format', default='7', help='the data formats of new clusters, such as 6,7')
    parser.add_argument('--seed', type=int, default=1)
    parser.add_argument('--old', metavar='BIN', help='the release that runs the clusters in format 6')
    parser.add_argument('--rounds', type=int, default=30)
    args = parser.parse_args()
    rng = random.Random(args.seed)

    def choose_release(backup):
        if backup:
            return backup.origin.bin, []
        chosen = rng.choice(args.format.split(','))
        return args.old if args.old and chosen == '6' else args.bin, ['--data-format', chosen]

    signal.signal(signal.SIGTERM, lambda *_: sys.exit('terminated'))
    sys.stdout.reconfigure(line_buffering=True)
    store = Store(args.bin, choose_release)
    try:
        store.found()
        store.move('jl', Cluster(store))
        store.move('fh', Cluster(store))
        for key in 'bfj':
            store.back_up(store.owner[key])
        store.write()
        if args.procedure == 'random':
            chance = Chance(store, rng)
            for _ in range(args.rounds):
                chance.round()
        else:
            repeat(store, PROCEDURES[args.procedure])
    finally:
        store.close()


main()
