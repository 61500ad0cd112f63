"""The library refuses a function whose call would not run its work, and no other."""

import asyncio
import contextlib
import types
from concurrent.futures import Future, ThreadPoolExecutor
from unittest import mock

import pytest

import libais
from libais import amf
from libais._common.functions import BLOCKING, check_function, check_result
from tests.harness.shared.lazy_functions import AWAITED, LAZY


@pytest.mark.parametrize("kind", LAZY | AWAITED)
def test_component_refuses_work_that_would_not_run(kind):
    with amf.Component("") as component, pytest.raises(TypeError, match="serve"):
        component.serve((LAZY | AWAITED)[kind])


def test_callbacks_that_would_not_run_are_refused():
    with pytest.raises(TypeError, match="is_well"):
        amf.Component("", is_well=AWAITED["coroutine function"])
    with pytest.raises(TypeError, match="aconnect"):
        libais.connect(on_lost=AWAITED["coroutine function"], lazy=True)
    with pytest.raises(TypeError, match="generator"):
        libais.aconnect(on_lost=LAZY["async generator function"], lazy=True)


def test_loss_is_logged_if_only_its_callbacks_result_shows_that_it_has_not_run(caplog):
    with libais.connect(on_lost=AWAITED["returns a coroutine"], lazy=True) as cluster:
        cluster._session.report(libais.Loss("lock", "chief", "a reason"))
    assert "a reason" in caplog.text
    assert "aconnect" in caplog.text


@pytest.mark.parametrize("kind", [mock.Mock, mock.MagicMock])
def test_mock_with_the_spec_of_a_function_is_accepted(kind):
    with libais.connect(on_lost=(on_lost := kind(spec=lambda loss: None)), lazy=True) as cluster:
        cluster._session.report(libais.Loss("lock", "chief", "a reason"))
    on_lost.assert_called_once()


def test_results_of_work_that_has_run_or_is_running_are_accepted():
    @types.coroutine
    def awaitable_generator():
        yield

    check_function("call", awaitable_generator)
    with contextlib.closing(asyncio.new_event_loop()) as loop:
        for result in (0, "text", [1], iter([1]), mock.MagicMock(), Future(), loop.create_future()):
            check_result("call", result, BLOCKING)
    with ThreadPoolExecutor() as pool:
        check_result("call", pool.map(abs, [1]), BLOCKING)
