"""Generates the tables of docs/reference/amf-conf.md: python -m docs.generate.amf_conf

The parsers declare the keys, the steps that accept each option, and most defaults. The descriptions are here,
and generation fails unless they cover exactly the declared keys.
"""

from __future__ import annotations

from collections.abc import Collection, Iterator, Mapping
from pathlib import Path
from typing import Final, NamedTuple

from aisexec.config.amf import alerts, node_checks
from aisexec.config.amf.aware import REFUSED_KEYS
from aisexec.config.amf.components import CHECK_PERIOD, MOUNT_TIMES
from aisexec.config.amf.hooks import HOOK_KEYS, HOOKS
from aisexec.config.amf.services import SERVICE_KEYS
from aisexec.config.amf.steps import STEP_OPTIONS, STOP_COMMAND
from aisexec.config.types.cluster import (
    DEFAULT_TIMES,
    FAILURE_TIMEOUT,
    HOOK_TIMEOUT,
    LINK_CHECK,
    MIGRATION_THRESHOLD,
    Alert,
    NodeCheck,
    Redundancy,
)
from aisexec.services.failover.amf.drivers.systemd import UNLIMITED_TIMEOUT
from aisexec_tools.monitoring.exporter.document import page_with
from docs.generate.amf_attributes import attribute_table

PAGE: Final = Path(__file__).parents[1] / "reference" / "amf-conf.md"


class Key(NamedTuple):
    """The description of one key."""

    value: str
    meaning: str
    default: str = ""


_CHECK: Final = NodeCheck("")
_ALERT: Final = Alert("")
_AGENT_TIME: Final = "An agent's default comes from its metadata."

STEPS: Final = {
    "run": Key("COMMAND", "Runs a program that stays in the foreground."),
    "unit": Key(
        "NAME.service", "Starts a systemd unit. Disable the unit, so that it does not start at boot."
    ),
    "agent": Key(
        "ocf:PROVIDER:NAME PARAMETER=VALUE ...",
        "Runs an [OCF resource agent](../operating/amf.md#ocf-resource-agents).",
    ),
    "mount": Key(
        "DEVICE DIRECTORY [TYPE [OPTIONS]]",
        "Mounts a file system. Mark it `noauto` in `/etc/fstab`, so that it is not mounted at boot.",
    ),
    "address": Key(
        "ADDRESS/PREFIX [DEVICE]",
        "Adds a virtual IP (IPv4 or IPv6). Without `DEVICE`, the address is added to the network "
        "interface in the same subnet. Several lines may have the same link-local IPv6 address if each "
        "names a different `DEVICE`.",
    ),
}

OPTIONS: Final = {
    "check": Key(
        "COMMAND", "Runs a health check. The step counts as started only after the check has succeeded."
    ),
    "every": Key("DURATION", "Sets the interval between checks.", f"{CHECK_PERIOD:g} s. {_AGENT_TIME}"),
    "fall": Key("NUMBER", "The step has failed after this many failed checks in a row.", "1"),
    "rise": Key("NUMBER", "The step has started after this many successful checks in a row.", "1"),
    "check_timeout": Key(
        "DURATION",
        "Sets the timeout of the check. A check that times out has failed.",
        f"The value of `every`, but at least 1 s and at most 5 s. {_AGENT_TIME}",
    ),
    "check_user": Key("NAME[:GROUP]", "Runs the check as this user.", "the step's user"),
    "start": Key(
        "DURATION",
        "Sets the start timeout. A `unit` gets its own `TimeoutStartSec` if that is longer than the default,"
        f" or {UNLIMITED_TIMEOUT / 60:g} min if it has no limit. It may also"
        " [extend its timeout](../operating/amf.md#units-that-start-slowly). A value that equals the default"
        " prevents neither.",
        f"{DEFAULT_TIMES.instantiate:g} s, or {MOUNT_TIMES.instantiate:g} s for a mount. {_AGENT_TIME}",
    ),
    "stop": Key(
        "DURATION",
        "Sets the stop timeout. Processes that still run after this time are killed. With the default"
        " value, a [planned stop](../operating/amf.md#units-that-stop-slowly) gives a `unit` its own"
        f" `TimeoutStopSec` if that is longer, or {UNLIMITED_TIMEOUT / 60:g} min if it has no limit.",
        f"{DEFAULT_TIMES.terminate:g} s. {_AGENT_TIME}",
    ),
    STOP_COMMAND: Key(
        "COMMAND",
        "Stops the program with this [command](../operating/amf.md#stop-commands) instead of SIGTERM."
        " The command also runs before each start, to clean up after a crash.",
    ),
    "prepare": Key("COMMAND", "Runs a command that must succeed before each start."),
    "user": Key("NAME[:GROUP]", "Runs the program, its check and its stop command as this user.", "root"),
    "directory": Key("/PATH", "Sets the working directory.", "`/`"),
    "environment": Key(
        "NAME=VALUE ...",
        "Adds environment variables, whose values are [hidden in output](../operating/alerts.md#secrets)."
        " The line can be repeated.",
    ),
    "limits": Key(
        "NAME=VALUE ...",
        "Sets resource limits, such as `nofile=65536`, `core=unlimited`, `memlock=64M` or `nproc=100:200`"
        " (soft:hard).",
    ),
    "standby": Key(
        "NUMBER",
        "Runs [replicas](../operating/replicas.md) on this many other nodes. With `all`, every other "
        "node runs a replica.",
    ),
    "promoted": Key(
        "NUMBER",
        "Runs [primaries](../operating/replicas.md#multiple-primaries) on this many nodes, or on `all`.",
    ),
    "timeouts": Key(
        "ACTION=DURATION ...",
        "Sets the timeouts of the actions `promote`, `demote`, `notify` and `meta-data`."
        " For `monitor`, use `check_timeout`.",
    ),
    "meta": Key(
        "NAME=VALUE ...",
        "Sets meta attributes. The agent reads them from `OCF_RESKEY_CRM_meta_NAME` or with"
        " `crm_resource --meta`.",
    ),
}

