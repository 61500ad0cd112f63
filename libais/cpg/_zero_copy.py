"""Zero-copy buffers: shared memory that both client and daemon map, so that sending needs no copy."""

from __future__ import annotations

import contextlib
import mmap
import os
from collections.abc import Callable
from types import TracebackType

from aisexec_ipc.layouts.cpg import (
    MCAST_REQUEST,
    ZC_HEADER,
    ZC_MCAST_OFFSET,
    ZC_PAYLOAD_OFFSET,
    ZERO_COPY_PREFIX,
    CpgRequest,
    Guarantee,
    McastRequest,
    ZcHeader,
)
from libais._common.finalizers import postponable_ending
from libais.errors import InvalidParamError, NoSpaceError
from libais.limits import SHARED_MEMORY_ATTEMPTS

SIZE_MAX = 2**31 - 1 - ZC_PAYLOAD_OFFSET


def create_shared_memory(map_size: int) -> tuple[str, mmap.mmap]:
    """Create a file in /dev/shm with the prefix that the daemon expects, and return (path, mapping).

    Raises NoSpaceError if the file cannot be created.
    """
    try:
        import posix_ipc  # imported late: the rest of libais must work without it
    except ModuleNotFoundError as error:
        what = "cpg_zcb_alloc needs posix_ipc: apt-get install python3-posix-ipc, or pip install posix_ipc"
        raise ModuleNotFoundError(what, name="posix_ipc") from error
    for _ in range(SHARED_MEMORY_ATTEMPTS):
        name = f"/{ZERO_COPY_PREFIX}{os.urandom(3).hex()}"
        try:
            memory = posix_ipc.SharedMemory(name, posix_ipc.O_CREX, mode=0o600, size=map_size)
        except posix_ipc.ExistentialError:
            continue
        except (OSError, posix_ipc.Error, ValueError) as error:
            raise NoSpaceError(f"cpg_zcb_alloc: no shared memory of {map_size} bytes: {error}") from None
        try:
            # Reserve the pages now: otherwise a full /dev/shm raises SIGBUS on a later write.
            os.posix_fallocate(memory.fd, 0, map_size)
            return f"/dev/shm{name}", mmap.mmap(memory.fd, map_size)
        except (OSError, ValueError) as error:
            memory.unlink()
            raise NoSpaceError(f"cpg_zcb_alloc: no shared memory of {map_size} bytes: {error}") from None
        finally:
            memory.close_fd()
    raise NoSpaceError(f"cpg_zcb_alloc: no free name /dev/shm/{ZERO_COPY_PREFIX}*")


class ZeroCopyBuffer:
    """A buffer returned by `Handle.zcb_alloc`.  Write the message to `data`; `len(buffer)` is its size.

    A `with` block frees the buffer on exit.
    """

    def __init__(self, mapping: mmap.mmap, size: int, free: Callable[[ZeroCopyBuffer], None]) -> None:
        self._mapping = mapping
        self._free = free
        self._view = memoryview(mapping)
        self.size = size
        self.freed = False
        self.shared = True
        """False if the daemon does not support zero copy.  The data is then sent as an ordinary message."""
        self.data = self._view[ZC_PAYLOAD_OFFSET : ZC_PAYLOAD_OFFSET + size]

    def __len__(self) -> int:
        return self.size

    def __enter__(self) -> ZeroCopyBuffer:
        return self

    @postponable_ending
    def __exit__(
        self, kind: type[BaseException] | None, value: BaseException | None, trace: TracebackType | None
    ) -> None:
        if not self.freed:
            self._free(self)

    @property
    def map_size(self) -> int:
        """The size of the mapping in bytes, including the header before the data."""
        return ZC_PAYLOAD_OFFSET + self.size

    @property
    def server_address(self) -> int:
        """The daemon's identifier for this buffer, which the daemon wrote into the header."""
        return ZC_HEADER.unpack(self._view).server_address

    def write_head(self, length: int, guarantee: Guarantee) -> None:
        """Write the header of a multicast of `length` bytes in front of the data."""
        if not 0 <= length <= self.size:
            raise InvalidParamError(f"cpg_zcb_mcast_joined: {length} bytes of a buffer of {self.size}")
        head = McastRequest(CpgRequest.MCAST, MCAST_REQUEST.size + length, 0, guarantee, length)
        MCAST_REQUEST.pack_into(self._view, ZC_MCAST_OFFSET, head)

    def finish_allocation(self) -> None:
        """Store the mapping's size in the header, where the C library keeps it."""
        ZC_HEADER.pack_into(self._view, 0, ZcHeader(self.map_size, self.server_address))

    @postponable_ending
    def release(self) -> None:
        """Unmap the buffer. If the program still has views of it, the memory is freed with the last view."""
        self.freed = True
        with contextlib.suppress(BufferError):
            self.data.release()
            self._view.release()
            self._mapping.close()
