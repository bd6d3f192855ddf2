"""Watches."""

import threading
from ctypes import byref, c_void_p
from typing import Literal, NamedTuple, Self, TypeAlias

from ._errors import ClosedError, InvalidError, error_of
from ._handles import Pool, Shared
from ._library import OK, lib
from ._signals import wait_for
from ._values import Data, Item, Options, Settings, item_at, sized, wait_ms

EventType: TypeAlias = Literal["put", "delete", "expire", "state", "state_end"]
EVENT_TYPES: dict[int, EventType] = {1: "put", 2: "delete", 3: "expire", 4: "state", 5: "state_end"}


class Event(NamedTuple):
    """A change of a key. The item of "state_end" has an empty key."""

    type: EventType
    item: Item
    previous: Item | None


class Watch:
    """The changes of keys, each once and in order. A watch with `since=position, origin=origin` continues it."""

    def __init__(self, pool: Pool, key: Data, settings: Settings) -> None:
        member = Shared("watch", lib.watch_interrupt, lib.watch_free)
        with Options(settings) as options:
            self._watch = pool.open(member, lib.watch_open, *sized(key), options, learn=False)
        self._reader = threading.Lock()
        self._event = c_void_p()  # it stays set until it is returned, so that a signal handler cannot lose it
        with self._watch as watch:
            self.position: int = lib.watch_position(watch)
            self.origin: str = lib.watch_origin(watch).decode()

    def next(self, timeout: float | None = None) -> Event:
        """Returns the next event, or raises TimedOutError. After a failure, another call continues."""
        patience = wait_ms("timeout", timeout)
        with self._watch as watch:
            if self._reader.locked():
                raise InvalidError("another call is waiting for an event of this watch")
            with self._reader:
                if not self._event and (status := wait_for(lib.watch_next, watch, patience, byref(self._event))) != OK:
                    raise error_of(status, lib.watch_message(watch))
                previous = lib.event_previous(self._event)
                event = Event(
                    EVENT_TYPES[lib.event_type(self._event)],
                    item_at(lib.event_item(self._event)),
                    item_at(previous) if previous else None,
                )
                self.position, self.origin = lib.watch_position(watch), lib.watch_origin(watch).decode()
                self._event.value = None
                return event

    def close(self) -> None:
        """Ends the watch, also while another thread waits for an event."""
        self._watch.close()

    def __iter__(self) -> Self:
        return self

    def __next__(self) -> Event:
        try:
            return self.next()
        except ClosedError:
            if self._watch.inherited:
                raise
            raise StopIteration from None

    def __enter__(self) -> Self:
        return self

    def __exit__(self, *_: object) -> None:
        self.close()
