"""The attributes of each SA Forum class in amf.conf, and the values that some of them accept."""

from __future__ import annotations

from collections.abc import Mapping
from typing import Final

from aisexec.config.types.cluster import Redundancy

CATEGORIES: Final = ("sa_aware", "local", "proxy", "proxied")
CAPABILITIES: Final = (
    "x_active_and_y_standby", "x_active_or_y_standby", "one_active_or_y_standby", "one_active_or_one_standby",
    "x_active", "1_active", "non_preinstantiable",
)  # fmt: skip
MODELS: Final = {model.value: model for model in Redundancy}

TIMES: Final = {
    "saAmfCompInstantiateTimeout": "instantiate",
    "saAmfCompTerminateTimeout": "terminate",
    "saAmfCompCleanupTimeout": "cleanup",
    "saAmfCompTerminateCallbackTimeout": "end",
    "saAmfCompCSISetCallbackTimeout": "set_role",
    "saAmfCompCSIRmvCallbackTimeout": "remove_role",
    "saAmfCompQuiescingCompleteTimeout": "quiesce",
}
DEFAULT_TIMES: Final = {
    "saAmfCompDefaultClcCliTimeout": ("instantiate", "terminate", "cleanup"),
    "saAmfCompDefaultCallbackTimeOut": ("end", "set_role", "remove_role"),
}
COMMANDS: Final = ("Instantiate", "Terminate", "Cleanup")

COMPONENT_ATTRIBUTES: Final = frozenset(
    {
        *TIMES, *DEFAULT_TIMES, *(f"saAmfComp{what}Cmd{more}" for what in COMMANDS for more in ("", "Argv")),
        "saAmfCompCategory", "saAmfCompCapability", "saAmfCompNumMaxActiveCsi", "saAmfCompNumMaxStandbyCsi",
        "saAmfCompInstantiationLevel", "saAmfCompNumMaxInstantiateWithoutDelay",
        "saAmfCompNumMaxInstantiateWithDelay", "saAmfCompDelayBetweenInstantiateAttempts",
        "saAmfCompRecoveryOnError", "saAmfCompDisableRestart", "saAmfCompProxyCsi", "clccli_path",
    }
)  # fmt: skip
CLASS_ATTRIBUTES: Final[Mapping[str, frozenset[str]]] = {
    "safAmfCluster": frozenset({"saAmfClusterStartupTimeout", "saAmfClusterClmCluster"}),
    "safAmfNode": frozenset(
        {"saAmfNodeClmNode", "saAmfNodeSuFailOverProb", "saAmfNodeSuFailoverMax", "saAmfNodeAutoRepair",
         "saAmfNodeRebootOnTerminationFailure", "saAmfNodeRebootOnInstantiationFailure"}
    ),
    "safApp": COMPONENT_ATTRIBUTES,
    "safSg": COMPONENT_ATTRIBUTES
    | {"saAmfSGRedundancyModel", "saAmfSGNumPrefActiveSUs", "saAmfSGNumPrefStandbySUs",
       "saAmfSGNumPrefInserviceSUs", "saAmfSGNumPrefAssignedSUs", "saAmfSGMaxActiveSIsperSUs",
       "saAmfSGMaxStandbySIsperSUs", "saAmfSGCompRestartProb", "saAmfSGCompRestartMax",
       "saAmfSGSuRestartProb", "saAmfSGSuRestartMax", "saAmfSGAutoAdjustProb", "saAmfSGAutoAdjust",
       "saAmfSGAutoRepair"},
    "safSu": COMPONENT_ATTRIBUTES
    | {"saAmfSUHostedByNode", "saAmfSUNumComponents", "saAmfSUIsExternal", "saAmfSUFailover"},
    "safComp": COMPONENT_ATTRIBUTES,
    "safSi": frozenset(
        {"saAmfSINumCSIs", "saAmfSIProtectedbySG", "saAmfSIRank", "saAmfSIPrefActiveAssignments",
         "saAmfSIPrefStandbyAssignments"}
    ),
    "safCsi": frozenset({"saAmfCSTypeName"}),
    "safHealthcheckKey": frozenset({"saAmfHealthcheckPeriod", "saAmfHealthcheckMaxDuration"}),
}  # fmt: skip
WITHOUT_EFFECT: Final = frozenset(
    {"saAmfNodeAutoRepair", "saAmfNodeRebootOnTerminationFailure", "saAmfNodeRebootOnInstantiationFailure",
     "saAmfSGAutoAdjustProb", "saAmfSGNumPrefInserviceSUs", "saAmfSGNumPrefAssignedSUs", "saAmfSUFailover",
     "saAmfSUIsExternal", "saAmfCompProxyCsi"}
)  # fmt: skip
"""Attributes that are accepted but not implemented. Any value other than `false` or 0 gives a warning."""
