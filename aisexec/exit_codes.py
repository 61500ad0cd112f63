"""The daemon's exit statuses, which are those of corosync 3.1 because unit files and scripts rely on them."""

from __future__ import annotations

from enum import IntEnum


class ExitCode(IntEnum):
    """Why the daemon exited."""

    OK = 0
    """The daemon shut down on request, or the configuration test passed."""
    FAILURE = 1
    """The command line is invalid, or a socket could not be created or bound."""
    FORK = 4
    """The daemon could not fork into the background."""
    LOG_CONFIG_READ = 7
    """The logging section cannot be used, or the log cannot be started."""
    MAIN_CONFIG_READ = 8
    """The configuration is missing or invalid."""
    LOG_SETUP = 9
    """A log destination cannot be set up."""
    ICMAP = 12
    """The configuration map cannot be created."""
    INIT_SERVICES = 13
    """A service or its IPC endpoints cannot be started."""
    FATAL_ERROR = 15
    """The ring cannot be started, for example because the local address is on no interface."""
    DIR_NOT_PRESENT = 16
    """The state directory is missing or cannot be entered."""
    ACQUIRE_LOCK = 17
    """The lock file cannot be created or written."""
    ALREADY_RUNNING = 18
    """Another daemon holds this node's lock."""
    STD_TO_NULL_REDIR = 19
    """Standard input and output cannot be detached."""
    SERVICE_ENGINE_INIT = 20
    """A service engine refuses to start."""
    STORE_RINGID = 21
    """The ring id cannot be read or created in the state directory."""
    STATS = 22
    """The statistics map cannot be created."""
    PLOAD = 99
    """A load test (pload) has finished."""


class FatalError(Exception):
    """An error with which the daemon exits. `text` says what is wrong and what to do."""

    def __init__(self, text: str, exit_code: ExitCode) -> None:
        super().__init__(text)
        self.text = text
        self.exit_code = exit_code
