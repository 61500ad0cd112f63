"""Names the commands that drivers run, and describes their results for the history."""

from __future__ import annotations

from typing import Final

from aisexec.config.types.cluster import META, Component
from aisexec.config.types.wrappers import KILL_UNIT
from aisexec.services.base.programs import UNKNOWN_STATUS, Command, Ended, Ran
from aisexec.services.failover.amf.drivers import ocf
from aisexec.services.failover.amf.drivers.process import NO_OPERATION, SHOW_STOP_RESULT
from aisexec.services.failover.amf.drivers.secrets import URL_PASSWORD, secrets_of
from aisexec.services.failover.amf.runner.unit_state import LocalUnit
from aisexec_guard.core.unit_members import SHOW_TIMEOUTS
from aisexec_guard.protocol import NOT_SHOWN

START, STOP, CHECK, PROBE = "start", "stop", "check", "probe"

SETUP: Final = "setup"
"""The name of a command that only passes something to the guard, or reads a setting."""


def action_name(component: Component, command: Command, check: Command | None) -> str:
    """Return what a command does for a component whose periodic check is `check`.

    A command that is none of the component's is named after its program. Its arguments could be secret.
    """
    if command.argv == NO_OPERATION or command.argv[:-1] in (*SHOW_TIMEOUTS, SHOW_STOP_RESULT):
        return SETUP
    if command.argv[:-1] == KILL_UNIT:
        return STOP
    if command.argv[:2] == ("systemctl", "show"):
        return PROBE
    if component.systemd_unit and command.argv[:2] == ("systemctl", "stop"):  # it may name an earlier unit
        return STOP
    if ocf.component_of(command) and component.instantiate[:1] == command.argv[-2:-1]:
        if command.argv[-1] != "monitor":
            return command.argv[-1]
        return PROBE if command.env.get(f"{META}interval") == "0" else CHECK
    if check is not None and command.argv == check.argv:
        return CHECK
    known = {component.cleanup: STOP, component.terminate: STOP, component.instantiate: START}
    words = _without_paths(command.argv)
    return known.get(command.argv) or ("prepare" if words == _without_paths(component.prepare) else words[0])


def _without_paths(argv: tuple[str, ...]) -> tuple[str, ...]:
    """Return a command without the directories of its words, which a driver adds to the shipped scripts."""
    return tuple(word.rpartition("/")[2] for word in argv)


def outcome_of(result: Ran | Ended, *, is_agent: bool, has_failed: bool) -> str:
    """Return how a command has ended, as a phrase that follows its name."""
    if isinstance(result, Ran) and result.timed_out:
        return "timed out"
    if result.status == UNKNOWN_STATUS:
        return "ended"
    if result.status < 0:
        return f"was killed by signal {-result.status}"
    if not (result.status or has_failed):
        return "succeeded"
    meaning = ocf.MEANINGS.get(result.status) if is_agent else None
    return f"exited with status {result.status}" + (f" ({meaning})" if meaning else "")


def last_output(unit: LocalUnit, output: str) -> str:
    """Return an agent's exit reason, or else the last line of some output, without the unit's passwords."""
    lines = output.strip().splitlines()
    reasons = [line.removeprefix(ocf.EXIT_REASON) for line in lines if line.startswith(ocf.EXIT_REASON)]
    return without_secrets(unit, (reasons or lines or [""])[-1].strip())


def without_secrets(unit: LocalUnit, text: str) -> str:
    """Return a text without the passwords of a unit's steps, both as they run and as they are configured."""
    if not text:
        return ""
    for secret in secrets_of((*unit.components, *unit.config.components)):
        text = text.replace(secret, NOT_SHOWN)
    return URL_PASSWORD.sub(rf"\1{NOT_SHOWN}@", text)
