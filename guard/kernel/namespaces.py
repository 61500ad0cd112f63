"""Lists and enters the namespaces of other processes. Only a helper may enter one."""

from __future__ import annotations

import os
from collections.abc import Iterator
from contextlib import ExitStack, contextmanager, suppress
from typing import NamedTuple

from aisexec_guard._linux import setns
from aisexec_guard.kernel.processes import all_processes


class Namespace(NamedTuple):
    kind: str
    """The name of its link in /proc/PID/ns."""
    inode: int
    pids: list[int]

    def has(self, pid: int) -> bool:
        return _inode(self.kind, pid) == self.inode

    @contextmanager
    def entered(self) -> Iterator[None]:
        """Run a block in the namespace. It must import nothing, as the files are foreign. Raises OSError."""
        pid = next(filter(self.has, self.pids), 0)
        with ExitStack() as stack:
            paths = f"/proc/{pid}/ns/{self.kind}", f"/proc/self/ns/{self.kind}", "/"
            other, own, root = (stack.enter_context(closing_fd(os.open(path, os.O_RDONLY))) for path in paths)
            if os.fstat(other).st_ino != self.inode:
                raise ProcessLookupError
            setns(other)
            try:
                yield
            finally:
                try:
                    setns(own)
                    os.fchdir(root)
                    os.chroot(".")  # setns(2) has reset the root directory
                except OSError as error:  # no caller may suppress this and continue in the wrong place
                    raise RuntimeError(f"cannot return from a namespace: {error}") from None


@contextmanager
def closing_fd(fd: int) -> Iterator[int]:
    try:
        yield fd
    finally:
        os.close(fd)


def other_namespaces(kind: str) -> list[Namespace]:
    """Return the namespaces of a kind that have processes, except for that of this process."""
    members: dict[int, list[int]] = {}
    for pid in all_processes():
        members.setdefault(_inode(kind, pid), []).append(pid)
    skipped = 0, _inode(kind, os.getpid())
    return [Namespace(kind, inode, pids) for inode, pids in members.items() if inode not in skipped]


def _inode(kind: str, pid: int) -> int:
    with suppress(OSError):
        return os.stat(f"/proc/{pid}/ns/{kind}").st_ino
    return 0
