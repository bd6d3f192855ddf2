"""The Python client of RaftKV, a binding of libraftkv. Its manual is raftkv-python(3).

>>> with raftkv.connect() as kv:
...     version = kv.put("fruit/apple", "red")
...     print(kv.get("fruit/apple").text)
"""

from ._client import Client, connect
from ._errors import (
    ClosedError,
    CompactedError,
    ConditionFailedError,
    CrossShardError,
    DiskFullError,
    Error,
    FencedError,
    ForbiddenError,
    IndexBuildingError,
    InternalError,
    InvalidError,
    LeaseUnknownError,
    LockLostError,
    NoResourcesError,
    NotANumberError,
    NotAppliedError,
    NotFoundError,
    SumOverflowError,
    TimedOutError,
    TLSFailedError,
    TooLargeError,
    UnauthenticatedError,
    UnavailableError,
    UnknownOutcomeError,
    UpgradePendingError,
    WrongClusterError,
)
from ._follow import Follower, State
from ._held import Lock, Registration
from ._keys import Keys
from ._library import VERSION as __version__
from ._txn import Result, Transaction
from ._values import Item
from ._watch import Event, Watch

__all__ = [
    "Client",
    "ClosedError",
    "CompactedError",
    "ConditionFailedError",
    "CrossShardError",
    "DiskFullError",
    "Error",
    "Event",
    "FencedError",
    "Follower",
    "ForbiddenError",
    "IndexBuildingError",
    "InternalError",
    "InvalidError",
    "Item",
    "Keys",
    "LeaseUnknownError",
    "Lock",
    "LockLostError",
    "NoResourcesError",
    "NotANumberError",
    "NotAppliedError",
    "NotFoundError",
    "Registration",
    "Result",
    "State",
    "SumOverflowError",
    "TLSFailedError",
    "TimedOutError",
    "TooLargeError",
    "Transaction",
    "UnauthenticatedError",
    "UnavailableError",
    "UnknownOutcomeError",
    "UpgradePendingError",
    "Watch",
    "WrongClusterError",
    "__version__",
    "connect",
]
