class Environment:
    """What a turn needs from its machine: a clock, a way to wait, and the clients' sockets.

    The daemon's implementation uses the kernel, and the simulator's uses a virtual clock. Clients are
    identified by their descriptors. The methods that run for every batch are C methods (see
    _environment.pxd).
    """

    spare_processor: bool
    """True if there is more than one CPU, so that clients can run while the daemon busy-polls."""
    journal_done: bool
    """True when background work (a journal write) has finished, so that a turn must stop waiting."""

    def now(self) -> float:
        """Return the monotonic time in seconds."""
    def pause(self, seconds: float) -> object:
        """Block the whole daemon for `seconds`, so that clients get the CPU."""
    def run_delay(self, pid: int) -> float:
        """Return the total seconds for which a process has waited for a CPU, or 0.0 if that is unknown."""
