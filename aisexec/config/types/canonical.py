"""The canonical form of service definitions, from which digests, component keys and stored JSON are made.

Nodes run services together only if their digests agree, and a restarted daemon keeps a component running only
if its key agrees. No name, value or order in the tables below may therefore change. The Python names may.

* To add a field, append it to its class's `optional`, with the value that it has when amf.conf does not
  use it. Existing definitions then keep their form.
* To rename a field, keep its entry, and add the new name to `renamed`.
"""

from __future__ import annotations

from collections.abc import Callable, Iterator, Mapping
from enum import Enum
from typing import Any, Final

from aisexec.config.types import cluster as model
from aisexec_ipc.structure import NamedTuple


class Form(NamedTuple):
    """The canonical names of a class and of its members, in canonical order."""

    name: str
    required: str
    """The members that are always written, separated by spaces."""
    optional: Mapping[str, Any] = {}
    """The members that are left out while they have these values. A named tuple cannot have any."""
    renamed: Mapping[str, str] = {}
    """The Python name of each member for which it differs from the canonical name."""

    @property
    def attributes(self) -> dict[str, str]:
        """The Python name of every member, by canonical name."""
        return {name: self.renamed.get(name, name) for name in (*self.required.split(), *self.optional)}

    def members(self, value: object) -> Iterator[tuple[str, Any]]:
        """Yield the canonical name and the value of each member that is written."""
        for name, attribute in self.attributes.items():
            item = getattr(value, attribute)
            if name not in self.optional or item != self.optional[name]:
                yield name, item


FORMS: Final[Mapping[type, Form]] = {
    model.Times: Form("Times", "instantiate terminate cleanup set_role remove_role end quiesce"),
    model.Check: Form("Check", "key argv period duration"),
    model.CheckOptions: Form("CheckOptions", "fall rise user"),
    model.NodeCheck: Form("NodeCheck", "name argv link address period timeout fall rise user weight stops"),
    model.Hook: Form("Hook", "state argv user timeout"),
    model.Allowance: Form("Allowance", "most period"),
    model.Part: Form("Part", "name type attributes needs members"),
    model.Alert: Form(
        "Alert",
        "name argv url recipients headers env events user timeout timestamp_format",
        {"format": model.WebhookFormat.EVENT},
    ),
    model.Component: Form(
        "Component",
        "name kind aware instantiate terminate cleanup env address device check healthchecks times attempts"
        " late_attempts pause level recovery restarts max_active max_standby both types",
        {
            "user": "",
            "directory": "/",
            "limits": (),
            "mount": ("", "", "", ""),
            "carries": False,
            "instance": "",
            "prepare": (),
            "standby": False,
            "promotes": False,
            "timeouts": (),
            "on_demand": False,
            "check_options": model.CheckOptions(fall=1, rise=1, user=""),
            "probes": True,
            "check_only_reports": False,
        },
    ),
    model.Unit: Form(
        "Unit",
        "number name label group node nodeid components",
        {"in_order": False, "unfenced_takeover": False},
    ),
    model.Instance: Form("Instance", "number name label group parts active standby"),
    model.Group: Form(
        "Group",
        "number name label redundancy units instances active standby max_active max_standby"
        " component_restarts unit_restarts repairs adjusts",
        {
            "beside": (),
            "needs": (),
            "node_checks": (),
            "optional": False,
            "apart": (),
            "prefers_apart": (),
            "failback": None,
            "enabled": True,
            "hooks": (),
            "migration_threshold": 4,
            "failure_timeout": 600.0,
            "leader_check": None,
            "switchover": "",
            "takeover_check": None,
            "restarts_with": (),
            "accepts_lost_commits": False,
        },
    ),
    model.Node: Form("Node", "name nodeid failovers"),
    model.Cluster: Form(
        "Cluster", "digest startup nodes groups units instances", {"alerts": (), "any_node": False}
    ),
}


def _capitalised(values: str) -> dict[str | int, str]:
    return {value: value.upper() for value in values.split()}


ENUMS: Final[Mapping[type[Enum], tuple[str, Mapping[str | int, str]]]] = {
    model.Redundancy: (
        "Redundancy",
        {
            "2n": "TWO_N", "nplusm": "N_PLUS_M", "nway": "N_WAY", "nwayactive": "N_WAY_ACTIVE",
            "noredundancy": "NONE",
        },
    ),
    model.Kind: ("Kind", _capitalised("program commands agent address mount cleanup external")),
    model.Recovery: (
        "Recovery",
        {
            1: "NO_RECOMMENDATION", 2: "COMPONENT_RESTART", 3: "COMPONENT_FAILOVER", 4: "NODE_SWITCHOVER",
            5: "NODE_FAILOVER", 6: "NODE_FAILFAST", 7: "CLUSTER_RESET", 8: "APPLICATION_RESTART",
        },
    ),
    model.LocalState: ("LocalState", _capitalised("active standby stopped failed")),
    model.EventKind: (
        "EventKind",
        _capitalised(
            "service_moved service_failed service_unknown service_degraded service_recovered service_stopped"
            " service_started node_lost node_left node_fenced node_returned quorum_lost quorum_regained"
            " store_nearly_full store_full store_recovered queue_nearly_full queue_recovered"
            " disk_nearly_full disk_slow disk_recovered"
            " certificate_expiring certificate_expired certificate_renewed"
            " fencing_broken fencing_recovered test"
        ),
    ),
    model.WebhookFormat: (
        "WebhookFormat",
        {"": "EVENT", **_capitalised("slack mattermost discord teams ntfy alertmanager")},
    ),
}  # fmt: skip
"""The canonical name of each enumeration, and those of its members by value."""


def as_text(value: Any) -> str:
    """Return the canonical text of definitions, or of a part of them."""
    if (form := FORMS.get(type(value))) is not None:
        return f"{form.name}({', '.join(f'{name}={as_text(item)}' for name, item in form.members(value))})"
    if isinstance(value, Enum):
        name, members = ENUMS[type(value)]
        return f"<{name}.{members[value.value]}: {value.value!r}>"
    if type(value) is tuple:
        return f"({', '.join(map(as_text, value))}{',' if len(value) == 1 else ''})"
    assert value is None or type(value) in (str, int, float, bool), f"{type(value)} has no canonical form"
    return repr(value)


def as_json(value: Any) -> Any:
    """Return the canonical form in JSON types. A named tuple becomes a list, and a dataclass an object."""
    if (form := FORMS.get(type(value))) is not None:
        members = {name: as_json(item) for name, item in form.members(value)}
        return list(members.values()) if isinstance(value, tuple) else members
    if isinstance(value, Enum):
        return value.value
    return list(map(as_json, value)) if isinstance(value, tuple) else value


def hash_of(value: model.Cluster | model.Component) -> bytes:
    """Return the 64-bit hash of the canonical text."""
    return _hash_text(as_text(value))


def _hash_text(text: str) -> bytes:
    from hashlib import blake2b  # imported late, because most nodes have no amf.conf

    return blake2b(text.encode(), digest_size=8).digest()


def key_of(component: model.Component) -> str:
    """Return a hash of a component's setup. A restarted daemon uses it to detect changed settings."""
    return hash_of(component.setup).hex()


def key_under_name(component: model.Component) -> Callable[[str], str]:
    """Return a function that quickly computes `key_of` for the component under any other name."""
    before, _, after = as_text(component.setup).partition(repr(component.name))
    return lambda name: _hash_text(f"{before}{name!r}{after}").hex()
