"""Every exception of libais and aisexec_ipc survives pickling and copying."""

from __future__ import annotations

import copy
import errno
import functools
import importlib
import pickle
import pkgutil

import pytest

import aisexec_ipc
import libais
from aisexec_ipc import deadline, kv
from libais.errors import CsException, TimedOutError, with_builtin

PROGRAMS = ("libais.examples.", "libais.ocf.bin.", "libais.__main__")

ARGUMENTS = {kv.RefusedError: [kv.Error.NO_SPACE], deadline.Expired: [deadline.Deadline(1)]}
"""For the constructors that do not take a message."""


def exception_classes() -> list[type[BaseException]]:
    found = set()
    for package in aisexec_ipc, libais:
        for module in pkgutil.walk_packages(package.__path__, f"{package.__name__}."):
            if not module.name.startswith(PROGRAMS):
                found |= {
                    kind
                    for kind in vars(importlib.import_module(module.name)).values()
                    if isinstance(kind, type)
                    and issubclass(kind, BaseException)
                    and kind.__module__.startswith(("libais", "aisexec_ipc"))
                }
    return sorted(found, key=repr)


def instances(kind: type[BaseException]) -> list[BaseException]:
    if issubclass(kind, CsException):
        plain = [kind("a call"), kind("a call", code=99, advice="some advice")]
        return [*plain, *map(with_builtin, plain)]
    if issubclass(kind, OSError):
        return [kind(errno.EIO, "a text"), kind(errno.EIO, "a text", "a file")]
    return [kind(*ARGUMENTS.get(kind, ["a text"]))]


def through_pickle(protocol: int, error: BaseException) -> BaseException:
    return pickle.loads(pickle.dumps(error, protocol))


def described(error: BaseException) -> tuple:
    attributes = {name: value for name, value in vars(error).items() if name != "deadline"}
    of_os = [getattr(error, name, None) for name in ("errno", "strerror", "filename")]
    return type(error), str(error), error.args, attributes, set(vars(error)), of_os


def test_every_exception_keeps_its_class_text_and_attributes() -> None:
    kinds = exception_classes()
    assert {libais.JobLostError, libais.LockLostError, *ARGUMENTS} < set(kinds)
    pickles = [functools.partial(through_pickle, number) for number in range(pickle.HIGHEST_PROTOCOL + 1)]
    for error in (one for kind in kinds for one in instances(kind)):
        error.add_note("a note")
        error.added = [1]
        for duplicate in copy.copy, copy.deepcopy, *pickles:
            assert described(duplicate(error)) == described(error)
        assert pickle.loads(pickle.dumps(type(error))) is type(error)


def test_expired_can_be_pickled_inside_its_block() -> None:
    with deadline.Deadline(0) as limit, pytest.raises(deadline.Expired) as raised:
        limit.check()
    assert str(through_pickle(pickle.DEFAULT_PROTOCOL, raised.value)) == str(raised.value)
    assert copy.copy(raised.value).deadline is limit


def test_with_builtin_keeps_attributes() -> None:
    error = TimedOutError("a call", advice="some advice")
    error.added = 1
    converted = with_builtin(with_builtin(error), "another call")
    assert isinstance(converted, TimeoutError)
    assert (str(converted), converted.added, error.what) == ("another call: some advice", 1, "a call")
