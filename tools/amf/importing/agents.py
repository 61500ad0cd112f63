"""Convert Pacemaker resources to amf.conf steps, preferring a built-in step to the agent."""

from __future__ import annotations

import ipaddress
import re
import shlex
from collections.abc import Callable, Mapping, Sequence
from typing import Final, NamedTuple

from .pacemaker import Resource
from .services import Step

FOR_PACEMAKER: Final = frozenset(
    {"ping", "pingd", "ClusterMon", "SysInfo", "HealthCPU", "HealthIOWait", "HealthSMART", "attribute",
     "ifspeed", "ethmonitor", "diskd", "NodeUtilization", "remote"}
)  # fmt: skip
"""Agents that only set node attributes for Pacemaker, and so are not services."""

DEFAULTS: Final[Mapping[str, float]] = {"start": 30, "stop": 30, "every": 10}
"""Default times in seconds of `unit` and `run` steps, which need not be written out."""

TIMED: Final[Mapping[str, Sequence[str]]] = {
    "agent": ("start", "stop", "every"), "unit": ("start", "stop", "every"), "run": ("start", "stop"),
}  # fmt: skip
"""The time options that are converted for each kind of step."""


def step_of(resource: Resource, *, is_clone: bool, is_promotable: bool = False) -> Step:
    """Return a resource's step, with its timeouts and monitor interval. A promotable one keeps its agent."""
    kind, _, name = resource.agent.partition(":")
    step = None
    if is_promotable:
        step = _agent(resource)
    elif kind in ("systemd", "service", "lsb", "upstart") and name:
        step = _unit(kind, name)
    elif kind == "ocf" and name.rpartition(":")[2] in STEPS and name.startswith("heartbeat:"):
        step = STEPS[name.rpartition(":")[2]](resource)
    if step is None or (step.key == "mount" and is_clone):
        step = _agent(resource)
    for key, operation, option in (
        ("start", "start", "timeout"),
        ("stop", "stop", "timeout"),
        ("every", "monitor", "interval"),
    ):
        value = resource.time(operation, option)
        if key in TIMED.get(step.key, ()) and value and (step.key == "agent" or value != DEFAULTS[key]):
            step.lines[key] = time(value)
    return step


def time(seconds: float) -> str:
    """Format a duration for amf.conf."""
    return f"{seconds:g}s" if seconds >= 1 else f"{seconds * 1000:g}ms"


def _agent(resource: Resource) -> Step:
    words = [resource.agent, *(f"{name}={shlex.quote(value)}" for name, value in resource.params.items())]
    return Step("agent", " ".join(words))


def _unit(kind: str, name: str) -> Step:
    step = Step("unit", name if re.search(r"\.[a-z]+$", name) else f"{name}.service")
    if kind == "lsb":
        step.notes.append(f"systemd generates this unit from /etc/init.d/{name}")
    return step


def _address(resource: Resource) -> Step | None:
    """Convert an IP address resource. A missing prefix is guessed, as the agent took it from the device."""
    params = resource.params
    ip, mask = params.get("ip", params.get("ipv6addr", "")), params.get("cidr_netmask", "")
    if not ip or params.get("clusterip_hash") or params.get("network_namespace"):
        return None
    ip, _, behind = ip.partition("/")
    step = Step("address", "")
    try:
        address = ipaddress.ip_interface(f"{ip}/{mask or behind}" if mask or behind else ip)
        prefix = address.network.prefixlen
        if not mask and not behind:
            prefix = 24 if address.version == 4 else 64
            step.notes.append(f"/{prefix} is a guess: check the network's prefix length")
        step.value = f"{address.ip}/{prefix}"
    except ValueError:
        step.value = f"{ip}/{mask or behind}"
    if device := params.get("nic", "").partition(":")[0]:
        step.value += f" {device}"
    return step


def _mount(resource: Resource) -> Step | None:
    params = resource.params
    device, kind, options = (params.get(name, "") for name in ("device", "fstype", "options"))
    if found := re.fullmatch(r"-([UL])\s*(\S+)", device):
        device = f"{'UUID' if found[1] == 'U' else 'LABEL'}={found[2]}"
    words = [device, params.get("directory", "").rstrip("/"), kind or ("auto" if options else ""), options]
    if not all(re.fullmatch(r"[^\s#\"'][^\s\"']*", word) for word in words[:2]):
        return None
    if any(re.search(r"[\s#\"']", word) for word in words[2:]):
        return None
    return Step("mount", " ".join(word for word in words if word))


