"""Each call of the Python package against a real node, which the variables of raftkv-ctl name."""

import asyncio
import inspect
import math
import os
import queue
import re
import select
import subprocess
import unittest
from pathlib import Path

import raftkv
from raftkv import _errors, _library, _watch

REPO = Path(__file__).resolve().parents[2]
PATIENCE = 30


class Case(unittest.TestCase):
    def setUp(self) -> None:
        self.kv = self.enterContext(raftkv.connect())
        self.p = self.id() + "/"

    def text(self, key: str) -> str | None:
        item = self.kv.get(self.p + key)
        return item and item.text


class Declarations(unittest.TestCase):
    """ctypes cannot read the header, so a wrong declaration would corrupt memory."""

    header = re.sub(r"/\*.*?\*/", "", (REPO / "lib/public/raftkv.h").read_text(), flags=re.S)

    def letters(self, declaration: str) -> str:
        if "*" in declaration:
            return "s" if re.match(r"\s*const (char|void) \*", declaration) else "p"
        types = {"void": "v", "int": "i", "uint32_t": "w", "int64_t": "l", "uint64_t": "u", "size_t": "z"}
        return (types | {"raftkv_stop_check": "p"})[declaration.split()[0]]

    def test_signatures_are_those_of_the_header(self) -> None:
        declared = {
            name: self.letters(result) + ":" + "".join(map(self.letters, arguments.split(","))).replace("v", "")
            for result, name, arguments in re.findall(r"^([\w ]+[ *])raftkv_(\w+)\((.*?)\);", self.header, re.M | re.S)
        }
        declared |= {"item_key": "p:pp", "item_value": "p:pp"}  # their bytes may contain a NUL
        used = _library.WAITING | _library.QUICK
        self.assertEqual(used, {name: declared[name] for name in used})

    def test_constants_are_those_of_the_header(self) -> None:
        numbers = {name: int(number) for name, number in re.findall(r"RAFTKV_(\w+) = (\d+)", self.header)}
        options = {name[4:]: numbers.pop(name) for name in list(numbers) if name.startswith("OPT_")}
        events = {numbers.pop(name): name[6:].lower() for name in list(numbers) if name.startswith("EVENT_")}
        self.assertEqual(options, {option.name: option.value for option in _library.Option})
        self.assertEqual(events, _watch.EVENT_TYPES)
        for name in "OK", "END", "NOT_FOUND", "UNKNOWN_OUTCOME", "COMPACTED", "TIMED_OUT":
            self.assertEqual(getattr(_library, name), numbers[name])
        renamed = {"INTERRUPTED": "CLOSED", "OVERFLOW": "SUMOVERFLOW"}
        self.assertEqual(
            {
                number: renamed.get(name, name).replace("_", "") + "ERROR"
                for name, number in numbers.items()
                if number > 1
            },
            {number: kind.__name__.upper() for number, kind in _errors.BY_STATUS.items()},
        )

    def test_only_an_unknown_outcome_may_have_been_applied(self) -> None:
        unsure = [kind for kind in _errors.BY_STATUS.values() if not issubclass(kind, raftkv.NotAppliedError)]
        self.assertEqual(unsure, [raftkv.UnknownOutcomeError])

    def test_the_manual_has_every_name_and_parameter(self) -> None:
        words = set(re.findall(r"\w+", (REPO / "man/raftkv-python.3.md").read_text()))
        public = [getattr(raftkv, name) for name in raftkv.__all__]
        members = {
            (name, member)
            for kind in filter(inspect.isclass, public)
            for name, member in vars(kind).items()
            if not name.startswith("_")
        }
        functions = filter(inspect.isfunction, [raftkv.connect, *(member for _, member in members)])
        parameters = {name for function in functions for name in inspect.signature(function).parameters}
        self.assertEqual({*raftkv.__all__, *(name for name, _ in members), *parameters} - words, {"self"})


