"""Checks that the interrupter of the client tests finds a planted fault."""

import types

import pytest

from tests.harness.tracing import Interrupter


def swallow_interrupt():
    try:
        first = len("a")
        return first + len("b")
    except KeyboardInterrupt:
        return 0


def test_first_run_finds_a_swallowed_exception():
    planted = types.FunctionType(swallow_interrupt.__code__, {"__name__": "libais.planted"})
    with pytest.raises(AssertionError, match="the exception was swallowed"):
        Interrupter(KeyboardInterrupt).run(planted)
