"""Configuration errors and warnings, each with its position and a suggested fix."""

from __future__ import annotations

from collections.abc import Iterable
from dataclasses import dataclass

from aisexec.config.types.disk_identity import DiskUse
from aisexec.config.types.findings import Finding, Hazard
from aisexec.exit_codes import ExitCode
from aisexec_ipc.structure import NamedTuple


class Where(NamedTuple):
    """A position in a configuration file. Line 0 refers to the whole file."""

    file: str
    line: int = 0

    def __str__(self) -> str:
        return f"{self.file}:{self.line}" if self.line else self.file


@dataclass(frozen=True, slots=True)
class Problem:
    """An error or warning. `what` describes it, and `write` is the suggested fix, which may be empty."""

    where: Where
    what: str
    write: str = ""
    warning: bool = False
    early: bool = False
    """True if corosync would find the error while parsing the file, before it applies the logging section."""
    exit_code: ExitCode = ExitCode.MAIN_CONFIG_READ
    may_pass: bool = False
    """True if the error may disappear once the network is up, which can be late during boot."""
    is_objection: bool = False
    """True for a warning that becomes an error in a change that can still be refused; see objections.py."""
    stops_corosync: bool = False
    """True for an objection that is an error in corosync, and therefore also for `aisexec -t`."""
    is_missing: bool = False
    """As in `Finding`."""
    key: str = ""
    """The key by which `--allow-missing` keeps the start checks from reporting the same problem."""
    hazard: Hazard | None = None
    """Set for a warning that refuses a change of its service; see types/hazards.py."""
    is_cause: bool = False
    """True for a warning that explains the errors of its line, and so is shown beside them."""

    def finding(self) -> Finding:
        """Return the problem as a node reports it."""
        text = f"{self.what}; {self.write}" if self.write else self.what
        return Finding(*self.where, text, self.warning, is_missing=self.is_missing, hazard=self.hazard)

    def __str__(self) -> str:
        return str(self.finding())


class Problems:
    """Collects problems in the order they are found, so that one run reports all of them."""

    def __init__(self) -> None:
        self.found: list[Problem] = []
        self.disks: list[DiskUse] = []
        """The disks whose problems show only in a comparison with those of the other nodes."""

    def error(
        self,
        where: Where,
        what: str,
        write: str = "",
        exit_code: ExitCode = ExitCode.MAIN_CONFIG_READ,
        *,
        may_pass: bool = False,
    ) -> None:
        self.found.append(Problem(where, what, write, exit_code=exit_code, may_pass=may_pass))

    def warning(self, where: Where, what: str, write: str = "") -> None:
        self.found.append(Problem(where, what, write, warning=True))

    def cause(self, where: Where, what: str, write: str) -> None:
        """Warn of a mistake that is also the likely cause of any error in its line."""
        self.found.append(Problem(where, what, write, warning=True, is_cause=True))

    def objection(self, where: Where, what: str, write: str, *, is_missing: bool = False) -> None:
        """Report a fact about this machine that keeps a service from working, but not the daemon."""
        self.found.append(Problem(where, what, write, warning=True, is_objection=True, is_missing=is_missing))

    def survivable(
        self, where: Where, what: str, write: str, exit_code: ExitCode = ExitCode.MAIN_CONFIG_READ
    ) -> None:
        """Report a fact about this machine for which corosync refuses to start, but this daemon need not."""
        problem = Problem(where, what, write, True, False, exit_code, is_objection=True, stops_corosync=True)
        self.found.append(problem)

    @property
    def errors(self) -> list[Problem]:
        return [problem for problem in self.found if not problem.warning]

    @property
    def warnings(self) -> list[Problem]:
        return [problem for problem in self.found if problem.warning]


def exit_code_of(problems: Iterable[Problem]) -> ExitCode:
    """Return the exit code of the first start-up stage at which corosync would fail, or OK without errors."""
    errors = [problem for problem in problems if not problem.warning]
    if any(problem.early for problem in errors):
        return ExitCode.MAIN_CONFIG_READ
    codes = {problem.exit_code for problem in errors}
    return next((code for code in _STAGES if code in codes), ExitCode.OK)


_STAGES = (
    ExitCode.LOG_CONFIG_READ,
    ExitCode.DIR_NOT_PRESENT,
    ExitCode.MAIN_CONFIG_READ,
    ExitCode.FATAL_ERROR,
    ExitCode.SERVICE_ENGINE_INIT,
)
