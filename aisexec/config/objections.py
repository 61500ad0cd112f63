"""Refuse a change for facts about the machine, such as a missing program or an enabled systemd unit.

At a start or a reload they are warnings, because the daemon must run for the sake of the other services. In a
change that can still be refused, they are errors.

A hazard is an error even with --allow-missing. It is only a warning if the change leaves its service as it
is, or in a check of the files in use. A service with `enabled = no` is skipped.
"""

from __future__ import annotations

import os
from collections.abc import Container, Sequence
from dataclasses import replace
from functools import cache

from aisexec.config.drbd import pacemaker_handler
from aisexec.config.effective import effective
from aisexec.config.fstab import Fstab
from aisexec.config.load import Loaded
from aisexec.config.machine import Machine
from aisexec.config.model import Effective
from aisexec.config.unit_files import UnitFiles
from aisexec.config.unit_queries import UnitQueries


def searching_files(machine: Machine) -> Machine:
    """Add the slow checks, such as in the files of systemd and DRBD. A start and a reload leave them out."""
    return replace(searching_prerequisites(machine), resolve_peer=None, drbd_handler=cache(pacemaker_handler))


def searching_prerequisites(machine: Machine) -> Machine:
    """Add those of the slow checks that lead only to objections and warnings."""
    # These are imported late, because a start without amf.conf does not need them.
    from aisexec.config.inspection import with_slow_checks, with_units
    from aisexec.config.unit_inspection import UnitInspection

    files, units = UnitFiles(), UnitInspection()
    queries = UnitQueries(files.may_be_group)

    def prefetch(names: Sequence[str]) -> None:
        queries.prefetch(names)
        units.prefetch(names)

    return replace(
        with_units(with_slow_checks(machine, Fstab(resolve=os.path.realpath)), units),
        show_units_soon=prefetch,
        grouped_units=queries.parts,
        unit_members=queries.members,
        login_command=files.login_command,
        ordered_after_daemon=files.ordered_after_daemon,
    )


def strictly_effective(
    loaded: Loaded, machine: Machine, files: Container[str], *, like_corosync: bool = False
) -> Effective | None:
    """Like `effective`, but an objection to one of the files with these paths is an error.

    With `like_corosync`, so is every objection for which corosync refuses to start.
    """
    config = effective(loaded, machine)
    loaded.problems.found = [
        replace(problem, warning=False)
        if (problem.is_objection and problem.where.file in files)
        or (like_corosync and problem.stops_corosync)
        else problem
        for problem in loaded.problems.found
    ]
    return None if loaded.errors else config