class Data(Case):
    def test_put_get_and_delete(self) -> None:
        key = self.p + "é"
        self.assertIsNone(self.kv.get(key))
        first = self.kv.put(key, "ü", if_version=0)
        second = self.kv.put(key.encode(), bytearray(b"\0\xff"), if_version=first)
        item = self.kv.get(key)
        self.assertEqual(item, (key, b"\0\xff", second, first, item.timestamp_ms, 0))
        self.assertGreater(item.timestamp_ms, 10**12)
        self.assertEqual(self.kv.get(key, at=first).text, "ü")
        self.assertRaises(raftkv.ConditionFailedError, self.kv.put, key, "", if_version=0)
        self.assertRaises(raftkv.ConditionFailedError, self.kv.delete, key, if_version=first)
        self.assertEqual([self.kv.delete(key), self.kv.delete(key)], [True, False])

    def test_a_binary_key_and_an_empty_value_come_back(self) -> None:
        self.kv.put(self.p.encode() + b"\0\xff", b"")
        [item] = self.kv.scan(self.p)
        self.assertEqual((item.key, item.value), (self.p + "\0\udcff", b""))
        self.assertTrue(self.kv.delete(item.key))

    def test_additions(self) -> None:
        self.assertEqual([self.kv.add(self.p), self.kv.add(self.p, -3, ttl=60)], [1, -2])
        self.assertNotEqual(self.kv.get(self.p).lease, 0)
        self.assertRaises(raftkv.SumOverflowError, self.kv.add, self.p, -(2**63))
        self.kv.put(self.p, "x")
        self.assertRaises(raftkv.NotANumberError, self.kv.add, self.p)

    def test_leases(self) -> None:
        for lease in self.kv.grant_lease(60), self.kv.grant_lease(60, key=self.p):
            self.kv.put(self.p, "", lease=lease)
            self.assertEqual(self.kv.get(self.p).lease, lease)
            self.kv.renew_lease(lease)
            self.kv.revoke_lease(lease)
            self.assertIsNone(self.kv.get(self.p))
            self.assertRaises(raftkv.LeaseUnknownError, self.kv.renew_lease, lease)

    def test_a_scan_shows_one_moment_while_its_client_writes(self) -> None:
        versions = [self.kv.put(self.p + name, name) for name in "abcde"]

        def texts(**options: object) -> str:
            return "".join(item.text for item in self.kv.scan(self.p, **options))

        self.assertEqual(texts(start=self.p + "b", end=self.p + "e", reverse=True, limit=2), "dc")
        self.assertEqual([texts(at=versions[1]), texts(keys_only=True)], ["ab", ""])
        for snapshot, deleted, expected in (True, "e", "abcde"), (False, "d", "abc"):
            found = ""
            for item in self.kv.scan(self.p, page_size=2, snapshot=snapshot):
                self.kv.delete(self.p + deleted)
                found += item.text
            self.assertEqual(found, expected)

    def test_lookups(self) -> None:
        for number in range(4):
            self.kv.put(f"indexed/{9 - number}", f'{{"n":{number}}}')
        self.assertEqual([item.key for item in self.kv.lookup("by-n", gt=0.5, lte=2)], ["indexed/8", "indexed/7"])
        self.assertEqual([item.key for item in self.kv.lookup("by-n", eq=0)], ["indexed/9"])
        self.assertRaises(raftkv.NotFoundError, list, self.kv.lookup("absent"))

    def test_transactions(self) -> None:
        a, b, c = (self.p + name for name in "abc")
        create = self.kv.txn().if_absent(a).put(a, "1", ttl=60).add(b, 5).get(c).delete(c)
        result = create.commit()
        self.assertTrue(result.succeeded and result)
        self.assertEqual([item and item.version for item in result.items], [result.version] * 2 + [None] * 2)
        self.assertEqual((result.items[1].text, self.text("a")), ("5", "1"))
        self.assertRaises(raftkv.ConditionFailedError, create.commit)
        result = create.otherwise().get(b).commit()
        self.assertEqual((result.succeeded, [item.text for item in result.items]), (False, ["5"]))
        self.assertFalse(result)
        self.kv.txn().if_value(a, "1").if_present(b).if_version(c, 0).delete(a).commit()
        self.assertIsNone(self.text("a"))

    def test_wrong_arguments_are_refused_before_anything_is_written(self) -> None:
        kv, key = self.kv, self.p
        for kind, text, call in [
            (TypeError, "not int", lambda: kv.put(key, 5)),
            (TypeError, "not NoneType", lambda: kv.get(None)),
            (TypeError, "float", lambda: kv.add(key, 1.5)),
            (ValueError, "empty", lambda: kv.put("", "")),
            (ValueError, "UTF-8", lambda: kv.put(key, "\ud800")),
            (ValueError, "if_version", lambda: kv.put(key, "", if_version=2**64)),
            (ValueError, "amount", lambda: kv.add(key, 2**63)),
            (ValueError, "seconds", lambda: kv.put(key, "", ttl=0)),
            (ValueError, "seconds", lambda: kv.txn().put(key, "", ttl=math.inf).commit()),
            (ValueError, "seconds", lambda: kv.register(key, "", ttl=0.1)),
            (TypeError, "not awaited", lambda: kv.follow(key, on_change=asyncio.sleep)),
            (ValueError, "ttl", lambda: kv.lock(key, ttl=math.nan)),
            (ValueError, "wait", lambda: kv.lock(key, wait=-1)),
            (ValueError, "^limit must be from 1 ", lambda: list(kv.scan(key, limit=0))),
            (ValueError, "^page_size must be from 1 ", lambda: list(kv.scan(key, page_size=0))),
            (ValueError, "^since must be from 0 ", lambda: kv.watch(key, since=2**64 - 1)),
            (ValueError, "^ttl and lease ", lambda: kv.put(key, "", ttl=1, lease=1)),
            (ValueError, "NUL", lambda: raftkv.connect(token="a\0b")),
            (ValueError, "timeout", lambda: raftkv.connect(timeout=2**32 / 1000 + 1)),
            (ValueError, "empty", lambda: raftkv.connect([])),
            (ValueError, "either", lambda: raftkv.connect(user="ann")),
            (ValueError, "either", lambda: raftkv.connect(token="a", user="ann", password="b")),
            (raftkv.TooLargeError, "4097", lambda: kv.get("k" * 4097)),
            (raftkv.TooLargeError, "", lambda: kv.put(key, bytes(2 << 20))),
        ]:
            with self.subTest(text), self.assertRaisesRegex(kind, text):
                call()
        self.assertEqual(list(kv.scan(key)), [])


