"""Followers, each of which keeps a copy of a prefix up to date from a thread."""

import copy
import functools
import itertools
import logging
import threading
from collections.abc import Callable, Coroutine, Iterator, Mapping
from ctypes import byref, c_void_p
from typing import Self

from ._errors import ClosedError, Error, UnavailableError, error_of
from ._handles import Pool, Shared
from ._library import OK, TIMED_OUT, Option, lib
from ._values import Data, Item, Options, encode, item_at, key_at, sized

log = logging.getLogger("raftkv")
WAIT_MS = 2000  # the library reports an outage only at the end of a wait
RETRY_SECONDS = 1


class State(Mapping[str, Item]):
    """The items of a prefix at one version, by their whole keys and in their order. It never changes."""

    def __init__(self, items: dict[str, Item], version: int) -> None:
        self._items = items
        self.version = version

    @functools.cached_property
    def _keys(self) -> list[str]:
        return sorted(self._items, key=encode)

    def __getitem__(self, key: str | bytes) -> Item:
        return self._items[key.decode(errors="surrogateescape") if isinstance(key, bytes) else key]

    def __iter__(self) -> Iterator[str]:
        return iter(self._keys)

    def __len__(self) -> int:
        return len(self._items)

    def __repr__(self) -> str:
        return f"State({dict(self)}, version={self.version})"


def _changed(state: State, follow: c_void_p) -> State:
    items = state._items.copy()
    before, after = c_void_p(), c_void_p()
    for position in itertools.count():
        if lib.follow_change(follow, position, byref(before), byref(after)) != OK:
            break
        if after:
            item = item_at(after)
            items[item.key] = item
        else:
            del items[key_at(before)]
    return State(items, lib.follow_version(follow))


class Follower:
    """A copy of a prefix. Iterating over it yields the present state, and then waits for each later one."""

    def __init__(self, pool: Pool, prefix: Data, on_change: Callable[[State], object] | None, keys_only: bool) -> None:
        self._prefix, self._on_change = prefix, on_change
        self._news = threading.Condition()  # announces a change of the error, the state or the end
        self._error: Error | None = None
        self._ended = False
        member = Shared("follower", lib.follow_interrupt, lib.follow_free)
        with Options({Option.KEYS_ONLY: bool(keys_only)}) as options:
            self._follow = pool.open(member, lib.follow_open, *sized(prefix), options, learn=False)
        try:
            with self._follow as follow:
                self._state = _changed(State({}, 0), follow)
            if on_change and isinstance(result := on_change(self._state), Coroutine):
                result.close()
                raise TypeError("on_change is not awaited; give a function that calls asyncio.run_coroutine_threadsafe")
            threading.Thread(target=self._run, name="raftkv-follow", daemon=True).start()
        except BaseException:
            self._follow.close()
            raise

    def _run(self) -> None:
        try:
            while True:
                self._step()
        except ClosedError:
            pass
        finally:
            self.close()

    def _step(self) -> None:
        with self._follow as follow:
            status = lib.follow_next(follow, WAIT_MS)
            state = _changed(self._state, follow) if status == OK else self._state
            error = None if status in (OK, TIMED_OUT) else error_of(status, lib.follow_message(follow))
        self._follow.require()
        if error and not isinstance(self._error, type(error)):
            log.warning("the copy of %r stays at version %d for now: %s", self._prefix, state.version, error)
        with self._news:
            self._state, self._error = state, error
            self._news.notify_all()
            if error and not isinstance(error, UnavailableError):
                self._news.wait_for(lambda: self._ended, RETRY_SECONDS)
        if status == OK and self._on_change:
            try:
                self._on_change(state)
            except Exception:
                log.exception("on_change has failed for version %d of %r", state.version, self._prefix)

    @property
    def state(self) -> State:
        """The latest state that has arrived. It contacts no node."""
        self._follow.require()
        return self._state

    def check(self) -> None:
        """Raises the reason for which the state is not being updated at present, if there is one."""
        self._follow.require()
        if error := self._error:
            raise copy.copy(error)

    def __iter__(self) -> Iterator[State]:
        state = self.state
        while True:
            yield state
            if self._follow.inherited:
                self._follow.require()
            with self._news:
                while self._state is state and not self._ended:
                    if self._error and not isinstance(self._error, UnavailableError):
                        raise copy.copy(self._error)
                    self._news.wait()
                if self._ended:
                    return
                state = self._state

    def close(self) -> None:
        """Ends the updates and all iterations. It does not wait for a call of `on_change` that has begun."""
        if self._follow.inherited:
            return
        self._follow.close()
        with self._news:
            self._ended = True
            self._news.notify_all()

    def __enter__(self) -> Self:
        return self

    def __exit__(self, *_: object) -> None:
        self.close()
