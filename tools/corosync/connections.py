"""A base class for objects that hold handles to several services."""

from __future__ import annotations

from contextlib import ExitStack
from types import TracebackType
from typing import Self


class Connections:
    """A context manager that closes the handles that a subclass has opened in `_stack`."""

    _stack: ExitStack

    def __enter__(self) -> Self:
        return self

    def __exit__(
        self, kind: type[BaseException] | None, value: BaseException | None, trace: TracebackType | None
    ) -> None:
        self.close()

    def close(self) -> None:
        self._stack.close()
