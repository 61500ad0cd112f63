"""Has guard/url_checker.py run the checks that are URLs, and describes their failures."""

from __future__ import annotations

from aisexec.config.types.wrappers import url_of
from aisexec.services.base.programs import Command, Ran, describe_failure
from aisexec_guard.protocol import URL_CHECKER


def with_url_checker(command: Command, timeout: float) -> Command:
    """Return what to run for a check's configured command."""
    if url_of(command.argv):
        return command._replace(argv=(URL_CHECKER, str(timeout)), input=command.argv[-1], directory="/")
    return command


def describe_check(argv: tuple[str, ...], result: Ran) -> str:
    """Return how a check with this configured command has failed."""
    cause = result.output.strip().rpartition("\n")[2]
    if url_of(argv) and cause and (result.timed_out or result.status == 1):
        return f"{'timed out' if result.timed_out else 'failed'}: {cause}"
    return describe_failure(result)