SERVICE: Final = {
    "nodes": Key(
        "NODE ...", "Lists the nodes that may run the service, in order of preference.", "all nodes"
    ),
    "amf_aware": Key(
        "yes",
        "Declares that the program uses the AMF API, and keeps a"
        " [warm standby](../operating/amf.md#amf-aware-applications).",
        "`no`",
    ),
    "copies": Key(
        "NUMBER",
        "Runs the service on this many nodes at once, or on `all`."
        " Each `address` line must list one virtual IP per copy.",
        "1",
    ),
    "with": Key(
        "SERVICE ...",
        "Runs the service [on the same node](../operating/placement.md#services-that-move-together) as these"
        " services (colocation).",
    ),
    "optional": Key(
        "yes",
        "Keeps this service stopped if it cannot run on the same node as the services in its `with` line. "
        "The cluster does not move those services to find a node that suits this one.",
        "`no`",
    ),
    "after": Key(
        "SERVICE ...",
        "Starts the service after these services, and stops it before them (ordering)."
        " If a listed service uses `copies` and has a copy on the same node, this service waits for that"
        " copy. It keeps running while a failed step of a listed service restarts in place, unless"
        " `restart_with` names that service.",
    ),
    "restart_with": Key(
        "SERVICE ...",
        "[Restarts the service](../operating/amf.md#services-that-restart-together) whenever one of these"
        " services restarts. Each must also be in its `after` line.",
    ),
    "apart": Key(
        "SERVICE ...",
        "Keeps the service [off the nodes](../operating/placement.md#services-that-stay-apart) of these"
        " services (anti-colocation).",
    ),
    "prefer_apart": Key("SERVICE ...", "Shares a node with these services only if no other node is usable."),
    "failback": Key(
        "DURATION",
        "[Returns](../operating/placement.md#failback) to a preferred node once that node has been able "
        "to run the service for this long. With `yes`, the service returns at once.",
        "`no`",
    ),
    "migration_threshold": Key(
        "NUMBER",
        "[Moves](../operating/amf.md#when-a-service-fails) the service at this many failures on one node."
        " With `0`, a step that keeps failing is always restarted on its node.",
        str(MIGRATION_THRESHOLD),
    ),
    "failure_timeout": Key(
        "DURATION",
        "Resets a node's failure count after this long without a failure. With `0`, it does not expire.",
        f"{FAILURE_TIMEOUT / 60:g} min",
    ),
    "enabled": Key(
        "no",
        "Keeps the service stopped. Services that name it in their `with` or `after` line stay stopped too.",
        "`yes`",
    ),
    "node_checks": Key("NAME ...", "Moves the service when one of these [node checks](#node-checks) fails."),
    "leader_check": Key(
        "NAME [COMMAND]",
        "Runs the service only where this node check passes, so that it"
        " [follows a leader](../operating/node-checks.md#follow-a-leader) that another program elects."
        f" `aisctl service move` refuses, and shows COMMAND (up to {node_checks.SWITCHOVER_MAX} characters).",
    ),
    "takeover_check": Key(
        "NAME",
        "Names the node check that shows whether"
        " [a node can take over](../operating/node-checks.md#check-that-a-node-can-take-over). It affects"
        " the status and planned moves, but no failover.",
    ),
    "cleanup": Key(
        "COMMAND",
        "Runs a command whenever the service has stopped on a node, even after a crash."
        " Other nodes wait for the command before they take over.",
    ),
    "address_probe": Key(
        "no",
        "Adds the [virtual IPs](../operating/amf.md#virtual-ips) without first checking whether another "
        "machine uses them.",
        "`yes`",
    ),
    "accept_lost_commits": Key(
        "yes",
        "Lets the service use [DRBD without a fence handler or quorum]"
        "(../operating/storage.md#without-a-fence-device). **A failover can then lose committed writes.**",
        "`no`",
    ),
    "unfenced_takeover": Key(
        "yes",
        "Lets another node mount the service's [exclusive disk](../operating/storage.md#exclusive-disks) "
        "after a lost node's lease and the mount's stop timeout. **This can destroy the file system.**",
        "`no`",
    ),
}

