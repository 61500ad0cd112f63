"""The exceptions of libais: one class per cs_error_t code, each with advice on what to do."""

from __future__ import annotations

import copyreg
import errno
from typing import Any

from aisexec_ipc.errors import CsError, SaAisError, from_errno, strerror

__all__ = ["CsError", "CsException", "SaAisError", "error_class", "from_os_error", "strerror"]

FORKED = "it belongs to the parent process: get a new one after fork"
"""The advice for an object that a forked child has inherited."""


class CsException(Exception):
    """The base of all libais errors. `code` is the cs_error_t; the message gives call, cause and remedy."""

    code: int = CsError.LIBRARY
    advice: str = ""

    def __init_subclass__(cls) -> None:
        if "code" in vars(cls):  # the first class with a code stands for it
            _CLASSES.setdefault(cls.code, cls)

    def __init__(self, what: str, *, code: int | None = None, advice: str | None = None) -> None:
        """Create the error for the call `what`.  `code` and `advice` override the class's defaults."""
        if code is not None:
            self.code = code
        if advice is not None:
            self.advice = advice
        self.what = what
        advice = f" - {self.advice}" if self.advice else ""
        super().__init__(f"{what}: {strerror(self.code)} ({int(self.code)}){advice}")

    def __reduce__(self) -> tuple[Any, ...]:
        """Pickle and copy without `__init__`, which would take the whole message for the call's name."""
        return copyreg.__newobj__, (type(self),), {**vars(self), "args": self.args}  # type: ignore[attr-defined]


_CLASSES: dict[int, type[CsException]] = {}


class LibraryError(CsException):
    """The daemon is not running, has exited, or sent a malformed response."""

    code = CsError.LIBRARY
    advice = "check that the daemon is running, then open a new handle"


class VersionError(CsException):
    """The daemon is too old for this library.  It keeps running."""

    code = CsError.VERSION
    advice = "the library and the daemon use different protocol versions"


class InitError(CsException):
    code = CsError.INIT
    advice = "the service could not be initialised: see the daemon's log"


class TimedOutError(CsException):
    """The call did not complete within its timeout."""

    code = CsError.TIMEOUT
    advice = "the daemon is busy or stopped: try again, or use a longer timeout"


class TryAgainError(CsException):
    """The call had no effect, because the daemon is starting or synchronising, or its send queue is full."""

    code = CsError.TRY_AGAIN
    advice = "the call had no effect: retry it shortly, or set retry_for"


class NoQuorumError(TryAgainError):
    """The call needs quorum, and this node did not get it within the timeout."""

    advice = "this node has no quorum: `aisctl status` shows which nodes are missing"


class InvalidParamError(CsException):
    code = CsError.INVALID_PARAM
    advice = "correct the arguments"


class NoMemoryError(CsException):
    code = CsError.NO_MEMORY
    advice = "out of memory, or a limit of this library is reached"


class BadHandleError(CsException):
    """The handle is closed, or was inherited from the parent process through a fork."""

    code = CsError.BAD_HANDLE
    advice = "open a new handle"


class BusyError(CsException):
    code = CsError.BUSY
    advice = "an earlier operation is in progress: wait for its event, then retry"


class AccessError(CsException):
    code = CsError.ACCESS
    advice = "the user lacks this permission: see section rights of corosync.conf"


class NotExistError(CsException):
    code = CsError.NOT_EXIST
    advice = "the named object does not exist, or this handle has not joined it"


class LockLostError(CsException):
    """Another program may hold the lock.

    It is no NotExistError, because a handler for a missing section or queue must not hide the loss.
    """

    code = CsError.NOT_EXIST
    advice = "stop using what the lock protects, then acquire it again"


class CheckpointLostError(BadHandleError):
    """No remaining node has a complete copy of an open checkpoint.  Its code is BAD_HANDLE."""

    advice = "the checkpoint is lost, because no remaining node has a complete copy: open its name again"


class NameTooLongError(CsException):
    code = CsError.NAME_TOO_LONG
    advice = "use a shorter name"


class ExistError(CsException):
    code = CsError.EXIST
    advice = "it already exists: use it, or remove it first"


class NoSpaceError(CsException):
    code = CsError.NO_SPACE
    advice = "/dev/shm or a buffer is full: free some space"


class InterruptError(CsException):
    """The membership changed while a fragmented message was being sent.  No member received the message."""

    code = CsError.INTERRUPT
    advice = "no member received the message, send it again"


class NameNotFoundError(CsException):
    code = CsError.NAME_NOT_FOUND
    advice = "no such name"


