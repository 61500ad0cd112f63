"""Simulated sockets between a daemon and its clients, and simulated epoll sets."""

from __future__ import annotations

from collections.abc import Callable, Iterator
from itertools import count
from typing import Final

IN: Final = 0x001
OUT: Final = 0x004
HUNG_UP: Final = 0x2010
"""EPOLLHUP and EPOLLRDHUP."""

JOURNAL: Final = -2
"""The descriptor that signals the end of a journal write."""


class Socket:
    """The daemon's end of a client socket. Each byte announces one request; its value is irrelevant."""

    def __init__(self, sockets: Sockets, fd: int) -> None:
        self._sockets = sockets
        self._fd = fd
        self.announced = 0
        """The number of announced requests that the daemon has not received yet."""
        self.hung_up = False
        self.made_room = False
        """True if the client has read events since the last poll."""

    # The client's side.

    def announce(self, requests: int) -> None:
        """Announce that the client has written this many requests to its ring."""
        self.announced += requests
        self._sockets.call(self._fd)

    def hang_up(self) -> None:
        """Close the client's end and discard its announcements."""
        self.announced = 0
        self.hung_up = True
        self._sockets.call(self._fd)

    def make_room(self) -> None:
        """Signal that the client has read events."""
        self.made_room = True
        self._sockets.has_room = True
        self._sockets.wake()

    # The daemon's side.

    def take(self, most: int) -> int:
        """Consume up to `most` announcements and return their number."""
        taken = min(self.announced, most)
        self.announced -= taken
        if not self.announced and not self.hung_up:
            self._sockets.calling.pop(self._fd, None)
        return taken

    def recv(self, most: int) -> bytes:
        if not self.announced and not self.hung_up:
            raise BlockingIOError
        return bytes(self.take(most))

    def send(self, data: memoryview, flags: int = 0) -> int:
        """Discard a notification: simulated clients read their rings without one."""
        return len(data)

    def fileno(self) -> int:
        return self._fd

    def shutdown(self, how: int) -> None:
        """Do nothing; the server calls this before close()."""

    def close(self) -> None:
        self._sockets.forget(self._fd)


class Sockets:
    """The client sockets and poll sets of one daemon."""

    def __init__(self, ready: Callable[[], object]) -> None:
        """Create an empty set of sockets. `ready` is called when a poll set may have become readable."""
        self.by_fd: dict[int, Socket] = {}
        self.calling: dict[int, None] = {}
        """The descriptors with announcements or a hang-up, in order of arrival."""
        self.journal_done = False
        self.has_room = False
        """True if some client may have read events since the last poll."""
        self.wake = ready
        self._numbers = count(3)
        self._polls: dict[int, Poll] = {}

    def open(self) -> Socket:
        """Return a socket for a new client."""
        fd = next(self._numbers)
        self.by_fd[fd] = opened = Socket(self, fd)
        return opened

    def forget(self, fd: int) -> None:
        """Drop the pending events of a closed socket."""
        self.calling.pop(fd, None)

    def make_poll(self) -> Poll:
        """Return a new poll set, like select.epoll()."""
        made = Poll(self, next(self._numbers))
        self._polls[made.fileno()] = made
        return made

    def call(self, fd: int) -> None:
        """Mark a socket as readable and wake the daemon."""
        self.calling[fd] = None
        self.wake()

    def is_readable(self, poll: int) -> bool:
        """Return True if the poll set has events."""
        if poll == JOURNAL:
            return self.journal_done
        found = self._polls[poll]
        return (bool(self.calling) and any(True for _ in found.events())) or any(True for _ in found.room())

    def calls(self, poll: int) -> Iterator[tuple[int, bool]]:
        """Yield each ready descriptor, and whether it has only requests rather than a hang-up."""
        for fd, mask in self._polls[poll].events():
            yield fd, mask == IN


class Poll:
    """A simulated select.epoll."""

    def __init__(self, sockets: Sockets, fd: int) -> None:
        self._sockets = sockets
        self._fd = fd
        self._masks: dict[int, int] = {}

    def fileno(self) -> int:
        return self._fd

    def register(self, fd: int, eventmask: int) -> None:
        """Register a socket. One that is watched for writing is reported as writable at once."""
        self._masks[fd] = eventmask
        if eventmask & OUT:
            self._sockets.by_fd[fd].made_room = self._sockets.has_room = True

    modify = register

    def unregister(self, fd: int) -> None:
        del self._masks[fd]

    def close(self) -> None:
        self._masks.clear()

    def events(self) -> Iterator[tuple[int, int]]:
        """Yield the descriptor and event mask of each socket with announcements or a hang-up."""
        sockets = self._sockets
        for fd in list(sockets.calling):
            mask = self._masks.get(fd, OUT)
            if mask & OUT:
                continue
            socket = sockets.by_fd[fd]
            found = IN if mask & IN and (socket.announced or socket.hung_up) else 0
            if socket.hung_up:
                found |= HUNG_UP
            if found:
                yield fd, found

    def room(self) -> Iterator[int]:
        """Return the descriptors of clients that have read events, without clearing their edge-triggered
        flags.
        """
        by_fd = self._sockets.by_fd
        return (fd for fd, mask in self._masks.items() if mask & OUT and by_fd[fd].made_room)

    def poll(self, timeout: float = 0) -> list[tuple[int, int]]:
        room = list(self.room())
        self._sockets.has_room = self._sockets.has_room and not room
        for fd in room:
            self._sockets.by_fd[fd].made_room = False
        return [*self.events(), *((fd, OUT) for fd in room)]
