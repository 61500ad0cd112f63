"""The editions of the simulated amf.conf in which the steps of one service differ."""

from __future__ import annotations

from dataclasses import replace
from typing import Final

from aisexec.config.types.cluster import OCF_ROOT, Check, Component, Kind, Times
from aisexec_tools.sim.cluster.agents import FIXED, RELOADABLE
from aisexec_tools.sim.cluster.software import RUN_CONTAINER, STOP_CONTAINER

REVISED: Final = "revised"
"""The service whose steps change."""

_PATH: Final = f"{OCF_ROOT}/resource.d/sim/plain"
_BASE: Final = Component(
    "base", Kind.PROGRAM, instantiate=RUN_CONTAINER, terminate=STOP_CONTAINER, times=Times(terminate=0.3)
)
_AGENT: Final = Component(
    "plain",
    Kind.AGENT,
    instantiate=(_PATH, "start"),
    terminate=(_PATH, "stop"),
    env=((RELOADABLE, "1"), (FIXED, "1")),
    check=Check("monitor", (_PATH, "monitor"), 0.0, 0.0),
    times=Times(instantiate=0.0, terminate=0.3),
)
_TOP: Final = Component("top", Kind.PROGRAM, instantiate=("/bin/program",))
_MORE: Final = replace(_TOP, name="more")

STEP_EDITIONS: Final = {
    "steps": (_BASE, _AGENT, _TOP),
    "steps-slower": tuple(replace(one, times=Times(3.0, 0.6)) for one in (_BASE, _AGENT, _TOP)),
    "steps-reloaded": (_BASE, replace(_AGENT, env=((RELOADABLE, "2"), (FIXED, "1"))), _TOP),
    "steps-appended": (_BASE, _AGENT, _TOP, _MORE),
    "steps-inserted": (_BASE, _AGENT, _MORE, _TOP),
    "steps-changed": (_BASE, replace(_AGENT, env=((RELOADABLE, "1"), (FIXED, "2"))), _TOP),
    "steps-removed": (_BASE, _TOP),
}

MAY_RESTART: Final = {
    "steps-appended": {"more"},
    "steps-inserted": {"more", "top"},
    "steps-changed": {"plain", "more", "top"},
    "steps-removed": {"plain", "more", "top"},
}
"""The steps that a change to or from each edition may restart. The other editions add none."""
