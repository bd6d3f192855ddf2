"""Three nodes under load, and the course of one round."""
import os
import select
from collections import Counter
from pathlib import Path
from random import Random

from aims import ANYWHERE, Aim
from checks import check_directories, check_nodes
from journal import Defect
from load import Load
from node import PATIENCE_SECONDS, Node
from switch import Switch

NODES = 3


class Cluster:
    def __init__(self, place: Path, library: Path):
        place.mkdir()
        self.place, self.switch, self.load = place, Switch(place / "switch"), Load()
        preload = {"LD_PRELOAD": str(library), "POWER_SWITCH": str(self.switch.path)}
        self.nodes = [Node(number, place, preload) for number in range(NODES)]

    def close(self) -> None:
        self.load.stop()
        for node in self.nodes:
            node.kill()
        self.load.join()
        for node in self.nodes:
            node.reservation.close()

    def start(self, nodes: list[Node]) -> None:
        members = ",".join(f"{node.name}=http://127.0.0.1:{node.port}" for node in self.nodes)
        for node in nodes:
            node.start(members)

    def form(self) -> None:
        self.start(self.nodes)
        check_nodes(self.nodes, self.load)

    def arm(self, aim: Aim, victims: list[Node], rng: Random) -> None:
        self.switch.arm(aim, rng.randint(1, aim.countdown_max), [node.number for node in victims])

    def await_cut(self, aim: Aim, victims: list[Node]) -> None:
        """The node that trips the switch kills itself. The other victims can change no file after that moment."""
        ends = []
        try:
            for node in self.nodes:
                ends.append(os.pidfd_open(node.process.pid))
            select.select(ends, [], [], PATIENCE_SECONDS)
        except ProcessLookupError:
            pass  # A node has ended already.
        for end in ends:
            os.close(end)
        if not self.switch.has_tripped():
            for node in self.nodes:
                node.require_health()
            raise TimeoutError(f"{victims[0].name} has not reached {aim.name}")
        for node in victims:
            node.kill()
        self.switch.reset()

    def cut(self, aim: Aim, victims: list[Node], rng: Random, defect: Defect) -> Counter[str]:
        """The directories are verified before the restart, because a snapshot or a flush could replace the damage."""
        self.await_cut(aim, victims)
        lost = [node.disk.lose_power(Random(rng.random()), defect) for node in victims]
        check_directories(victims, self.place)
        return sum(lost, Counter())

    def run_round(self, aim: Aim, count: int, rng: Random, defect: Defect = Defect()) -> Counter[str]:
        """Cuts the power of `count` nodes, restarts them, and checks the cluster. Returns what the disks have lost."""
        victims = rng.sample(self.nodes, count)
        first = ANYWHERE if aim.at_start else aim
        self.arm(first, victims, rng)
        self.load.start(self.nodes, rng)
        lost = self.cut(first, victims, rng, defect)
        self.load.stop()
        if aim.at_start:
            self.arm(aim, victims, rng)
            self.start(victims)
            lost = self.cut(aim, victims, rng, defect)
        self.start(victims)
        self.load.join()
        check_nodes(self.nodes, self.load)
        return lost

    def stop_and_check(self) -> None:
        for node in self.nodes:
            node.stop()
        check_directories(self.nodes, self.place)
