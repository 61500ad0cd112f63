"""The compiled clean-up finishes after an interruption, and its wrappers still behave like functions."""

import inspect
import pickle
from unittest import mock

import pytest

import libais
from aisexec_ipc import deadline
from aisexec_ipc._cleanup import Finally
from libais import lck


def test_interrupted_step_runs_again_and_the_exception_propagates():
    step = mock.Mock(side_effect=[KeyboardInterrupt, None])
    with pytest.raises(KeyboardInterrupt), Finally(step, "argument"):
        pass
    assert step.mock_calls == [mock.call("argument")] * 2


def test_programs_can_mock_a_guarded_method():
    lock = mock.create_autospec(lck.Lock, instance=True)
    lock.release()
    lock.release.assert_called_once_with()
    with pytest.raises(TypeError):
        lock.release("surplus")


@pytest.mark.parametrize(("function", "parameter"), [(lck.Lock.release, "self"), (libais.timeout, "seconds")])
def test_wrappers_can_be_inspected_and_pickled(function, parameter):
    assert list(inspect.signature(function).parameters) == [parameter]
    assert function.__doc__ == inspect.unwrap(function).__doc__
    assert pickle.loads(pickle.dumps(function)) is function


def test_timeout_is_also_a_decorator():
    current = libais.timeout(60)(lambda: deadline.current.get())
    assert None not in (current(), current())
    assert deadline.current.get() is None
