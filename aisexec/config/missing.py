"""Tell the warnings about missing programs, units and users from the other warnings.

At a start they are warnings, because the daemon must run for the sake of the other services. In a change that
can still be refused, they are errors.
"""

from __future__ import annotations

from collections.abc import Callable, Container
from dataclasses import replace

from aisexec.config.effective import effective
from aisexec.config.load import Loaded
from aisexec.config.machine import Machine
from aisexec.config.model import Effective


def strictly_effective(loaded: Loaded, machine: Machine, files: Container[str]) -> Effective | None:
    """Like `effective`, but what the files with these paths need and the machine lacks is an error."""
    lacks: set[str] = set()

    def noting(find_problem: Callable[[str], str]) -> Callable[[str], str]:
        def find(name: str) -> str:
            if problem := find_problem(name):
                lacks.add(problem)
            return problem

        return find

    machine = replace(
        machine,
        command_problem=noting(machine.command_problem),
        unit_problem=noting(machine.unit_problem),
        account_problem=noting(machine.account_problem),
    )
    config = effective(loaded, machine)
    loaded.problems.found = [
        replace(one, warning=False) if one.where.file in files and one.what.endswith(tuple(lacks)) else one
        for one in loaded.problems.found
    ]
    return None if loaded.errors else config