SERVICE_HOOKS: Final = {
    "on_active": Key("COMMAND", "Runs on a node when the service has started or been promoted there."),
    "on_standby": Key("COMMAND", "Runs on a node when that node becomes a standby for the service."),
    "on_failed": Key(
        "COMMAND",
        "Runs on a node when the service has failed there and has stopped. On a node that does not run the"
        " service, the hook runs when a node check fails, or when the network device for one of the service's"
        " virtual IPs fails.",
    ),
    "on_stopped": Key(
        "COMMAND", "Runs on a node when an operator, an expired lease or a shutdown stops the service there."
    ),
    "on_change": Key("COMMAND", "Runs on each of the four state changes above, after that state's own hook."),
    "hook_timeout": Key("DURATION", "Sets the timeout for each run of a hook.", f"{HOOK_TIMEOUT:g} s"),
    "hook_user": Key("NAME[:GROUP]", "Runs the hooks as this user.", "root"),
    **{f"{hook}_user": Key("NAME[:GROUP]", f"Runs `{hook}` as this user.", "`hook_user`") for hook in HOOKS},
}

TESTS: Final = {
    "ping": Key(
        "HOST ...",
        "Asks all hosts at once, and passes if one answers within a second. The node skips its own addresses,"
        " unless the list has no others, but never a service's virtual IP. It needs the `ping` program.",
    ),
    "link": Key("DEVICE", "Passes if the network device exists, is up and has a carrier."),
    "space": Key(
        "/PATH SIZE",
        "Passes if the file system has this much free space for ordinary users."
        " The size ends with `K`, `M`, `G`, `T` or `%`.",
    ),
    "drain": Key(
        "/PATH", "Passes if the file does not exist. Create the file to move services off the node."
    ),
    "run": Key("COMMAND", "Passes if the command exits with status 0."),
}

TEST_OPTIONS: Final = {
    "every": Key(
        "DURATION",
        "Sets the interval between tests.",
        f"{_CHECK.period:g} s, or {LINK_CHECK.period:g} s for `link`",
    ),
    "fall": Key(
        "NUMBER",
        "The check has failed after this many failed tests in a row.",
        f"3 for `ping`, {LINK_CHECK.fall} for `link`, and otherwise {_CHECK.fall}",
    ),
    "rise": Key(
        "NUMBER",
        "The check has recovered after this many successful tests in a row.",
        f"{_CHECK.rise}, or {LINK_CHECK.rise} for `link`",
    ),
    "timeout": Key(
        "DURATION",
        "Sets the timeout of a test. A test that times out is killed and has failed. `link` does not "
        "accept this option.",
        f"{_CHECK.timeout:g} s; for `ping`, 4 s plus 1 s per host",
    ),
    "user": Key("NAME[:GROUP]", "Runs the test as this user. `link` does not accept this option.", "root"),
    "weight": Key(
        "NUMBER",
        "Sets how serious a failure of this check is. A service prefers the node whose failing checks "
        "have the lowest total weight.",
        f"{_CHECK.weight}",
    ),
    "if_all_fail": Key(
        "stop",
        "Sets what happens if the check fails on all nodes. With `stay`, the service keeps running. With "
        "`stop`, the service stops, and never runs on a node where the check fails.",
        "`stay`",
    ),
}