def _anything(resource: Resource) -> Step | None:
    params = resource.params
    if not params.get("binfile"):
        return None
    words = f"{params['binfile']} {params.get('cmdline_options', '')}".strip()
    step = Step("run", words, ["the program must stay in the foreground"])
    for key, name in (("user", "user"), ("directory", "workdir")):
        if params.get(name):
            step.lines[key] = params[name]
    if params.get("logfile"):
        step.notes.append(f"its output goes to the system log, not to {params['logfile']}")
    return step


class Packaged(NamedTuple):
    """How to replace an agent with the systemd unit from the program's package."""

    usual: Mapping[str, Mapping[str, str]]
    """For each parameter, its standard values and the unit that each value implies."""
    otherwise: str
    """The unit to use if none of these parameters is set."""
    needless: str
    """Parameters that can be dropped, because they only affect monitoring or usually have standard values."""


PACKAGED: Final[Mapping[str, Packaged]] = {
    "nginx": Packaged(
        {"configfile": {"/etc/nginx/nginx.conf": "nginx.service"}},
        "nginx.service",
        "httpd port status10url status10regex testclient test20url test20regex test20conffile test20name",
    ),
    "apache": Packaged(
        {"configfile": {"/etc/apache2/apache2.conf": "apache2.service",
                        "/etc/httpd/conf/httpd.conf": "httpd.service"}},
        "apache2.service",
        "httpd port statusurl testregex client testurl testregex10 testconffile testname use_ipv6 envfiles",
    ),
    "mysql": Packaged(
        {"config": {"/etc/mysql/my.cnf": "mariadb.service", "/etc/my.cnf": "mariadb.service"},
         "datadir": {"/var/lib/mysql": "mariadb.service"}},
        "mariadb.service",
        "binary client_binary user group log pid socket test_table test_user test_passwd enable_creation",
    ),
}  # fmt: skip

_CLUSTER: Final = re.compile(r"/var/lib/postgresql/([\d.]+)/([\w-]+)/?")
_POSTGRES: Final = frozenset(
    {"pgctl", "psql", "pgdba", "pgport", "pgdb", "logfile", "socketdir", "stop_escalate", "monitor_user",
     "monitor_password", "monitor_sql", "config", "tmpdir", "pglibs", "pghost", "pgdata"}
)  # fmt: skip
"""Parameters of the pgsql agent that the packaged unit does not need."""


def _packaged(resource: Resource) -> Step | None:
    """Return a step for the packaged unit, or None if non-standard parameters require the agent."""
    name = resource.agent.rpartition(":")[2]
    known = PACKAGED["mysql" if name == "mariadb" else name]
    unit = known.otherwise
    for key, value in resource.params.items():
        if value in known.usual.get(key, {}):
            unit = known.usual[key][value]
        elif key not in known.needless.split():
            return None
    return _of_package(unit, resource)


def _pgsql(resource: Resource) -> Step | None:
    params = resource.params
    if not params.keys() <= _POSTGRES:
        return None
    if not params.get("pgdata"):
        return None
    if found := _CLUSTER.fullmatch(params["pgdata"]):
        return _of_package(f"postgresql@{found[1]}-{found[2]}.service", resource)
    return None


def _of_package(unit: str, resource: Resource) -> Step:
    note = f"replaces {resource.agent} with the package's unit; check the unit name"
    if resource.params:
        note += f"; dropped parameters: {' '.join(resource.params)}"
    return Step("unit", unit, [note])


STEPS: Final[Mapping[str, Callable[[Resource], Step | None]]] = {
    "IPaddr2": _address,
    "IPaddr": _address,
    "IPv6addr": _address,
    "Filesystem": _mount,
    "anything": _anything,
    "nginx": _packaged,
    "apache": _packaged,
    "mysql": _packaged,
    "mariadb": _packaged,
    "pgsql": _pgsql,
}