class NoResourcesError(CsException):
    code = CsError.NO_RESOURCES
    advice = "the daemon has reached a resource limit: its log names the limit"


class NotSupportedError(CsException):
    code = CsError.NOT_SUPPORTED
    advice = "the daemon does not support this call: check that the service is loaded"


class BadOperationError(CsException):
    code = CsError.BAD_OPERATION
    advice = "the operation is not allowed in the current state"


class FailedOperationError(CsException):
    code = CsError.FAILED_OPERATION
    advice = "the operation failed: see the daemon's log"


class MessageError(CsException):
    """A message from the daemon is malformed, or a quorum device polled with an outdated ring id."""

    code = CsError.MESSAGE_ERROR
    advice = "for qdevice_poll, use the ring id of the latest event; otherwise open a new handle"


class QueueFullError(CsException):
    code = CsError.QUEUE_FULL
    advice = "retry the call later"


class QueueNotAvailableError(CsException):
    code = CsError.QUEUE_NOT_AVAILABLE
    advice = "retry the call later"


class BadFlagsError(CsException):
    code = CsError.BAD_FLAGS
    advice = "correct the flags"


class TooBigError(CsException):
    code = CsError.TOO_BIG
    advice = "send less data in one call"


class NoSectionsError(CsException):
    code = CsError.NO_SECTIONS
    advice = "nothing is left to iterate over"


class ContextNotFoundError(CsException):
    code = CsError.CONTEXT_NOT_FOUND
    advice = "no such context"


class TooManyGroupsError(CsException):
    code = CsError.TOO_MANY_GROUPS
    advice = "leave a group first"


class SecurityError(CsException):
    code = CsError.SECURITY
    advice = "permission denied by security policy"


_BUILTINS: dict[type[CsException], type[Exception]] = {
    TimedOutError: TimeoutError,
    TryAgainError: TimeoutError,
    LibraryError: ConnectionError,
    AccessError: PermissionError,
    BadHandleError: ValueError,  # as for a closed file
    InvalidParamError: ValueError,
    NameTooLongError: ValueError,
    TooBigError: ValueError,
}
_WITH_BUILTIN: dict[type[CsException], type[CsException]] = {}


class _WithBuiltin(type):
    """The type of a class that adds a built-in base.  Pickle cannot find such a class by its name."""


def _class_with_builtin(kind: type[CsException]) -> type[CsException]:
    """Return the class of `with_builtin`.  Pickles name this function."""
    if issubclass(kind, CheckpointLostError):  # a handler for a malformed value must not catch a loss
        return kind
    if kind not in _WITH_BUILTIN:
        made: Any = kind
        for base, builtin in _BUILTINS.items():
            if issubclass(kind, base) and not issubclass(kind, builtin):
                made = _WithBuiltin(kind.__name__, (kind, builtin), {"__module__": kind.__module__})
                break
        _WITH_BUILTIN.setdefault(kind, made)  # another thread may have been faster
    return _WITH_BUILTIN[kind]


def _reduce_class(made: type) -> tuple[Any, ...]:
    return _class_with_builtin, made.__bases__[:1]


copyreg.pickle(_WithBuiltin, _reduce_class)


def with_builtin(error: CsException, what: str | None = None) -> CsException:
    """Return a copy of `error` that is also the matching built-in exception, such as TimeoutError.

    The released classes cannot have these bases, because `except OSError` would begin to catch them.
    what: replaces the name of the call.
    """
    kind = _class_with_builtin(type(error))
    copy = kind.__new__(kind)
    vars(copy).update(vars(error), what=what or error.what)
    copy.args = (f"{copy.what}: {copy.advice}" if copy.advice else copy.what,)
    return copy


def error_class(code: int) -> type[CsException]:
    """Return the exception class for a cs_error_t, or CsException for an unknown code."""
    return _CLASSES.get(code, CsException)


def from_code(code: int, what: str) -> CsException:
    """Return the exception for the error `code` of the call `what`."""
    return error_class(code)(what, code=code)


def from_os_error(error: OSError, what: str) -> CsException:
    """Return the exception for an IPC failure during the call `what`."""
    text = error.strerror or str(error)
    if error.errno == errno.EMFILE:  # the daemon is running, and the text already has the advice
        return LibraryError(f"{what}: {text}", advice="")
    if error.errno == errno.EPROTONOSUPPORT:
        return VersionError(what, advice=text)
    return from_code(from_errno(error.errno or 0) if error.errno else CsError.LIBRARY, f"{what}: {text}")
