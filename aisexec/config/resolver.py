"""Resolve host names in parallel, because each query takes ten seconds if the name server is down."""

from __future__ import annotations

import ipaddress
import socket
import time
from _thread import allocate_lock
from collections import deque
from collections.abc import Iterable
from typing import TYPE_CHECKING, Final

if TYPE_CHECKING:
    from threading import Condition

IPAddress = ipaddress.IPv4Address | ipaddress.IPv6Address

TOTAL_TIMEOUT: Final = 15.0
"""Seconds allowed for all parallel lookups together. The system resolver usually gives up after ten."""
PEER_TIMEOUT: Final = 2.0
"""The same for the names of other nodes at a start or a reload. The daemon looks them up again later."""
THREADS_MAX: Final = 16
STACK: Final = 512 * 1024
"""Stack size of each lookup thread. It is small because the daemon locks all of its memory."""

_STACK_SIZE_LOCK: Final = allocate_lock()
"""The stack size is a setting of the process, and both the event loop and a reload start lookups."""


class Resolver:
    """Resolves names to IPv4 and IPv6 addresses with getaddrinfo(3), keeping its order."""

    def __init__(self) -> None:
        self._found: dict[str, list[IPAddress]] = {}
        self._wanted: deque[str] = deque()
        self._ahead: set[str] = set()
        self._finished: Condition | None = None
        """Signalled when a background lookup finishes. None until the first one starts."""
        self._began = 0.0

    def __call__(self, name: str) -> list[IPAddress]:
        """Return the addresses of a name, or [] if it is unknown or the lookup times out."""
        return self._wait(name, TOTAL_TIMEOUT)

    def briefly(self, name: str) -> list[IPAddress]:
        """Like a call, but give up after PEER_TIMEOUT."""
        self.ahead([name], at_least=1)
        return self._wait(name, PEER_TIMEOUT)

    def answers(self) -> dict[str, list[IPAddress]]:
        """Return the results of the background lookups that have finished, without waiting."""
        return self._found.copy()

    @property
    def is_idle(self) -> bool:
        """True if all background lookups have finished."""
        return len(self._found) == len(self._ahead)

    def _wait(self, name: str, timeout: float) -> list[IPAddress]:
        numeric = numeric_address(name)
        if numeric is not None:
            return [numeric]
        if self._finished is None or name not in self._ahead:
            return _getaddrinfo(name)
        with self._finished:
            while name not in self._found and (left := self._began + timeout - time.monotonic()) > 0:
                self._finished.wait(left)
        return self._found.get(name, [])

    def ahead(self, names: Iterable[str], at_least: int = 2) -> None:
        """Start background lookups for names that will be needed soon, if `at_least` of them are new."""
        new = {name for name in names if numeric_address(name) is None} - self._ahead
        if len(new) < at_least:
            return
        self._ahead |= new
        self._wanted.extend(new)
        from threading import Condition, Thread, stack_size

        self._finished = self._finished or Condition()
        self._began = time.monotonic()
        with _STACK_SIZE_LOCK:
            before = stack_size(STACK)
            try:
                for _ in range(min(len(self._wanted), THREADS_MAX)):
                    Thread(target=self._look_up, args=(self._finished,), daemon=True).start()
            except RuntimeError:  # the process can have no more threads
                self._found |= {name: [] for name in self._wanted.copy()}
            finally:
                stack_size(before)

    def _look_up(self, finished: Condition) -> None:
        while self._wanted:
            try:
                name = self._wanted.popleft()
            except IndexError:
                return
            found = _getaddrinfo(name)
            with finished:
                self._found[name] = found
                finished.notify_all()


def _getaddrinfo(name: str) -> list[IPAddress]:
    try:
        found = socket.getaddrinfo(name, None, type=socket.SOCK_DGRAM, proto=socket.IPPROTO_UDP)
    except (OSError, UnicodeError):
        return []
    texts = (entry[4][0] for entry in found if entry[0] in (socket.AF_INET, socket.AF_INET6))
    return [address for text in texts if (address := numeric_address(str(text))) is not None]


def numeric_address(text: str) -> IPAddress | None:
    """Parse a numeric IP address, ignoring a zone such as %eth0. Return None if the text is not one."""
    try:
        return ipaddress.ip_address(text.partition("%")[0])
    except ValueError:
        return None
