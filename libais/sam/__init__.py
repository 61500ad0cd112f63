"""Simple availability manager: restarts a process that dies or stops sending heartbeats (sam_overview(3)).

The names are those of the C library without the prefix: sam_data_store is `Handle.data_store`.  Errors are
raised as exceptions from `libais.errors`, one class per cs_error_t.

    handle = sam.Handle(2.0, sam.RecoveryPolicy.RESTART)
    instance = handle.register()      # forks; the child runs the rest, again after each failure
    handle.start()
    while True:
        work()
        handle.hc_send()

`register` turns the calling process into the supervisor, which restarts its child according to the policy and
finally exits with the child's status.  Register before creating threads, connections or greenlets, because
the child does not inherit them in a usable state.  Under gevent, the child's calls are cooperative, but the
supervisor is not.
"""

from __future__ import annotations

import contextlib
import os
import signal
import sys
import threading
from collections.abc import Callable
from enum import Enum, IntFlag, auto
from typing import ClassVar, Final

from aisexec_ipc.waiting import original
from libais._common.background import start_plain_thread
from libais._common.buffers import as_bytes
from libais._common.finalizers import postponable_ending
from libais._common.functions import BLOCKING, check_function
from libais.errors import BadHandleError, CsException, InvalidParamError, LibraryError
from libais.limits import SAM_DATA_MAX
from libais.sam._executive import Keys, Quorum, State
from libais.sam._pipe import Command, Pipes, pack_number, pair
from libais.sam._supervisor import End, Watch

__all__ = ["Handle", "HealthCallback", "RecoveryPolicy"]

HealthCallback = Callable[[], object]

# As in the C library: four heartbeats per interval, and the callback runs with every fourth.
BEATS_PER_INTERVAL: Final = 4


class RecoveryPolicy(IntFlag):
    """The reaction to a failure (sam_recovery_policy_t): QUIT or RESTART, optionally with other flags.

    QUIT: exit.
    RESTART: run the program again from the return of `register`.
    QUORUM: `start` waits until this node is quorate, and losing quorum counts as a failure.
    CMAP: publish the state in the keys resources.process.<pid>.*, which the daemon's watchdog can monitor.
    """

    QUIT = 1
    RESTART = 2
    QUORUM = 8
    QUORUM_QUIT = QUORUM | QUIT
    QUORUM_RESTART = QUORUM | RESTART
    CMAP = 16
    CONFDB = CMAP


class _Status(Enum):
    INITIALIZED = auto()
    REGISTERED = auto()
    STARTED = auto()
    FINALIZED = auto()


