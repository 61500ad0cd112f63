"""Lock acquisition for asyncio: `async with locks.aexclusive("name") as lock`."""

from __future__ import annotations

from collections.abc import Awaitable, Callable, Generator
from types import TracebackType
from typing import Any, Generic, TypeVar

from libais.lck._locks import Lock

L = TypeVar("L", bound=Lock)


class PendingLock(Awaitable[L], Generic[L]):
    """A pending lock acquisition.  Use `await`, or `async with`, which also releases the lock."""

    def __init__(self, acquire: Callable[[], Awaitable[L]]) -> None:
        self._acquire = acquire

    def __await__(self) -> Generator[Any, Any, L]:
        return self._acquire().__await__()

    async def __aenter__(self) -> L:
        self._lock = await self
        return self._lock.__enter__()

    async def __aexit__(
        self, kind: type[BaseException] | None, value: BaseException | None, trace: TracebackType | None
    ) -> None:
        await self._lock.__aexit__(kind, value, trace)
