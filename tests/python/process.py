"""The Python package with signals, threads, forks and exits. A socket that never answers stands for a hung node."""

import contextlib
import os
import random
import signal
import socket
import subprocess
import time
import unittest
import warnings
from collections.abc import Callable, Iterator
from concurrent.futures import ThreadPoolExecutor

from calls import PATIENCE, Case

import raftkv


@contextlib.contextmanager
def alarm(
    seconds: float, handler: Callable[..., object] = signal.default_int_handler, again: float = 0
) -> Iterator[None]:
    signal.signal(signal.SIGALRM, handler)
    signal.setitimer(signal.ITIMER_REAL, seconds, again)
    try:
        yield
    finally:
        signal.setitimer(signal.ITIMER_REAL, 0)


def descriptors() -> int:
    return len(os.listdir("/proc/self/fd"))


class Hung(Case):
    def hung(self, timeout: float = 60) -> raftkv.Client:
        self.listener = self.enterContext(socket.create_server(("127.0.0.1", 0)))
        return self.enterContext(raftkv.connect(f"127.0.0.1:{self.listener.getsockname()[1]}", timeout=timeout))

    @contextlib.contextmanager
    def node_paused(self) -> Iterator[None]:
        os.kill(int(os.environ["NODE_PID"]), signal.SIGSTOP)
        try:
            yield
        finally:
            os.kill(int(os.environ["NODE_PID"]), signal.SIGCONT)


class Signals(Hung):
    def interrupted(self, call: Callable[[], object]) -> BaseException:
        began = time.monotonic()
        with self.assertRaises(KeyboardInterrupt) as caught, alarm(0.02):
            call()
        self.assertLess(time.monotonic() - began, PATIENCE)
        return caught.exception

    def test_ctrl_c_ends_each_call_to_a_hung_node(self) -> None:
        kv = self.hung()
        for number, call in enumerate(
            [
                lambda: kv.get("k"),
                lambda: kv.put("k", ""),
                lambda: list(kv.scan()),
                kv.txn().get("k").commit,
                lambda: kv.grant_lease(5),
                lambda: kv.watch("k"),
                lambda: kv.follow("k"),
                lambda: kv.register("k", ""),
                lambda: kv.lock("k"),
            ]
        ):
            with self.subTest(number):
                self.interrupted(call)

    def test_ctrl_c_ends_each_wait_and_leaves_the_objects_usable(self) -> None:
        watch, states, lock = self.kv.watch(self.p + "k"), iter(self.kv.follow(self.p + "k")), self.kv.lock(self.p)
        next(states)
        for call in watch.next, lambda: next(states), lock.wait_lost, lambda: self.kv.lock(self.p):
            self.interrupted(call)
        self.kv.put(self.p + "k", "1")
        self.assertEqual(watch.next(PATIENCE).item.text, "1")
        lock.release()
        self.kv.lock(self.p, wait=PATIENCE)  # the interrupted waiter does not hold it

    def test_ctrl_c_ends_a_sent_write_a_later_page_and_a_release(self) -> None:
        kv = self.enterContext(raftkv.connect(timeout=60))
        lock, registration = kv.lock(self.p + "a"), kv.register(self.p + "b", "")
        items = kv.scan(self.p, page_size=1)
        next(items)
        kv.put(self.p, "")
        with self.node_paused():
            self.assertIn("may have been applied", self.interrupted(lambda: kv.put(self.p, "")).__notes__[0])
            for call in lambda: next(items), lock.release, registration.release:
                self.interrupted(call)

    def test_a_handler_that_returns_may_make_calls_and_does_not_end_the_wait(self) -> None:
        holder = self.kv.lock(self.p)

        def handler(*_: object) -> None:
            self.interrupted(self.kv.watch(self.p + "k").next)
            holder.release()

        with alarm(0.02, handler):
            self.assertGreater(self.kv.lock(self.p, wait=PATIENCE).token, holder.token)

    def test_no_ctrl_c_is_lost_in_a_busy_loop(self) -> None:
        self.kv.put(self.p, "")
        for _ in range(300):
            with self.assertRaises(KeyboardInterrupt), alarm(random.uniform(1e-4, 1e-3)):
                for _ in range(10_000):
                    self.kv.get(self.p)
                    self.kv.txn().get(self.p).commit()