class Handle:
    """The supervision of this process (sam_initialize(3)).  A process can create only one handle.

    interval: the heartbeat timeout in seconds, effective after `start`.  With 0, only an exit is a failure.
    policy: see `RecoveryPolicy`.
    Raises InvalidParamError for an invalid policy, and BadHandleError for a second handle.  With QUORUM, it
    raises LibraryError or another error if the daemon does not respond.
    """

    _created: ClassVar[bool] = False

    def __init__(self, interval: float, policy: RecoveryPolicy = RecoveryPolicy.RESTART) -> None:
        if Handle._created:
            raise BadHandleError("sam_initialize: this process is already initialized")
        kind = policy & ~(RecoveryPolicy.QUORUM | RecoveryPolicy.CMAP)
        if kind not in (RecoveryPolicy.QUIT, RecoveryPolicy.RESTART):
            raise InvalidParamError(f"sam_initialize: policy {policy!r} is neither QUIT nor RESTART")
        if not 0 <= interval * 1000 < 2**31:
            raise InvalidParamError(f"sam_initialize: interval of {interval} s, 0 to 2147483 are possible")
        self._quorum = Quorum() if policy & RecoveryPolicy.QUORUM else None
        Handle._created = True
        self.interval = interval
        self.policy = policy
        self._restart = kind == RecoveryPolicy.RESTART
        self._status = _Status.INITIALIZED
        self._warn_signal: int = signal.SIGTERM
        self._data = b""
        # Set in the supervised process.
        self._pipes: Pipes | None = None
        self._lock = threading.Lock()
        self._health = _Health(self)

    # --- forking -------------------------------------------------------------------------------

    def register(self) -> int:
        """Fork, and continue in the child while the calling process supervises it (sam_register(3)).

        The call returns only in the child: 1 in the first child, 2 in its replacement, and so on.  The
        supervisor calls `os._exit` with the child's status if the child exits while it is not monitored, or
        fails under the policy QUIT.
        Raises BadHandleError if already registered, LibraryError if the fork or the daemon fails, and the
        errors of setting cmap keys.  The process then continues unsupervised.
        """
        self._check("sam_register", _Status.INITIALIZED)
        keys = self._open_keys()
        instance = 0
        while True:
            instance += 1
            if keys is not None:
                try:
                    keys.set_state(State.STOPPED)
                except CsException:
                    if instance == 1:
                        raise
            # Flush before the fork, or both processes would write the buffered output.
            sys.stdout.flush()
            sys.stderr.flush()
            if self._supervise(keys):
                return instance

    def _open_keys(self) -> Keys | None:
        if not self.policy & RecoveryPolicy.CMAP:
            return None
        return Keys(os.getpid(), "restart" if self._restart else "quit", self._period)

    @property
    def _period(self) -> int:
        return round(self.interval * 1000)

    def _supervise(self, keys: Keys | None) -> bool:
        """Fork and supervise.  Return True in the child, and False in the supervisor if a restart is due."""
        try:
            mine, its = pair()
            pid = _fork()
        except OSError as error:
            raise LibraryError(f"sam_register: {error.strerror}") from None
        if pid == 0:
            its.close()
            self._become_child(mine)
            return True
        mine.close()
        watch = Watch(pid, its, self._period, self._warn_signal, self._data, keys, self._quorum)
        end = watch.run()
        its.close()
        status = original(os, "waitpid")(pid, 0)[1]
        self._warn_signal, self._data = watch.warn_signal, watch.data
        if end == End.FAILED and self._restart:
            return False
        if keys is not None:
            if end == End.STOPPED:
                keys.remove()
            else:
                with contextlib.suppress(CsException):
                    keys.set_state(State.FAILED)
        # Skip the program's exit handlers, which are meant to run in the child.
        os._exit(status >> 8 & 0xFF)

    def _become_child(self, pipes: Pipes) -> None:
        self._pipes = pipes
        self._status = _Status.REGISTERED
        self._lock = threading.Lock()
        # The quorum connection belongs to the supervisor.
        self._quorum = None

    # --- in the child --------------------------------------------------------------------------

    def start(self) -> None:
        """Start monitoring, so that an exit or a missed heartbeat is a failure (sam_start(3)).

        With QUORUM, the call waits until this node is quorate.  Raises BadHandleError if the process is not
        registered or is already started, and any error that the supervisor gets from the daemon.
        """
        self._check("sam_start", _Status.REGISTERED)
        self._ask("sam_start", Command.START)
        self._status = _Status.STARTED
        self._health.start()

    def stop(self) -> None:
        """Stop monitoring (sam_stop(3)).  Raises BadHandleError if not started, or LibraryError."""
        self._check("sam_stop", _Status.STARTED)
        self._ask("sam_stop", Command.STOP)
        self._status = _Status.REGISTERED
        self._health.stop()

    def hc_send(self) -> None:
        """Send a heartbeat (sam_hc_send(3)).  Raises BadHandleError if not started, or LibraryError."""
        self._check("sam_hc_send", _Status.STARTED)
        with self._lock:
            self._connected("sam_hc_send").notify("sam_hc_send", Command.BEAT)

    def hc_callback_register(self, callback: HealthCallback | None) -> None:
        """Have a thread send the heartbeats and call `callback` once per interval
        (sam_hc_callback_register(3)).

        The callback returns None, 0 or False if the program is healthy.  Any other result or an exception
        stops the heartbeats.  Passing None removes the callback, and the program must send heartbeats itself
        again.
        Raises BadHandleError unless the process is registered and not started.  Raises InvalidParamError if
        the interval is 0, or if None is passed and there is no callback.
        """
        self._check("sam_hc_callback_register", _Status.REGISTERED)
        if self._period == 0:
            raise InvalidParamError("sam_hc_callback_register: the interval is 0")
        if callback is None and self._health.callback is None:
            raise InvalidParamError("sam_hc_callback_register: no callback is registered")
        if callback is not None:
            check_function("sam_hc_callback_register", callback, BLOCKING)
        self._health.callback = callback

    def mark_failed(self) -> None:
        """Ask the supervisor to kill this process and not restart it, whatever the policy
        (sam_mark_failed(3)).

        The cmap key `state` becomes `failed`, which the daemon's watchdog sees.  The call does not wait.
        Raises BadHandleError if not registered, InvalidParamError without the policy CMAP, and LibraryError.
        """
        self._check("sam_mark_failed", _Status.REGISTERED, _Status.STARTED)
        if not self.policy & RecoveryPolicy.CMAP:
            raise InvalidParamError("sam_mark_failed: the policy does not include CMAP")
        with self._lock:
            self._connected("sam_mark_failed").notify("sam_mark_failed", Command.MARK_FAILED)

    def warn_signal_set(self, number: int) -> None:
        """Set the signal that is sent one interval before SIGKILL, by default SIGTERM
        (sam_warn_signal_set(3)).

        Restarted processes inherit the setting.  Raises InvalidParamError, or BadHandleError after
        `finalize`.
        """
        self._check("sam_warn_signal_set", *_NOT_FINALIZED)
        if not 0 <= number < signal.NSIG:
            raise InvalidParamError(f"sam_warn_signal_set: {number} is not a signal number")
        if self._pipes is not None:
            self._ask("sam_warn_signal_set", Command.WARN_SIGNAL_SET, pack_number(number))
        self._warn_signal = number

    # --- data that survives a restart ----------------------------------------------------------

    def data_store(self, data: bytes | None) -> None:
        """Store bytes for the process that replaces this one, or delete them with None (sam_data_store(3)).

        Raises BadHandleError after `finalize`, InvalidParamError above 64 MiB, and LibraryError.
        """
        self._check("sam_data_store", *_NOT_FINALIZED)
        kept = b"" if data is None else bytes(as_bytes(data, "sam_data_store"))
        if len(kept) > SAM_DATA_MAX:
            raise InvalidParamError(f"sam_data_store: {len(kept)} bytes, at most {SAM_DATA_MAX} are kept")
        if self._pipes is not None:
            self._ask("sam_data_store", Command.DATA_STORE, pack_number(len(kept)) + kept)
        self._data = kept

    def data_restore(self) -> bytes:
        """Return the bytes last stored by this process or a predecessor, or b"" (sam_data_restore(3))."""
        self._check("sam_data_restore", *_NOT_FINALIZED)
        return self._data

    def data_getsize(self) -> int:
        """Return the number of bytes stored (sam_data_getsize(3))."""
        self._check("sam_data_getsize", *_NOT_FINALIZED)
        return len(self._data)

    @postponable_ending
    def finalize(self) -> None:
        """Stop monitoring and invalidate the handle (sam_finalize(3)).  A later exit is not a failure."""
        self._check("sam_finalize", *_NOT_FINALIZED)
        if self._status == _Status.STARTED:
            self.stop()
        self._status = _Status.FINALIZED

    # --- common --------------------------------------------------------------------------------

    def _check(self, what: str, *allowed: _Status) -> None:
        if self._status not in allowed:
            raise BadHandleError(f"{what}: not possible while {self._status.name.lower()}")

    def _connected(self, what: str) -> Pipes:
        if self._pipes is None:
            raise BadHandleError(f"{what}: not registered")
        return self._pipes

    def _ask(self, what: str, command: Command, data: bytes = b"") -> None:
        with self._lock:
            self._connected(what).ask(what, command, data)

    def __repr__(self) -> str:
        return f"<libais.sam.Handle {self.policy!r} {self._status.name.lower()}>"


def _fork() -> int:
    # gevent's patched os.fork lets the hub reap the child, but the supervisor no longer runs the hub.
    gevent_os = sys.modules.get("gevent.os")
    fork: Callable[[], int] = os.fork if gevent_os is None else gevent_os.fork_gevent
    return fork()


_NOT_FINALIZED: Final = (_Status.INITIALIZED, _Status.REGISTERED, _Status.STARTED)


class _Health:
    """Sends heartbeats from a thread while the process is monitored and has a health callback."""

    def __init__(self, handle: Handle) -> None:
        self.callback: HealthCallback | None = None
        self._handle = handle
        self._ended = threading.Event()

    def start(self) -> None:
        if self.callback is None:
            return
        self._ended = threading.Event()
        start_plain_thread("sam health", self._run, self.callback, self._ended)

    def stop(self) -> None:
        self._ended.set()

    def _run(self, callback: HealthCallback, ended: threading.Event) -> None:
        beats = 0
        while not ended.wait(self._handle.interval / BEATS_PER_INTERVAL):
            try:
                self._handle.hc_send()
            except CsException:
                return
            beats += 1
            if beats % BEATS_PER_INTERVAL == 0 and callback():
                return
