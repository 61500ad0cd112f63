"""The shared memory of one connection: a directory that holds the files of three rings."""

from __future__ import annotations

import os
from contextlib import ExitStack, suppress
from typing import NamedTuple

from aisexec_ipc import semaphores, shared_memory
from aisexec_ipc._ring import Ring, file_sizes
from aisexec_ipc.ring_sizes import RingSizes

HEADER_SUFFIX = "-header"
DATA_SUFFIX = "-data"
DIRECTORY_MODE = 0o770


class Credentials(NamedTuple):
    """A client's identity, from the kernel: its real uid and gid, and its pid in the daemon's namespace."""

    pid: int
    uid: int
    gid: int


def create_ring(
    base: str, max_msg_size: int, *, user_data: int = 0, uid: int = -1, gid: int = -1, semaphore_id: int = -1
) -> Ring:
    """Create an empty ring in the new files <base>-header and <base>-data, owned by uid:gid (-1: unchanged).

    `user_data` is the initial flow-control level.  `semaphore_id` selects a System V semaphore instead of a
    sem_t; the caller removes it.  Raises OSError and leaves no file behind.
    """
    sizes = file_sizes(base, max_msg_size)
    with ExitStack() as descriptors, ExitStack() as undo:
        fds = []
        for suffix, size in zip((HEADER_SUFFIX, DATA_SUFFIX), sizes, strict=True):
            fds.append(shared_memory.create(base + suffix, size, uid=uid, gid=gid))
            descriptors.callback(os.close, fds[-1])
            undo.callback(shared_memory.remove, base + suffix)
        ring = Ring.initialise(base, max_msg_size, user_data, fds[0], fds[1], semaphore_id)
        undo.pop_all()
        return ring


def make_directory(prefix: str) -> str:
    """Create a private directory with an unpredictable name, and return its path."""
    while True:
        path = prefix + os.urandom(4).hex()
        with suppress(FileExistsError):
            os.mkdir(path, 0o700)
            return path


def remove_directory(path: str, names: list[str]) -> None:
    """Remove the files `names` and their directory.  Raises OSError if the directory remains.

    The client owns the directory and may have replaced it with a link, so links are not followed.
    """
    directory = os.open(path, os.O_RDONLY | os.O_DIRECTORY | os.O_NOFOLLOW | os.O_CLOEXEC)
    try:
        for name in names:
            with suppress(FileNotFoundError):
                os.unlink(name, dir_fd=directory)
    finally:
        os.close(directory)
    os.rmdir(path)


class RingSet:
    """The request, response and event rings of one client, with their directory and semaphores."""

    __slots__ = ("_names", "_semaphore_ids", "directory", "event", "request", "response")

    def __init__(self, directory: str, service: str) -> None:
        self.directory = directory
        self._names = {kind: f"qb-{kind}-{service}" for kind in ("request", "response", "event")}
        self._semaphore_ids: list[int] = []
        self.request: Ring
        self.response: Ring
        self.event: Ring

    @property
    def event_size(self) -> int:
        """The size of the longest event."""
        return self.event.max_msg_size

    @staticmethod
    def create(
        run_dir: str,
        service: str,
        creds: Credentials,
        fd: int,
        max_msg_size: int,
        *,
        flow_level: int = 0,
        sysv: bool = False,
        sizes: RingSizes | None = None,
    ) -> RingSet:
        """Create the directory and rings, owned by the client. Raises OSError and leaves nothing behind.

        sizes: replaces `max_msg_size` for each ring.
        """
        directory = make_directory(f"{run_dir}/qb-{os.getpid()}-{creds.pid}-{fd}-")
        rings = RingSet(directory, service)
        made: list[Ring] = []
        try:
            for kind, name in rings._names.items():
                if sysv:
                    rings._semaphore_ids.append(semaphores.create(creds.uid, creds.gid))
                ring = create_ring(
                    f"{directory}/{name}",
                    max_msg_size if sizes is None else getattr(sizes, kind),
                    user_data=flow_level if kind == "request" else 0,
                    uid=creds.uid,
                    gid=creds.gid,
                    semaphore_id=rings._semaphore_ids[-1] if sysv else -1,
                )
                setattr(rings, kind, ring)
                made.append(ring)
            # Hand over the directory last: until then, the client cannot replace it or its files.
            os.chmod(directory, DIRECTORY_MODE)
            with suppress(PermissionError):
                os.chown(directory, creds.uid, creds.gid)
        except BaseException:
            for ring in made:
                ring.close()
            with suppress(OSError):
                rings._remove()
            raise
        return rings

    def files(self) -> list[str]:
        """Return the names of the six files, in the order in which libqb removes them."""
        return [
            self._names[kind] + suffix
            for kind in ("response", "event", "request")
            for suffix in (DATA_SUFFIX, HEADER_SUFFIX)
        ]

    def base(self, kind: str) -> str:
        """Return the absolute base name of the ring `kind`, which the client receives in the handshake."""
        return f"{self.directory}/{self._names[kind]}"

    def close(self) -> None:
        """Unmap the rings, which sets their ref_count to 0, and remove the semaphores and files.

        Raises OSError if the directory cannot be removed, for example because the client put files in it.
        """
        for ring in (self.response, self.event, self.request):
            ring.close()
        self._remove()

    def _remove(self) -> None:
        while self._semaphore_ids:
            semaphores.remove(self._semaphore_ids.pop())
        remove_directory(self.directory, self.files())
