"""Shows how a change of corosync.conf alters the failover times, as `aisexec --explain` computes them."""

from __future__ import annotations

from collections.abc import Mapping
from typing import Final, NamedTuple

from aisexec.checking import read_configuration
from aisexec.config.failover_report import failover_stages
from aisexec_tools.aisctl import output

TIMEOUT_KEYS: Final = ("token", "consensus", "early_token", "lease")
"""A change of these is shown even if no time changes, because the operator expects an effect."""


class Timing(NamedTuple):
    """What one version of the files means for a failover."""

    timeouts: list[int]
    stages: dict[str, str]


def failover_preview(path: str, in_use: Mapping[str, str | None], texts: Mapping[str, str | None]) -> str:
    """Return a table of the old and the new times, or "" if the change does not concern them."""
    old, new = _timing(path, in_use), _timing(path, {**in_use, **texts})
    if old is None or new is None or old == new or not new.stages:
        return ""
    rows = [(stage, old.stages.get(stage, "-"), time) for stage, time in new.stages.items()]
    table = output.table(("IF A NODE FAILS", "NOW", "AFTER THE CHANGE"), rows)
    return f"{table}\nA service's stop timeouts may come on top; `aisexec --explain` has each service's time."


def _timing(path: str, texts: Mapping[str, str | None]) -> Timing | None:
    loaded, _, config = read_configuration(path, replaced=texts)
    if config is None:  # the daemon may have an environment in which the files are valid
        return None
    timeouts = [derived.value for derived in config.derived if derived.key in TIMEOUT_KEYS]
    return Timing(timeouts, failover_stages(loaded.values, config))