class Threads(Hung):
    def test_threads_share_a_client_and_a_lock(self) -> None:
        def count(_: int) -> None:
            with self.kv.lock(self.p + "lock") as lock:
                lock.put(self.p + "locked", str(int(self.text("locked") or 0) + 1))

        with ThreadPoolExecutor(8) as pool:
            self.assertEqual(sorted(pool.map(self.kv.add, [self.p] * 200)), list(range(1, 201)))
            list(pool.map(count, range(16)))
        self.assertEqual(self.text("locked"), "16")

    def test_close_ends_the_calls_of_other_threads(self) -> None:
        self.kv.lock(self.p + "taken", ttl=600)
        with ThreadPoolExecutor(8) as pool:
            with raftkv.connect() as kv:
                ending = [pool.submit(list, kv.watch(self.p)), pool.submit(kv.lock(self.p + "own").wait_lost)]
                states = iter(kv.follow(self.p + "none"))
                next(states)
                ending.append(pool.submit(list, states))
                waiter = pool.submit(kv.lock, self.p + "taken")
            self.assertEqual([call.result(PATIENCE) for call in ending], [[], True, []])
            self.assertIsInstance(waiter.exception(PATIENCE), raftkv.ClosedError)
            kv = self.hung()
            reader = pool.submit(kv.get, "k")
            with self.listener.accept()[0]:
                kv.close()
                self.assertIsInstance(reader.exception(PATIENCE), raftkv.ClosedError)

    def test_abandoned_objects_are_freed(self) -> None:
        self.kv.put(self.p, "")
        before = descriptors()
        for _ in range(20):
            raftkv.connect().get(self.p)
            self.kv.watch(self.p)
            next(self.kv.scan(self.p))
        self.assertLessEqual(descriptors(), before)

    def test_a_write_without_an_answer_is_unknown_and_an_unsent_one_is_not_applied(self) -> None:
        self.assertRaises(raftkv.UnavailableError, self.hung(0.05).put, "k", "")
        with raftkv.connect(timeout=0.5) as kv:
            while True:
                with contextlib.suppress(raftkv.Error):
                    kv.put(self.p, "")
                    break
            with self.node_paused():
                self.assertRaises(raftkv.UnknownOutcomeError, kv.put, self.p, "")


class Processes(Case):
    def test_a_child_may_use_the_client_but_not_what_it_holds(self) -> None:
        lock, registration = self.kv.lock(self.p + "lock", "held"), self.kv.register(self.p + "service", "up")
        watch, follower, items = self.kv.watch(self.p + "n"), self.kv.follow(self.p), self.kv.scan(self.p)
        next(items)
        self.kv.add(self.p + "n")
        with warnings.catch_warnings(action="ignore", category=DeprecationWarning):  # about the follower's thread
            child = os.fork()
        if child == 0:
            status = 1
            try:
                for call in lock.check, registration.check, watch.next, lambda: follower.state, lambda: next(items):
                    self.assertRaisesRegex(raftkv.ClosedError, "parent", call)
                for _ in range(20):
                    lock.add(self.p + "n")
                lock.release()
                self.kv.close()
                status = 0
            finally:
                os._exit(status)
        for _ in range(20):
            self.kv.add(self.p + "n")
        self.assertEqual(os.waitpid(child, 0)[1], 0)
        self.assertEqual([item.text for item in self.kv.scan(self.p)], ["held", "41", "up"])
        self.assertEqual([watch.next(PATIENCE).item.text for _ in range(41)], [str(n) for n in range(1, 42)])

    def test_a_program_exits_quietly_with_all_in_use(self) -> None:
        code = f"""if True:
            import raftkv, threading
            kv = raftkv.connect()
            kv.lock({self.p!r} + "a"), kv.register({self.p!r} + "b", ""), kv.follow({self.p!r})
            threading.Thread(target=kv.watch("none").next, daemon=True).start()
            scan = kv.scan({self.p!r})
            next(scan)
        """
        done = subprocess.run(
            [os.environ["PYTHON"], "-Xdev", "-c", code], capture_output=True, timeout=PATIENCE, check=False
        )
        self.assertEqual((done.returncode, done.stderr), (0, b""))


if __name__ == "__main__":
    unittest.main()
