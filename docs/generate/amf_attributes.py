"""The table of the saAmf* attributes in docs/reference/amf-conf.md.

The parser declares the attributes, their blocks and their choices. Generation fails unless the descriptions
cover exactly those attributes.
"""

from __future__ import annotations

from collections.abc import Iterable, Iterator
from typing import Final

from aisexec.config.amf import attributes
from aisexec.config.amf.grammar import BLOCKS
from aisexec.config.types.cluster import (
    COMPONENT_RESTARTS,
    DEFAULT_TIMES,
    NOTHING,
    REPAIRS,
    UNIT_RESTARTS,
    Check,
    Component,
    Kind,
    Recovery,
)

_COMPONENT: Final = Component("", Kind.COMMANDS)
_TIMED: Final = {
    "instantiate": "the start and the registration",
    "terminate": "the stop",
    "cleanup": "the cleanup command",
    "end": "the terminate callback",
    "set_role": "the CSI set callback",
    "remove_role": "the CSI remove callback",
    "quiesce": "finishing the work in the state QUIESCING",
}


def _choices(values: Iterable[str]) -> str:
    return ", ".join(f"`{value}`" for value in values)


MEANINGS: Final = {
    "saAmfClusterStartupTimeout": (
        "How long each phase of the cluster's start waits for missing nodes or units.",
        f"{NOTHING.startup:g} s",
    ),
    "saAmfClusterClmCluster": ("Ignored.", ""),
    "saAmfNodeClmNode": ("The node's name in `corosync.conf`.", "the block's name"),
    "saAmfNodeSuFailoverMax": (
        "After more unit failures than this in one period, the node gets no work.",
        "3 if the period is set, otherwise no limit",
    ),
    "saAmfNodeSuFailOverProb": ("The period of `saAmfNodeSuFailoverMax`.", "1200 s"),
    "saAmfSGRedundancyModel": (f"One of {_choices(attributes.MODELS)}.", "`2n`"),
    "saAmfSGNumPrefActiveSUs": ("The preferred number of active units.", "1"),
    "saAmfSGNumPrefStandbySUs": ("The preferred number of standby units.", "1"),
    "saAmfSGMaxActiveSIsperSUs": ("The most instances for which a unit is active.", "the components' limit"),
    "saAmfSGMaxStandbySIsperSUs": ("The most instances for which a unit stands by.", "the components' limit"),
    "saAmfSGCompRestartMax": (
        "After this many component restarts in one period, a failure restarts the unit.",
        f"{COMPONENT_RESTARTS.most}",
    ),
    "saAmfSGCompRestartProb": ("The period of `saAmfSGCompRestartMax`.", f"{COMPONENT_RESTARTS.period:g} s"),
    "saAmfSGSuRestartMax": (
        "After this many unit restarts in one period, the unit fails over instead.",
        f"{UNIT_RESTARTS.most}",
    ),
    "saAmfSGSuRestartProb": ("The period of `saAmfSGSuRestartMax`.", f"{UNIT_RESTARTS.period:g} s"),
    "saAmfSGAutoAdjust": ("With `true`, work returns to the preferred units.", "`false`"),
    "saAmfSGAutoRepair": (
        f"With `true`, a unit is usable at once after its first failover in {REPAIRS.period:g} s."
        " Otherwise it is retried after a growing delay.",
        "`true`",
    ),
    "saAmfSUHostedByNode": ("The unit's node. This attribute is required.", ""),
    "saAmfSUNumComponents": ("Causes a warning if the unit has another number of components.", ""),
    "saAmfCompCategory": (
        f"One of {_choices(attributes.CATEGORIES)}. A `local` component does not use the API.",
        "`sa_aware`",
    ),
    "saAmfCompCapability": (
        f"The roles that the component can have at once: {_choices(attributes.CAPABILITIES)}.",
        "`x_active_or_y_standby`",
    ),
    "saAmfCompNumMaxActiveCsi": (
        "The most active assignments.",
        f"1 or {_COMPONENT.max_active}, by capability",
    ),
    "saAmfCompNumMaxStandbyCsi": (
        "The most standby assignments.",
        f"0, 1 or {_COMPONENT.max_standby}, by capability",
    ),
    "saAmfCompInstantiateCmd": ("The path of the start command. Without it, you start the component.", ""),
    "saAmfCompTerminateCmd": ("The path of the stop command.", ""),
    "saAmfCompCleanupCmd": ("The path of the command that cleans up after a failure.", ""),
    **{
        f"saAmfComp{command}CmdArgv": (f"The arguments of `saAmfComp{command}Cmd`, split at spaces.", "")
        for command in attributes.COMMANDS
    },
    "clccli_path": ("The directory of commands with a relative path.", ""),
    "saAmfCompCmdEnv": ("A block of `NAME = VALUE` lines for the commands' environment.", ""),
    "saAmfCompCsTypes": ("A block with one line for each CSI type that it serves.", "the component's name"),
    "saAmfCompInstantiationLevel": ("Components with lower levels start first.", f"{_COMPONENT.level}"),
    "saAmfCompNumMaxInstantiateWithoutDelay": ("The number of start attempts.", f"{_COMPONENT.attempts}"),
    "saAmfCompNumMaxInstantiateWithDelay": (
        "The number of further start attempts, each after a delay.",
        f"{_COMPONENT.late_attempts}",
    ),
    "saAmfCompDelayBetweenInstantiateAttempts": ("The delay of those attempts.", f"{_COMPONENT.pause:g} s"),
    "saAmfCompRecoveryOnError": (
        f"The recovery from a failure: {_choices(recovery.name.lower() for recovery in Recovery)}."
        " With `component_failover`, the standby takes over at the first failure.",
        f"`{_COMPONENT.recovery.name.lower()}`",
    ),
    "saAmfCompDisableRestart": ("With `true`, the whole unit restarts instead of the component.", "`false`"),
    "saAmfCompDefaultClcCliTimeout": ("The default timeout of the start, the stop and the cleanup.", ""),
    "saAmfCompDefaultCallbackTimeOut": ("The default timeout of the terminate and CSI callbacks.", ""),
    **{
        name: (f"The timeout of {_TIMED[field]}.", f"{getattr(DEFAULT_TIMES, field):g} s")
        for name, field in attributes.TIMES.items()
    },
    "saAmfHealthcheckPeriod": ("The interval between health checks.", f"{Check('').period:g} s"),
    "saAmfHealthcheckMaxDuration": ("The timeout of the health check callback.", f"{Check('').duration:g} s"),
    "saAmfSIProtectedbySG": ("The group that serves the instance.", "the application's only group"),
    "saAmfSIRank": ("The instance's importance. 1 comes first, and 0 last.", "0"),
    "saAmfSIPrefActiveAssignments": ("The number of active units, with `nwayactive`.", "1"),
    "saAmfSIPrefStandbyAssignments": ("The number of standby units, with `nway`.", "1"),
    "saAmfSINumCSIs": ("Causes a warning if the instance has another number of CSIs.", ""),
    "saAmfCSTypeName": ("The CSI's type, which selects its component.", "the CSI's name"),
    "saAmfCsiDependencies": ("A block whose values are the full names of the CSIs to assign first.", ""),
    **dict.fromkeys(
        sorted(attributes.WITHOUT_EFFECT), ("Ignored, with a warning unless it is `false` or 0.", "")
    ),
}
"""The meaning and the default of each attribute."""


def attribute_table() -> Iterator[str]:
    """Yield the table. Raise ValueError if the parser has other attributes than those described here."""
    # The innermost block comes last, and so wins.
    blocks = {name: block for block, names in attributes.CLASS_ATTRIBUTES.items() for name in names}
    blocks |= {name: "safCsi" if "Csi" in name else "safComp" for name in BLOCKS if name.startswith("saAmf")}
    if wrong := sorted(blocks.keys() ^ MEANINGS.keys()):
        raise ValueError(f"the parser and amf_attributes.py disagree about these attributes: {wrong}")
    yield from ("| Attribute | Block | Meaning | Default |", "|---|---|---|---|")
    for name, (meaning, default) in MEANINGS.items():
        yield f"| `{name}` | `{blocks[name]}` | {meaning} | {default} |"
