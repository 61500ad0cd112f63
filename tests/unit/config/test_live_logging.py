"""Logging settings changed through cmap."""

from __future__ import annotations

from aisexec.config.live_logging import KEYS_MAX, live_logging
from aisexec.config.machine import Machine
from aisexec.icmap import text, u8


def test_default_and_subsystem_settings_are_applied() -> None:
    keys = {
        "logging.to_syslog": text("no"),
        "logging.debug": text("on"),
        "logging.logger_subsys.QUORUM.subsys": text("QUORUM"),
        "logging.logger_subsys.QUORUM.debug": text("trace"),
        "logging.logger_subsys.CPG.to_stderr": text("no"),
    }
    logging, problems = live_logging(keys, Machine())
    assert problems == []
    assert (logging.default.to_syslog, logging.default.logfile_priority) == (False, 7)
    assert logging.subsystems["QUORUM"].logfile_priority == 8
    assert logging.subsystems["CPG"].to_stderr is False
    assert logging.subsystems["CPG"].logfile_priority == 7


def test_invalid_keys_are_skipped_and_reported() -> None:
    keys = {
        "logging.nonsense": text("x"),
        "logging.timestamp": text("sometimes"),
        "logging.debug": u8(1),
        "logging.to_stderr": text("no"),
    }
    logging, problems = live_logging(keys, Machine())
    assert sorted(problem.where.file for problem in problems) == ["logging.nonsense", "logging.timestamp"]
    assert logging.default.to_stderr is False
    assert logging.default.logfile_priority == 6


def test_no_keys_give_the_defaults() -> None:
    logging, problems = live_logging({}, Machine())
    assert problems == []
    assert logging.default.to_stderr is True
    assert logging.subsystems == {}


def test_number_of_keys_is_limited() -> None:
    """Without the limit, 40,000 keys block the event loop for 2.5 s."""
    keys = {f"logging.logger_subsys.S{n}.debug": text("on") for n in range(KEYS_MAX + 1)}
    logging, problems = live_logging(keys, Machine())
    assert len(logging.subsystems) == KEYS_MAX
    assert f"only the first {KEYS_MAX} are used" in problems[0].what
