"""Converts arguments and results. ctypes would truncate a number or a string silently, so they are checked here."""

import math
import operator
import os
from collections.abc import Mapping, Sequence
from ctypes import byref, c_size_t, c_void_p, string_at
from typing import NamedTuple, TypeAlias

from ._errors import InvalidError, NoResourcesError
from ._library import FOREVER, Option, lib

Data: TypeAlias = str | bytes | bytearray | memoryview
Fences: TypeAlias = Sequence[tuple[bytes, int]]
Settings: TypeAlias = Mapping[Option, int | bytes | None]

TTL_MAX_SECONDS = 30 * 24 * 3600


class Item(NamedTuple):
    """A key with its value. A number that the item does not have is 0."""

    key: str
    value: bytes
    version: int
    created: int
    timestamp_ms: int
    lease: int

    @property
    def text(self) -> str:
        """The value as UTF-8."""
        return self.value.decode()


def encode(data: Data) -> bytes:
    if isinstance(data, str):
        try:
            return data.encode(errors="surrogateescape")
        except UnicodeEncodeError as cause:
            raise InvalidError(f"the text has no form in UTF-8: {cause}") from None
    if isinstance(data, bytes | bytearray | memoryview):
        return bytes(data)
    raise TypeError(f"a key or a value must be str or bytes, not {type(data).__name__}")


def sized(data: Data) -> tuple[bytes, int]:
    encoded = encode(data)
    return encoded, len(encoded)


def c_string(what: str, text: str | os.PathLike[str] | None) -> bytes | None:
    encoded = None if text is None else os.fsencode(text)
    if encoded and b"\0" in encoded:
        raise InvalidError(f"{what} cannot contain a NUL")
    return encoded


def integer(what: str, number: int, least: int = 0) -> int:
    """Returns a number of 64 bits."""
    number = operator.index(number)
    if not least <= number < least + 2**64:
        raise InvalidError(f"{what} must be from {least} to {least + 2**64 - 1}")
    return number


def unsigned(what: str, number: int | None) -> int | None:
    return None if number is None else integer(what, number)


def milliseconds(what: str, seconds: float) -> int:
    if not seconds >= 0:  # NaN fails too
        raise InvalidError(f"{what} must be a number of seconds that is not negative")
    return math.ceil(round(min(seconds * 1000, FOREVER), 6))


def ttl_ms(seconds: float) -> int:
    """Converts a TTL to milliseconds. The range is checked here, because the library would state it in milliseconds."""
    if not 1 <= seconds <= TTL_MAX_SECONDS:
        raise InvalidError(f"ttl must be from 1 to {TTL_MAX_SECONDS} seconds")
    return milliseconds("ttl", seconds)


def optional_ttl_ms(seconds: float | None) -> int | None:
    return None if seconds is None else ttl_ms(seconds)


def wait_ms(what: str, seconds: float | None) -> int:
    return FOREVER if seconds is None else milliseconds(what, seconds)


def allocated(pointer: int | None) -> int:
    if not pointer:
        raise NoResourcesError("out of memory")
    return pointer


class Options:
    """Gives a raftkv_options to a with statement. If the library refuses an option, the call reports that."""

    def __init__(self, settings: Settings, fences: Fences = ()) -> None:
        self._settings = [(option, value) for option, value in settings.items() if value is not None]
        self._fences = fences
        self._pointer: int | None = None

    def __enter__(self) -> int | None:
        if self._settings or self._fences:
            self._pointer = allocated(lib.options_new())
        for option, value in self._settings:
            if isinstance(value, bytes):
                lib.options_set_bytes(self._pointer, option, value, len(value))
            else:
                lib.options_set(self._pointer, option, value)
        for key, version in self._fences:
            lib.options_fence(self._pointer, key, len(key), version)
        return self._pointer

    def __exit__(self, *_: object) -> None:
        if self._pointer:
            lib.options_free(self._pointer)


def key_at(item: int | c_void_p) -> str:
    size = c_size_t()
    return string_at(lib.item_key(item, byref(size)), size.value).decode(errors="surrogateescape")


def item_at(item: int | c_void_p) -> Item:
    """Copies a raftkv_item."""
    size = c_size_t()
    value = string_at(lib.item_value(item, byref(size)), size.value)
    return Item(
        key_at(item),
        value,
        lib.item_version(item),
        lib.item_created(item),
        lib.item_timestamp_ms(item),
        lib.item_lease(item),
    )
