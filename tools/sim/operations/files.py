"""The configuration files of an operated cluster, and what the real configuration code makes of them."""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from dataclasses import replace
from functools import lru_cache
from typing import Final

from aisexec.config.editing import CorosyncFile
from aisexec.config.effective import effective
from aisexec.config.executive import executive_options
from aisexec.config.keys import configuration_keys
from aisexec.config.load import Loaded
from aisexec.config.machine import Machine
from aisexec.config.model import Effective
from aisexec.config.resolver import numeric_address
from aisexec.config.types.options import AMF_CONF, COROSYNC_CONF, ConfigResult, Reconfiguration
from aisexec.loop.compared import compared_settings
from aisexec_tools.aisctl.init import configuration
from aisexec_tools.aisctl.new_nodes import NewNode
from aisexec_tools.sim.cluster import redis_agent
from aisexec_tools.sim.cluster.electing_agent import AGENT
from aisexec_tools.sim.plans.plan import Plan, Setup
from aisexec_tools.sim.rehearsal.files import File
from aisexec_tools.sim.rehearsal.model import load_texts, machine_with
from aisexec_tools.sim.services.amf.cluster import FILES, ON_ONE, VIRTUAL_IP

DIRECTORY: Final = "/simulated"
PATH: Final = f"{DIRECTORY}/{COROSYNC_CONF}"

QNETD: Final = "203.0.113.1"

FENCE: Final = "fence_sim"

DATABASE: Final = "sql"
"""The service of the electing agent. Its address runs only beside a primary."""


def name_of(nodeid: int) -> str:
    return f"node{nodeid}"


def address_of(nodeid: int) -> str:
    return f"198.18.{nodeid // 256}.{nodeid % 256}"


def board_of(nodeid: int) -> str:
    """Return the address of a node's fence device."""
    return f"198.19.{nodeid // 256}.{nodeid % 256}"


def initial_texts(
    plan: Plan, members: Sequence[int], voters: Mapping[int, str], nodeid: int
) -> dict[str, str]:
    """Return the files with which a member first starts. `voters` has the kind of each voter's files."""
    setup = plan.setup
    assert setup is not None
    nodes = [NewNode(name_of(nodeid), (address_of(nodeid),)) for nodeid in members]
    text = configuration("sim", nodes, takeover=False, device=QNETD if setup.device else None)
    kind = voters.get(nodeid, "same")
    settings = plan.fence.settings(FENCE) if setup.fence and kind != "no-fence" else {}
    keys = [f"    {key}: {value}" for key, value in settings.items()]
    if keys:
        text = with_fence_devices(text)
    keys += ["    mode: disabled"] * (kind == "disabled")
    texts = {COROSYNC_CONF: "\n".join([text, "amf {", *keys, "}", ""]) if keys else text}
    if kind != "no-amf":
        servers = [nodeid for nodeid in members if nodeid not in voters]
        texts[AMF_CONF] = _services(setup, servers if voters else [])
    return texts


def with_fence_devices(text: str) -> str:
    """Return a corosync.conf in which every node has the address of its fence device."""
    file = CorosyncFile(text)
    for nodeid in [item.text for item in file.items("nodelist.node", "nodeid")]:
        node = file.node(name_of(int(nodeid)))
        assert node is not None
        if not any(item.key == "fence" for item in node.items):
            file.insert_after(node.items[-1].where.line, [f"        fence: ip={board_of(int(nodeid))}"])
    return file.text


def _services(setup: Setup, servers: Sequence[int]) -> str:
    """Return an amf.conf whose services run on `servers`, or on any node if that is empty."""
    steps = {ON_ONE[0]: [f"address = {VIRTUAL_IP}", "run = /bin/program"], ON_ONE[1]: ["run = /bin/program"]}
    if setup.disk:
        steps[FILES] = ["mount = /dev/disk /data"]
    if setup.database:
        agent = f"agent = {AGENT} writer={setup.writer:g} empty={setup.empty:g}"
        agent = f"agent = {redis_agent.AGENT}" if setup.redis else agent
        agent += f" rate={setup.rate:g}" * bool(setup.rate) + " parallel=1" * bool(setup.parallel)
        steps[DATABASE] = [agent, "standby = all", "every = 2s", "address = 192.0.2.2/24"]
    nodes = [f"nodes = {' '.join(map(name_of, servers))}"] if servers else []
    blocks = ([f"service {name} {{", *nodes, *lines] for name, lines in steps.items())
    return "".join("\n    ".join(block) + "\n}\n" for block in blocks)


def evaluate(texts: Mapping[str, str], nodeid: int) -> tuple[Loaded, Machine, Effective | None]:
    """Evaluate the files for a node, as aisexec.checking.read_configuration does on a real machine."""
    amf = File(f"{DIRECTORY}/{AMF_CONF}", texts[AMF_CONF].encode()) if AMF_CONF in texts else None
    loaded = load_texts(File(PATH, texts.get(COROSYNC_CONF, "").encode()), amf)
    loaded.texts = dict(texts)
    if loaded.values.one("amf").value("mode") != "enabled":
        loaded.amf = None
    machine = machine_with(name_of(nodeid), [address_of(nodeid)], lambda name: [numeric_address(name)])
    return loaded, machine, effective(loaded, machine) if loaded.readable else None


def read(texts: Mapping[str, str], nodeid: int) -> ConfigResult:
    """Return what a node's daemon finds when it reads these files."""
    return _read(tuple(sorted(texts.items())), nodeid)


@lru_cache(maxsize=256)
def _read(texts: tuple[tuple[str, str], ...], nodeid: int) -> ConfigResult:
    loaded, _, config = evaluate(dict(texts), nodeid)
    if config is None:
        return ConfigResult(tuple(error.finding() for error in loaded.errors), None)
    keys = configuration_keys(loaded, config)
    options = replace(executive_options(config), keys=keys, path=PATH, files=loaded.texts)
    warnings = tuple(warning.finding() for warning in loaded.warnings)
    new = Reconfiguration(config.totem, options, keys, warnings=warnings)
    return ConfigResult((), replace(new, compared=compared_settings(loaded, config, new)))
