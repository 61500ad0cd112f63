"""Refuses a program's function whose body would not run, because a call only creates a lazy object."""

from __future__ import annotations

import contextlib
import sys
from collections.abc import AsyncGenerator, Awaitable, Coroutine, Generator
from typing import Final

BLOCKING: Final = "a function without `async`"
"""The `async_form` of a call that has none."""

_YIELDS: Final = "the function is or returns a generator, which would not run: do the work without `yield`"
_NOT_AWAITED: Final = "the function has returned a coroutine, which would not run: add the missing `await`"


def check_function(what: str, function: object, async_form: str | None = None) -> None:
    """Raise TypeError if calling `function` cannot run it.

    async_form: the call to use for a coroutine function.  None means that the caller awaits the result.
    """
    import inspect  # imported late, because it slows down short commands

    if not callable(function):
        raise TypeError(f"{what}: a function is needed, not {type(function).__name__}")
    if function.__class__ is not type(function):
        return  # A mock with a `spec` only poses as a function, and has no real code.  Its result is checked.
    flags = getattr(getattr(function, "__code__", None), "co_flags", 0)
    is_awaited = async_form is None and flags & inspect.CO_ITERABLE_COROUTINE  # see `types.coroutine`
    if inspect.isasyncgenfunction(function) or (inspect.isgeneratorfunction(function) and not is_awaited):
        raise TypeError(f"{what}: {_YIELDS}")
    if async_form is not None and inspect.iscoroutinefunction(function):
        raise _cannot_await(what, async_form)


def refusal_of(what: str, result: object, async_form: str | None = None) -> TypeError | None:
    """Return the error for a function's final result if that shows work which has not run.

    A lambda, a decorator or a callable object hides from `check_function` what it is.
    """
    if result is None:
        return None
    if isinstance(result, contextlib.ContextDecorator | contextlib.AsyncContextDecorator):
        result = getattr(result, "gen", None)  # the generator of a `contextmanager`
    if isinstance(result, Coroutine):
        result.close()
        return TypeError(f"{what}: {_NOT_AWAITED}") if async_form is None else _cannot_await(what, async_form)
    if isinstance(result, Generator | AsyncGenerator) and not _is_of_standard_library(result):
        return TypeError(f"{what}: {_YIELDS}")
    # A task or future runs without being awaited.  In asyncio, a result may be an awaitable client object.
    if async_form is not None and isinstance(result, Awaitable) and not hasattr(result, "add_done_callback"):
        return _cannot_await(what, async_form)
    return None


def _is_of_standard_library(generator: object) -> bool:
    """Return True for a generator such as that of `Executor.map`, whose work is already running."""
    frame = getattr(generator, "gi_frame", None)
    module = "" if frame is None else frame.f_globals.get("__name__", "")
    return module.partition(".")[0] in sys.stdlib_module_names


def check_result(what: str, result: object, async_form: str | None = None) -> None:
    """Raise the error of `refusal_of`, if there is one."""
    if error := refusal_of(what, result, async_form):
        raise error


def _cannot_await(what: str, async_form: str) -> TypeError:
    return TypeError(f"{what}: this call cannot await the function: use {async_form}")
