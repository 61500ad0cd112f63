"""Errors that only locks have."""

from __future__ import annotations

from aisexec_ipc.errors import CsError
from libais import lck
from libais.errors import ExistError, TimedOutError, error_class


def test_other_services_do_not_get_them() -> None:
    assert error_class(CsError.TIMEOUT) is TimedOutError
    assert error_class(CsError.EXIST) is ExistError
    assert issubclass(lck.LockedError, TimedOutError)