ALERT: Final = {
    "webhook": Key(
        "URL",
        "Posts each event as JSON, or in a"
        " [chat or Alertmanager format](../operating/alerts.md#chat-services-and-alertmanager)."
        " `https://USER:PASSWORD@HOST/` uses basic authentication.",
    ),
    "run": Key("COMMAND", "Runs a command for each event."),
    "events": Key(
        "EVENT ...",
        "Selects the [events](../operating/alerts.md#events) to send."
        " `service`, `node`, `fencing`, `quorum`, `store`, `queue`, `disk` and `certificate` select all"
        " events that begin with that word.",
        "all events",
    ),
    "timeout": Key(
        "DURATION",
        "Sets the timeout for sending one event. A command that times out is killed, along with its child"
        " processes.",
        f"{_ALERT.timeout:g} s",
    ),
    "user": Key("NAME[:GROUP]", "Sends the alert as this user.", "root"),
    "environment": Key(
        "NAME=VALUE ...",
        "Sets environment variables for the command. For a webhook, you can set `https_proxy` and "
        "`SSL_CERT_FILE` here."
        " The line can be repeated.",
    ),
    "header": Key("NAME: VALUE", "Adds an HTTP header to the webhook's request. The line can be repeated."),
    "recipient": Key(
        "TEXT",
        "The command runs once for each `recipient` line, and gets the value as `CRM_alert_recipient`.",
    ),
    "timestamp_format": Key(
        "FORMAT",
        "Sets the time format of the variable `CRM_alert_timestamp`, which the command gets. The syntax "
        "is that of date(1).",
        f"`{_ALERT.timestamp_format}`",
    ),
}

MODELS: Final = {
    Redundancy.TWO_N: "One service unit is active for all the work, one is standby, and the rest are spares.",
    Redundancy.N_PLUS_M: "Several active units share the work, and other units are their standbys.",
    Redundancy.N_WAY: "Each unit is active for some work and standby for other work."
    " The components need `saAmfCompCapability = x_active_and_y_standby`.",
    Redundancy.N_WAY_ACTIVE: "Several units are active for the same work.",
    Redundancy.NONE: "Each unit has its own work and no standby.",
}


def table(described: Mapping[str, Key], declared: Collection[str], *, steps: bool = False) -> Iterator[str]:
    """Yield a table of keys. With `steps`, add the steps that accept each key.

    Raise ValueError if a declared key has no description, or a described key is not declared.
    """
    if wrong := sorted(set(described) ^ set(declared)):
        raise ValueError(f"the parser and {Path(__file__).name} disagree about these keys: {wrong}")
    columns = {
        "Line": [f"`{name.split()[0]} = {key.value}`" for name, key in described.items()],
        "Meaning": [key.meaning for key in described.values()],
    }
    if any(key.default for key in described.values()):
        columns["Default"] = [key.default for key in described.values()]
    if steps:
        columns["Steps"] = [_steps_with(name) for name in described]
    yield f"| {' | '.join(columns)} |"
    yield "|" + "---|" * len(columns)
    for cells in zip(*columns.values(), strict=True):
        yield f"| {' | '.join(cells)} |"


def _steps_with(option: str) -> str:
    found = [f"`{step}`" for step in STEPS if option in STEP_OPTIONS[step]]
    return "all" if len(found) == len(STEPS) else ", ".join(found)


def _models() -> Iterator[str]:
    yield from ("| `saAmfSGRedundancyModel` | Meaning |", "|---|---|")
    for model in Redundancy:
        yield f"| `{model.value}` | {MODELS[model]} |"


def _refused_keys() -> Iterator[str]:
    yield from ("| Keys | Reason |", "|---|---|")
    for reason in dict.fromkeys(REFUSED_KEYS.values()):
        keys = ", ".join(f"`{key}`" for key in REFUSED_KEYS if REFUSED_KEYS[key] == reason)
        yield f"| {keys} | {reason.capitalize()}. |"


def updated(text: str) -> str:
    """Return the page with current tables."""
    tables = {
        "steps": table(STEPS, STEP_OPTIONS),
        "step options": table(OPTIONS, {key for keys in STEP_OPTIONS.values() for key in keys}, steps=True),
        "service options": table(SERVICE, set(SERVICE_KEYS) - set(HOOK_KEYS)),
        "hooks": table(SERVICE_HOOKS, HOOK_KEYS),
        "tests": table(TESTS, node_checks._TESTS),
        "test options": table(TEST_OPTIONS, node_checks.OPTIONS),
        "alerts": table(ALERT, (*alerts.SINGLE, *alerts.REPEATED)),
        "refused keys": _refused_keys(),
        "models": _models(),
        "attributes": attribute_table(),
    }
    for name, lines in tables.items():
        text = page_with(text, name, lines)
    return text


if __name__ == "__main__":
    PAGE.write_text(updated(PAGE.read_text("utf-8")), "utf-8")
