"""Warnings for calls that are almost certainly mistakes, and that must keep their released results."""

from __future__ import annotations

import functools
import sys
from collections.abc import Callable
from types import CodeType
from typing import Any, Final, TypeVar

T = TypeVar("T")

CALL_SITES_MAX: Final = 256
"""The places in a program for which `_is_call_of_len` remembers its answer."""


class MisuseWarning(UserWarning):
    """A call does not do what it seems to do.  The message names the right form."""

    __module__ = "libais"


def warn(text: str) -> None:
    """Warn in the name of the caller's caller."""
    import warnings  # imported late, because it slows down short commands

    warnings.warn(text, MisuseWarning, stacklevel=3)


def misleading(*, truth: str = "", length: str = "", keys: str = "") -> Callable[[type[T]], type[T]]:
    """Decorate a named tuple, so that it warns when a program mistakes it for one of its fields.

    Each argument is the right form of one operation.  An operation without one does not warn.
    truth: for a truth test.  Omit it if the result can be None, because the test is then correct.
    length: for `len`.
    keys: for `in` with a str or bytes.
    """

    def __bool__(self: Any) -> bool:
        warn(f"a {type(self).__name__} is always true: test {truth}")
        return True

    def __len__(self: Any) -> int:
        caller = sys._getframe().f_back
        if caller is not None and _is_call_of_len(caller.f_code, caller.f_lasti):
            warn(f"len() counts the fields of this {type(self).__name__}: use {length}")
        return tuple.__len__(self)

    def __contains__(self: Any, item: object) -> bool:
        if isinstance(item, str | bytes):
            warn(f"`in` searches the fields of a {type(self).__name__}, and never finds a key: use {keys}")
        return tuple.__contains__(self, item)

    def decorate(cls: Any) -> Any:
        # Without __bool__, a truth test would call __len__.  A correct test stays in C code.
        cls.__bool__ = __bool__ if truth else True.__bool__
        if length:
            cls.__len__ = __len__
        if keys:
            cls.__contains__ = __contains__
        return cls

    return decorate


@functools.lru_cache(CALL_SITES_MAX)
def _is_call_of_len(code: CodeType, offset: int) -> bool:
    """Return True if the instruction at this offset is a call that is written as `len(...)`.

    Python also asks for the length in correct code, such as `list(result)` and `print(*result)`.  A call
    begins at the same place in the source as the name of its function.
    """
    if "len" not in code.co_names:
        return False
    import dis

    steps = list(dis.get_instructions(code))
    call = [step for step in steps if step.offset <= offset][-1]
    if call.opname not in ("CALL", "PRECALL") or call.positions is None or call.positions.col_offset is None:
        return False
    start = call.positions.lineno, call.positions.col_offset
    names = {
        step.argval
        for step in steps
        if step.opname in ("LOAD_GLOBAL", "LOAD_NAME")
        and step.positions is not None
        and (step.positions.lineno, step.positions.col_offset) == start
    }
    return names == {"len"}
