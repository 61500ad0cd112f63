"""Logs why the daemon refused to start, for operators who did not see the terminal."""

from __future__ import annotations

from collections.abc import Iterable
from contextlib import suppress
from dataclasses import replace

from aisexec.config.model import Logging
from aisexec.diagnostics.log import LogError, Logger
from aisexec.exit_codes import ExitCode
from aisexec.totem.types import LOG_ERR


def log_refusal(config: Logging, reasons: Iterable[str], status: ExitCode) -> None:
    """Log each reason and the exit status, except to standard error, which already has them."""
    default = replace(config.default, to_stderr=False)
    with_file = replace(config, default=default, subsystems={})
    without = replace(with_file, default=replace(default, to_logfile=False))
    for each in (with_file, without):  # the log file may be why the start failed
        with suppress(LogError):
            logger = Logger(each)
            for reason in reasons:
                logger.log("MAIN", LOG_ERR, reason)
            logger.log("MAIN", LOG_ERR, f"Corosync Cluster Engine exiting with status {status}")
            logger.close()
            return
