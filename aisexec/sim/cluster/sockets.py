"""Sockets between an executive and simulated programs, and what stands for the kernel's epoll sets."""

from __future__ import annotations

from collections.abc import Callable, Iterator
from itertools import count
from typing import Final

IN: Final = 0x001
OUT: Final = 0x004
HUNG_UP: Final = 0x2010
"""EPOLLHUP and EPOLLRDHUP."""


class Socket:
    """The executive's end.  Bytes mean nothing but their number: one for each request."""

    def __init__(self, sockets: Sockets, fd: int) -> None:
        self._sockets = sockets
        self._fd = fd
        self.announced = 0
        """Requests of which the executive does not know yet."""
        self.hung_up = False
        self.made_room = False
        """The program has read events since this was looked at."""

    # The program's part.

    def announce(self, requests: int) -> None:
        """So many are in its ring."""
        self.announced += requests
        self._sockets.call(self._fd)

    def hang_up(self) -> None:
        """The program is gone, and nobody will know what it was about to say."""
        self.announced = 0
        self.hung_up = True
        self._sockets.call(self._fd)

    def make_room(self) -> None:
        """It has read events."""
        self.made_room = True
        self._sockets.roomy = True
        self._sockets.tell()

    # The executive's.

    def take(self, most: int) -> int:
        """As recv(): of how many requests it is told."""
        taken = min(self.announced, most)
        self.announced -= taken
        if not self.announced and not self.hung_up:
            self._sockets.calling.pop(self._fd, None)
        return taken

    def recv(self, most: int) -> bytes:
        """See socket.socket."""
        if not self.announced and not self.hung_up:
            raise BlockingIOError
        return bytes(self.take(most))

    def send(self, data: memoryview, flags: int = 0) -> int:
        """Programs look into their rings by themselves."""
        return len(data)

    def fileno(self) -> int:
        """See socket.socket."""
        return self._fd

    def shutdown(self, how: int) -> None:
        """See socket.socket."""

    def close(self) -> None:
        """See socket.socket."""
        self._sockets.forget(self._fd)


class Sockets:
    """Those of one executive."""

    def __init__(self, ready: Callable[[], object]) -> None:
        """ready: called when something can be found in a set."""
        self.by_fd: dict[int, Socket] = {}
        self.calling: dict[int, None] = {}
        """Who has announced something, or hung up, in order."""
        self.roomy = False
        """Some may have made room since this was looked at."""
        self.tell = ready
        self._numbers = count(3)
        self._polls: dict[int, Poll] = {}

    def open(self) -> Socket:
        """For a new program."""
        fd = next(self._numbers)
        self.by_fd[fd] = opened = Socket(self, fd)
        return opened

    def forget(self, fd: int) -> None:
        """It was closed."""
        self.calling.pop(fd, None)

    def make_poll(self) -> Poll:
        """As select.epoll()."""
        made = Poll(self, next(self._numbers))
        self._polls[made.fileno()] = made
        return made

    def call(self, fd: int) -> None:
        """There is something on it."""
        self.calling[fd] = None
        self.tell()

    def is_readable(self, poll: int) -> bool:
        """Is there something in this set?"""
        found = self._polls[poll]
        return (bool(self.calling) and any(True for _ in found.events())) or any(True for _ in found.room())

    def calls(self, poll: int) -> Iterator[tuple[int, bool]]:
        """Who calls; has he made requests, and is nothing else the matter?"""
        for fd, mask in self._polls[poll].events():
            yield fd, mask == IN


class Poll:
    """See select.epoll."""

    def __init__(self, sockets: Sockets, fd: int) -> None:
        self._sockets = sockets
        self._fd = fd
        self._masks: dict[int, int] = {}

    def fileno(self) -> int:
        """Of the set."""
        return self._fd

    def register(self, fd: int, eventmask: int) -> None:
        """See select.epoll: who can be written to is told at once."""
        self._masks[fd] = eventmask
        if eventmask & OUT:
            self._sockets.by_fd[fd].made_room = self._sockets.roomy = True

    modify = register

    def unregister(self, fd: int) -> None:
        """See select.epoll."""
        del self._masks[fd]

    def close(self) -> None:
        """See select.epoll."""
        self._masks.clear()

    def events(self) -> Iterator[tuple[int, int]]:
        """What has been announced, and who has hung up."""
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
        """Programs that have read something: as an edge-triggered set tells it, but more than once."""
        by_fd = self._sockets.by_fd
        return (fd for fd, mask in self._masks.items() if mask & OUT and by_fd[fd].made_room)

    def poll(self, timeout: float = 0) -> list[tuple[int, int]]:
        """See select.epoll."""
        room = list(self.room())
        self._sockets.roomy = self._sockets.roomy and not room
        for fd in room:
            self._sockets.by_fd[fd].made_room = False
        return [*self.events(), *((fd, OUT) for fd in room)]
