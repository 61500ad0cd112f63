"""Convert the fence plugins of cluster-glue, such as external/ipmi.

A plugin becomes an agent of fence-agents if its parameters say all that the agent needs. Otherwise the same
plugin runs as a custom fence command, unless it has a password, which the process list would show.
"""

from __future__ import annotations

import re
from collections.abc import Callable, Mapping
from contextlib import suppress
from pathlib import Path
from typing import Final, NamedTuple

from aisexec_tools.importing.accounting import Outcome
from aisexec_tools.importing.translation.settings import Option, Settings
from aisexec_tools.importing.translation.steps import Primitive

STONITH: Final = "/usr/sbin/stonith"
"""cluster-glue's program that runs a plugin. Pacemaker uses it, too."""

SBD_FILES: Final = ("/etc/sysconfig/sbd", "/etc/default/sbd")

_LOST: Final = Outcome.NOT_CONVERTED
_IPMI: Final = {
    "ipaddr": "ip", "ipport": "ipport", "userid": "username", "passwd": "password",
    "ipmitool": "ipmitool_path",
}  # fmt: skip
_PRIVILEGES: Final = ("callback", "user", "operator", "administrator")
_VCENTER: Final = (
    "VI_SERVER", "VI_PORTNUMBER", "VI_PROTOCOL", "VI_SERVICEPATH", "VI_CREDSTORE", "HOSTLIST", "RESETPOWERON",
    "PERL_LWP_SSL_VERIFY_HOSTNAME",
)  # fmt: skip


class Replacement(NamedTuple):
    """What fences in place of a plugin."""

    program: str
    """An agent of fence-agents, or STONITH."""
    options: dict[str, str]
    hosts: tuple[str, ...] = ()
    """The nodes that the plugin's own parameters name."""


def replace_plugin(primitive: Primitive) -> Replacement | None:
    """Return the replacement of a known plugin, or else None. Unknown parameters stay unclaimed."""
    convert = _PLUGINS.get(primitive.type)
    if convert is None:
        return None
    found = convert(primitive.parameters)
    if missing := [name for name in _REQUIRED.get(primitive.type, ()) if not primitive.parameters.peek(name)]:
        primitive.element.refuse(f"the plugin needs {' and '.join(missing)}")
    if found.program == STONITH:
        primitive.element.differ(
            "the plugin runs as a custom command, so keep cluster-glue installed; aisexec cannot test it"
        )
    else:
        primitive.element.differ(f"{found.program} replaces the plugin; install it from fence-agents")
    return found


def sbd_devices() -> str:
    """Return the disks in sbd's configuration on this machine, as fence_sbd takes them, or ""."""
    for path in SBD_FILES:
        with suppress(OSError, UnicodeError):
            lines = re.findall(r"^[ \t]*SBD_DEVICE=(.*)", Path(path).read_text(encoding="utf-8"), re.M)
            if lines and (found := re.fullmatch(r"""(["']?)(/[\w/.:;@+= -]+)\1\s*(#.*)?""", lines[-1])):
                return _disks(found[2])
    return ""


def _disks(text: str) -> str:
    return ",".join(filter(None, map(str.strip, text.split(";"))))


def _sbd(given: Settings) -> Replacement:
    given.judge({"crashdump": Option(("false",), _LOST, "a fenced node is reset without a crash dump")})
    given.ignore(["timeout_bypass"], "fence_sbd does not compare the timeouts")
    disks = _disks(_taken(given, "sbd_device").get("sbd_device", ""))
    return Replacement("fence_sbd", {"devices": disks} if disks else {})


def _ipmi(given: Settings) -> Replacement:
    given.judge({"passwd_method": Option(("param", "env"), _LOST, "write the password, and not its file")})
    options = {_IPMI[name]: value for name, value in _taken(given, *_IPMI).items()}
    if given.parsed("interface", {"": False, "lan": False, "lanplus": True}.get, otherwise=False):
        options["lanplus"] = "1"
    if level := given.parsed("priv", lambda text: text.lower() if text.lower() in _PRIVILEGES else None, ""):
        options["privlvl"] = level
    return Replacement("fence_ipmilan", options, tuple(given.take("hostname").split()))


def _ec2(given: Settings) -> Replacement:
    given.judge({"unknown_are_stopped": Option(("false",), _LOST, "an unknown instance may be running")})
    plugs = [re.split("[:=]", one)[-1] for one in re.findall(r"[^\s;]+", given.peek("pcmk_host_map"))]
    has_ids = plugs and all(re.fullmatch("i-[0-9a-f]+", one) for one in plugs)
    # fence_aws cannot find an instance by its tag, and has no option for a profile.
    if has_ids and "port" not in given and given.peek("profile", "default") == "default":
        given.ignore(("tag", "profile"), "fence_aws uses the instance ids and the default profile")
        return Replacement("fence_aws", {})
    # stonith refuses to run without a parameter, so the default tag is written out.
    return Replacement(STONITH, {"tag": "Name"} | _taken(given, "tag", "profile", "port"))


def _libvirt(given: Settings) -> Replacement:
    """fence_virsh is no replacement: it needs an ssh login to the hypervisor, and takes no URI."""
    given.judge({"reset_method": Option(("power_cycle",), _LOST, "a guest can ignore a request to reboot")})
    hosts = (one.partition(":")[0] for one in re.findall(r"[^\s,]+", given.peek("hostlist")))
    return Replacement(STONITH, _taken(given, "hostlist", "hypervisor_uri"), tuple(hosts))


def _vcenter(given: Settings) -> Replacement:
    """fence_vmware_rest is no replacement: it cannot read VMware's credential store."""
    hosts = (one.partition("=")[0] for one in given.peek("HOSTLIST").split(";") if one)
    return Replacement(STONITH, _taken(given, *_VCENTER), tuple(hosts))


def _taken(given: Settings, *names: str) -> dict[str, str]:
    return given.assignable(name for name in names if name in given)


_PLUGINS: Final[Mapping[str, Callable[[Settings], Replacement]]] = {
    "external/sbd": _sbd,
    "external/ipmi": _ipmi,
    "external/ec2": _ec2,
    "external/libvirt": _libvirt,
    "external/vcenter": _vcenter,
}

_REQUIRED: Final = {
    "external/ipmi": ("ipaddr", "userid", "passwd"),
    "external/libvirt": ("hostlist", "hypervisor_uri"),
    "external/vcenter": ("VI_SERVER", "VI_CREDSTORE", "HOSTLIST"),
}
"""The parameters without which a plugin fences nothing."""
