"""Logs why the daemon refused to start, for operators who did not see the terminal."""

from __future__ import annotations

from collections.abc import Iterable
from dataclasses import replace

from aisexec.config.model import Logging
from aisexec.diagnostics.log import Logger
from aisexec.exit_codes import ExitCode
from aisexec.totem.types import LOG_ERR


def log_refusal(config: Logging, reasons: Iterable[str], status: ExitCode) -> None:
    """Log each reason and the exit status, except to standard error, which already has them."""
    default = replace(config.default, to_stderr=False)
    logger = Logger(replace(config, default=default, subsystems={}))
    for reason in reasons:
        logger.log("MAIN", LOG_ERR, reason)
    logger.log("MAIN", LOG_ERR, f"Corosync Cluster Engine exiting with status {status}")
    logger.close()