class Coordination(Case):
    def test_a_watch_reports_the_state_and_changes_and_can_be_continued(self) -> None:
        self.kv.put(self.p + "a", "1")
        with self.kv.watch(self.p, prefix=True, since=0, previous=True) as watch:
            self.assertEqual([next(watch).type, next(watch).type], ["state", "state_end"])
            self.assertRaises(raftkv.TimedOutError, watch.next, 0)
            version = self.kv.put(self.p + "a", "2")
            event = watch.next(PATIENCE)
            self.assertEqual((event.type, event.item.version, event.previous.text), ("put", version, "1"))
        self.assertEqual(list(watch), [])
        self.kv.delete(self.p + "a")
        self.assertEqual(next(self.kv.watch(self.p + "a", since=watch.position, origin=watch.origin)).type, "delete")

    def test_a_follower_shows_whole_versions_and_outlasts_a_failed_callback(self) -> None:
        states: queue.Queue[raftkv.State] = queue.Queue()

        def changed(state: raftkv.State) -> None:
            states.put(state)
            if len(state) == 3:
                raise RuntimeError("three")

        self.kv.put(self.p + "m", "0")
        with self.assertLogs("raftkv", "ERROR"), self.kv.follow(self.p, on_change=changed) as follower:
            first = states.get_nowait()
            version = self.kv.txn().put(self.p + "z", "1").put(self.p + "a", "2").commit().version
            second = states.get(timeout=PATIENCE)
            self.assertEqual([item.text for item in second.values()], ["2", "0", "1"])
            self.assertGreaterEqual(second.version, version)
            self.assertEqual(list(first), [self.p + "m"])
            self.assertIn(self.p.encode() + b"m", first)
            later = iter(follower)
            self.assertIs(next(later), second)
            self.kv.delete(self.p + "m")
            self.assertEqual(list(next(later)), [self.p + "a", self.p + "z"])
            self.assertIs(states.get(timeout=PATIENCE), follower.state)
            follower.check()
        self.assertEqual(list(later), [])
        self.assertRaises(raftkv.ClosedError, lambda: follower.state)
        self.assertRaises(ZeroDivisionError, self.kv.follow, self.p, on_change=lambda _: 1 / 0)

    def test_a_registration_writes_its_key_again_and_deletes_it(self) -> None:
        with self.kv.watch(self.p) as watch, self.kv.register(self.p, "here", ttl=1) as registration:
            self.assertEqual(self.text(""), "here")
            self.kv.delete(self.p)
            self.assertEqual([watch.next(PATIENCE).type == "put" for _ in range(3)], [True, False, True])
        self.assertIsNone(self.text(""))
        self.assertRaises(raftkv.ClosedError, registration.check)

    def test_a_registration_takes_over_only_a_key_with_its_value_and_ttl(self) -> None:
        self.kv.put(self.p, "precious")
        self.assertRaisesRegex(raftkv.ConditionFailedError, "is permanent", self.kv.register, self.p, "here")
        self.assertEqual(self.text(""), "precious")
        self.kv.put(self.p, "theirs", ttl=3600)
        self.assertRaisesRegex(raftkv.ConditionFailedError, "another value", self.kv.register, self.p, "here")
        self.assertEqual(self.text(""), "theirs")
        self.kv.put(self.p, "here", ttl=3600)
        self.assertRaisesRegex(raftkv.ConditionFailedError, "another TTL", self.kv.register, self.p, "here")
        with self.kv.register(self.p, "here", ttl=3600):
            self.assertEqual(self.text(""), "here")
            self.kv.put(self.p, "here")
        self.assertEqual(self.text(""), "here")

    def test_a_lock_excludes_others_and_fences_its_writes(self) -> None:
        with self.kv.lock(self.p + "lock") as lock:
            self.assertRegex(self.text("lock"), f":{os.getpid()}$")
            self.assertEqual(self.kv.get(lock.key).version, lock.token)
            self.assertRaises(raftkv.TimedOutError, self.kv.lock, lock.key, wait=0)
            self.assertTrue(0 < lock.check() <= 15)
            self.assertFalse(lock.wait_lost(0.01))
            lock.put(self.p + "n", "1")
        for keys in lock, self.kv.fenced(lock.key, lock.token):
            self.assertRaises(raftkv.FencedError, keys.put, self.p + "n", "2")
            self.assertRaises(raftkv.FencedError, keys.add, self.p + "n")
            self.assertRaises(raftkv.FencedError, keys.delete, self.p + "n")
            self.assertRaises(raftkv.FencedError, keys.txn().delete(self.p + "n").commit)
            self.assertEqual(keys.txn().get(self.p + "n").commit().items[0].text, "1")
        self.assertRaises(raftkv.LockLostError, lock.check)
        self.assertIsNone(self.text("lock"))

    def test_a_lost_lock_is_reported_unless_another_exception_is(self) -> None:
        with self.assertRaises(raftkv.LockLostError), self.kv.lock(self.p) as lock:
            self.kv.delete(self.p)
            self.assertTrue(lock.wait_lost(PATIENCE))
            self.assertEqual(select.select([lock], [], [], 0)[0], [lock])
        with self.assertRaises(ZeroDivisionError), self.kv.lock(self.p):
            self.kv.delete(self.p)
            raise ZeroDivisionError

    def test_locks_and_registrations_need_no_reference_and_end_with_their_client(self) -> None:
        with raftkv.connect() as other:
            other.lock(self.p + "lock", "held")
            other.register(self.p + "service", "up")
            self.assertEqual([item.text for item in self.kv.scan(self.p)], ["held", "up"])
        self.assertEqual(list(self.kv.scan(self.p)), [])
        self.assertRaises(raftkv.ClosedError, other.get, self.p)

    def test_the_example_of_the_manual(self) -> None:
        page = (REPO / "man/raftkv-python.3.md").read_text().split("## COMMON TASKS")[1]
        code, printed = re.findall(r"```(?:python|text)\n(.*?)```", page, re.S)[:2]
        self.assertEqual(subprocess.check_output([os.environ["PYTHON"], "-c", code], text=True), printed)

    def test_the_example_of_the_readme(self) -> None:
        [code] = re.findall(r"```python\n(.*?)```", (REPO / "README.md").read_text(), re.S)
        self.assertEqual(subprocess.check_output([os.environ["PYTHON"], "-c", code], text=True), "['10.0.0.9:80']\n")


if __name__ == "__main__":
    unittest.main()
