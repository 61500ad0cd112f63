"""Functions of one argument whose call does not run their work."""

import contextlib
import functools


def _generator(*_):
    yield


async def _async_generator(_):
    yield


async def _coroutine(_):
    pass


async def _without_await(argument):
    return _coroutine(argument)


class _CallableGenerator:
    def __call__(self, _):
        yield


class _Awaitable:
    def __init__(self, argument):
        self._argument = argument

    def __await__(self):
        return _coroutine(self._argument).__await__()


LAZY = {
    "generator function": _generator,
    "partial": functools.partial(_generator, None),
    "returns a generator": lambda argument: _generator(argument),
    "callable object": _CallableGenerator(),
    "async generator function": _async_generator,
    "returns an async generator": lambda argument: _async_generator(argument),
    "context manager": contextlib.contextmanager(_generator),
    "async context manager": contextlib.asynccontextmanager(_async_generator),
    "missing await": _without_await,
}
"""No loop can run these."""

AWAITED = {
    "coroutine function": _coroutine,
    "returns a coroutine": lambda argument: _coroutine(argument),
    "returns an awaitable": _Awaitable,
}
"""Only a loop of asyncio can run these."""
