"""The variables and the output of aisexec's own checks. protocol.py would be too slow for them to import."""

FAILURE = "AISEXEC_CHECK_FAILURE"
EVERY = "AISEXEC_CHECK_EVERY"
TIMEOUT = "AISEXEC_CHECK_TIMEOUT"
RESIDENT = "AISEXEC_CHECK_RESIDENT"
"""The variable that tells a command, and the guard, that the timeout applies to each test."""
VIRTUAL_IPS = "AISEXEC_CHECK_VIRTUAL_IPS"
"""The variable with the addresses that a `ping` check asks even while this node has them."""

NEXT_TEST = b"\0next test at "
"""Begins a line of output that ends in milliseconds on CLOCK_BOOTTIME."""
NO_ANSWER = "no answer from "
"""Begins the problem of a `ping` check. The daemon matches it."""
LIFETIME = 300.0
"""The seconds after which a resident check exits, so that it keeps no replaced code or library in use."""
