"""Iteration over a checkpoint's sections."""

from __future__ import annotations

import contextlib
import weakref
from abc import abstractmethod
from collections import deque
from collections.abc import Callable, Iterable
from typing import Any, ClassVar, TypeVar

from aisexec_ipc.errors import CsError
from aisexec_ipc.layouts.ckpt import (
    CKPT_ITERATION_INITIALIZE_REQUEST,
    CKPT_ITERATION_INITIALIZE_RESPONSE,
    CKPT_ITERATION_REQUEST,
    CkptIterationInitializeRequest,
    CkptIterationRequest,
    CkptRequest,
    CkptSectionsChosen,
    unpack_contents,
    unpack_section_ids,
    unpack_sections,
)
from aisexec_ipc.layouts.headers import RESPONSE_HEADER
from libais._common.iteration import ServiceIteration
from libais.ckpt._handle import CheckpointHandle
from libais.ckpt._types import Section, section_of
from libais.errors import BadHandleError

SECTIONS_AT_ONCE = 256

T = TypeVar("T")


class _Iteration(ServiceIteration[T]):
    """An iterator whose responses each have several entries.  `query` sends its checkpoint's requests."""

    _next: ClassVar[CkptRequest]

    @abstractmethod
    def _entries(self, response: bytes) -> Iterable[T]:
        """Decode the entries of a response.  Raises ValueError if it is malformed."""

    def __init__(
        self,
        handle: CheckpointHandle[Any, Any],
        query: Callable[..., bytes],
        checkpoint: int,
        chosen: CkptSectionsChosen,
        time: int,
    ) -> None:
        super().__init__(handle, "saCkptSectionIterationNext")
        self._query, self._query_handle, self._iterations = query, handle._query, handle._iterations
        for number, iterator in self._iterations.copy().items():
            if iterator() is None:  # an interrupted call has left it open
                with contextlib.suppress(BadHandleError):
                    self._finalize(number)
                self._iterations.pop(number, None)
        self._ready: deque[T] = deque()
        what = "saCkptSectionIterationInitialize"
        request = CkptIterationInitializeRequest(
            CkptRequest.ITERATION_INITIALIZE,
            CKPT_ITERATION_INITIALIZE_REQUEST.size,
            time,
            checkpoint,
            chosen,
        )
        response = self._query(what, CKPT_ITERATION_INITIALIZE_REQUEST.pack(request), self._register)
        self._number = handle._unpack(what, CKPT_ITERATION_INITIALIZE_RESPONSE, response).iteration

    def _register(self, response: bytes) -> None:
        layout = CKPT_ITERATION_INITIALIZE_RESPONSE
        if len(response) >= layout.size and RESPONSE_HEADER.unpack(response).error == CsError.OK:
            self._iterations[layout.unpack(response).iteration] = weakref.ref(self)

    def __next__(self) -> T:
        return self._ready.popleft() if self._ready else super().__next__()

    def _request_next(self) -> bytes:
        return self._query("saCkptSectionIterationNext", _pack(self._next, self._number))

    def _decode(self, response: bytes) -> T:
        self._ready.extend(self._entries(response))
        if not self._ready:
            raise ValueError("the response contains no sections")
        return self._ready.popleft()

    def _request_finalize(self) -> None:
        self._finalize(self._number)

    def _finalize(self, number: int) -> None:
        # The iteration may be one of another checkpoint, so its BAD_HANDLE says nothing about this one.
        self._query_handle("saCkptSectionIterationFinalize", _pack(CkptRequest.ITERATION_FINALIZE, number))
        self._iterations.pop(number, None)


def _pack(identifier: CkptRequest, number: int) -> bytes:
    request = CkptIterationRequest(identifier, CKPT_ITERATION_REQUEST.size, number, SECTIONS_AT_ONCE)
    return CKPT_ITERATION_REQUEST.pack(request)


class SectionIteration(_Iteration[Section]):
    """An iterator over a snapshot of the sections.  It is finalized when exhausted or by a `with` block."""

    _next = CkptRequest.ITERATION_NEXT

    def _entries(self, response: bytes) -> Iterable[Section]:
        return (section_of(packed, key) for packed, key in unpack_sections(response))


class IdIteration(_Iteration[list[bytes]]):
    """An iterator over lists of section ids, which cost much less than their descriptors."""

    _next = CkptRequest.ITERATION_NEXT

    def _entries(self, response: bytes) -> Iterable[list[bytes]]:
        ids = unpack_section_ids(response)
        return [ids] if ids else []


class ContentIteration(_Iteration[list[tuple[bytes, bytes | None]]]):
    """An iterator over lists of section ids with their data, which is None if it needs a separate read."""

    _next = CkptRequest.ITERATION_READ

    def _entries(self, response: bytes) -> Iterable[list[tuple[bytes, bytes | None]]]:
        return [unpack_contents(response)[1]]
