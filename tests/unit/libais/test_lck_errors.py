"""Tests the errors that are specific to libais.lck."""

from __future__ import annotations

import pytest

from aisexec_ipc.errors import CsError
from libais import lck
from libais.errors import ExistError, NoResourcesError, TimedOutError, error_class
from tests.unit.libais.scripted_executive import ScriptedExecutive


def test_lock_errors_do_not_replace_the_general_classes() -> None:
    assert error_class(CsError.TIMEOUT) is TimedOutError
    assert error_class(CsError.EXIST) is ExistError
    assert issubclass(lck.LockedError, TimedOutError)


def test_open_limit_error_names_the_setting(monkeypatch: pytest.MonkeyPatch) -> None:
    executive = ScriptedExecutive()
    monkeypatch.setattr(lck, "SERVICE_NAME", executive.service)
    try:
        with executive.serving(executive.answer):
            handle = lck.Handle()
        # The request, the close of its resource, and an open of its own.
        for error in CsError.NO_RESOURCES, CsError.BAD_HANDLE, CsError.NO_RESOURCES:
            executive.respond(error)
        with handle, pytest.raises(NoResourcesError, match=r"cannot lock 'job'.*lck\.opens"):
            handle.exclusive("job", 0)
    finally:
        executive.close()
