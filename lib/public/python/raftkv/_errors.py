"""The exceptions, one for each status of libraftkv."""

import re


class Error(Exception):
    """The base of all exceptions of this package."""


class UnknownOutcomeError(Error):
    """The write was applied once or not at all, or may still be. To repeat the call would be a new write."""


class NotAppliedError(Error):
    """The base of all other exceptions. If the call was a write, it has had no effect and never will."""


class NotFoundError(NotAppliedError):
    """There is no such secondary index."""


class ConditionFailedError(NotAppliedError):
    """A condition did not hold."""


class LockLostError(NotAppliedError):
    """The lock is no longer held."""


class FencedError(LockLostError):
    """A fence did not hold."""


class UnavailableError(NotAppliedError):
    """No node could serve the call in time. It may be repeated."""


class InvalidError(NotAppliedError, ValueError):
    """An argument or a setting is wrong."""


class TooLargeError(NotAppliedError):
    """A limit of the library or of the cluster was exceeded."""


class UnauthenticatedError(NotAppliedError):
    """The credentials are missing or invalid."""


class ForbiddenError(NotAppliedError):
    """The user lacks the right."""


class TLSFailedError(NotAppliedError):
    """The handshake failed because of a certificate or a setting."""


class WrongClusterError(NotAppliedError):
    """The endpoints now lead to another cluster, or a watch's position comes from another store."""


class UpgradePendingError(NotAppliedError):
    """The call needs a later data format than the cluster has."""


class DiskFullError(NotAppliedError):
    """The cluster refuses writes for lack of space."""


class CompactedError(NotAppliedError):
    """The version is older than the cluster's history."""


class LeaseUnknownError(NotAppliedError):
    """The lease does not exist, or has ended."""


class NotANumberError(NotAppliedError):
    """An addition found a value that is not a decimal integer."""


class SumOverflowError(NotAppliedError):
    """The sum does not fit into 64 bits."""


class IndexBuildingError(NotAppliedError):
    """The secondary index cannot be used until it has been built."""


class TimedOutError(NotAppliedError):
    """The wait for a lock or an event is over."""


class ClosedError(NotAppliedError):
    """The object has been closed, or belongs to the parent of this process."""


class NoResourcesError(NotAppliedError):
    """The process has run out of memory, descriptors or threads."""


class InternalError(NotAppliedError):
    """A reply was invalid, or there is a fault in a node or in the library."""


class CrossShardError(NotAppliedError):
    """The keys, fences and lease of the call belong to several shards."""


BY_STATUS: dict[int, type[Error]] = {
    2: NotFoundError,
    3: ConditionFailedError,
    4: FencedError,
    5: UnknownOutcomeError,
    6: UnavailableError,
    7: InvalidError,
    8: TooLargeError,
    9: UnauthenticatedError,
    10: ForbiddenError,
    11: TLSFailedError,
    12: WrongClusterError,
    13: UpgradePendingError,
    14: DiskFullError,
    15: CompactedError,
    16: LeaseUnknownError,
    17: NotANumberError,
    18: SumOverflowError,
    19: IndexBuildingError,
    20: TimedOutError,
    21: ClosedError,
    22: LockLostError,
    23: NoResourcesError,
    24: InternalError,
    25: CrossShardError,
}


# The keyword of any other option is its name in lower case.
KEYWORDS = {"TTL_MS": "ttl", "FROM": "since"}


def _with_keywords(text: str) -> str:
    """Rewords a message about options, which has no text of the user's, with the names of Python's arguments."""
    if not (about := re.fullmatch(r"(?:an option could not be set: )?(RAFTKV_OPT_.*)", text)):
        return text
    return re.sub(r"RAFTKV_OPT_(\w+)", lambda name: KEYWORDS.get(name[1], name[1].lower()), about[1])


def error_of(status: int, message: bytes) -> Error:
    # A later library may add statuses, and none of them stands for a write that may have been applied.
    return BY_STATUS.get(status, NotAppliedError)(_with_keywords(message.decode(errors="replace")))
