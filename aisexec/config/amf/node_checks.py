"""Parse `node_check NAME { ... }` blocks, which test a node and not a service."""

from __future__ import annotations

import re
from collections.abc import Callable, Mapping
from dataclasses import replace
from typing import Final

from aisexec.config.amf.building import Builder, suggest
from aisexec.config.amf.check_options import count, duration, user
from aisexec.config.amf.grammar import Block, Item
from aisexec.config.amf.url_checks import check_argv, with_host
from aisexec.config.types.cluster import LINK_CHECK, Group, NodeCheck
from aisexec.config.types.wrappers import DRAIN, PING, url_of

NODE_CHECKS_MAX: Final = 256
"""The most `node_check` blocks in a file."""
PING_HOSTS_MAX: Final = 32
WEIGHT_MAX: Final = 1_000_000
SWITCHOVER_MAX: Final = 200
"""The most characters in the command of a `leader_check` line."""

# This script is part of the configuration digest, so a change would break rolling upgrades.
SPACE: Final = """\
found=$(stat -f -c '%a %S %b' "$1") || exit
set -- "$@" $found
[ $(($5 * $6)) -ge "$2" ] && [ $(($5 * 100)) -ge $(($7 * $3)) ] && exit 0
echo "$1 has $(($5 * $6 / 1048576))M free, less than $4"; exit 1
"""
"""The arguments are the directory, the least bytes, the least percentage, and the limit as it was written."""

OPTIONS: Final = ("every", "timeout", "fall", "rise", "user", "host", "weight", "if_all_fail")

_HOST: Final = re.compile(r"[\w:][\w.:%-]*", re.ASCII)
_DEVICE: Final = re.compile(r"[^\s/:]{1,127}")
_SPACE: Final = re.compile(r"(/.*?)\s+(([0-9]{1,6})([KMGT%]))")
_BYTES: Final = {"K": 1 << 10, "M": 1 << 20, "G": 1 << 30, "T": 1 << 40, "%": 0}


def add_node_check(block: Block, builder: Builder) -> None:
    """Add a `node_check` block to the builder."""
    problems, name = builder.problems, block.name
    if not name or not name.isprintable() or any(letter in name for letter in " ,="):
        problems.error(block.where, f"{name!r} is not a valid check name", "write 'node_check gateway {'")
        return
    if not builder.is_new(f"node_check {name}", block.where):
        return
    if len(builder.node_checks) == NODE_CHECKS_MAX:
        problems.error(block.where, f"there are more than {NODE_CHECKS_MAX} node checks", "combine some")
    lines = _lines(block, builder)
    tests = [key for key in lines if key in _TESTS]
    check = NodeCheck(name)
    if len(tests) == 1:
        check = _with_options(_TESTS[tests[0]](lines[tests[0]], builder)._replace(name=name), lines, builder)
    else:
        what = f"node_check {name} has {'several tests' if tests else 'no test'}"
        problems.error(block.where, what, f"write exactly one of: {', '.join(_TESTS)}")
    builder.node_checks[name] = check


def node_checks_of(item: Item | None, builder: Builder) -> tuple[NodeCheck, ...]:
    """Return the checks that a service's `node_checks` line names."""
    if item is None:
        return ()
    names, known = dict.fromkeys(item.value.replace(",", " ").split()), builder.node_checks
    if not names:
        builder.problems.error(item.where, "node_checks is empty", "list the names of node_check blocks")
    for name in (name for name in names if name not in known):
        write = suggest(name, known) if known else "define it in a block: node_check NAME { run = COMMAND }"
        builder.problems.error(item.where, f"there is no node_check {name!r}", write)
    return tuple(known[name] for name in names if name in known)


def with_role_checks(
    group: Group, items: Mapping[str, Item], builder: Builder, *, has_replicas: bool
) -> Group:
    """Return the group with a service's `leader_check` and `takeover_check` lines."""
    if (item := items.get("leader_check")) is not None:
        name, *words = item.value.split(None, 1) or [""]
        command = "".join(words)
        if has_replicas or group.failback is not None:
            other = "standby" if has_replicas else "failback"
            what = f"'leader_check' and {other!r} both choose the service's node"
            builder.problems.error(item.where, what, "remove one of them")
        if len(command) > SWITCHOVER_MAX:
            what = f"leader_check: the command is longer than {SWITCHOVER_MAX} characters"
            builder.problems.error(item.where, what, "shorten it")
        group = replace(group, leader_check=_role_check(group, item, name, builder), switchover=command)
    if (item := items.get("takeover_check")) is not None:
        group = replace(group, takeover_check=_role_check(group, item, item.value, builder))
    return group


def _role_check(group: Group, item: Item, name: str, builder: Builder) -> NodeCheck | None:
    check, error = builder.node_checks.get(name), builder.problems.error
    if check is None:
        error(item.where, f"{item.key}: there is no node_check {name!r}", "name one node_check block")
    elif not group.is_single_copy:
        error(item.where, f"{item.key!r} applies only to a service that is active on one node", "remove it")
    elif check in group.node_checks + group.role_checks:
        what = f"{item.key}: the service already uses node_check {name} for another purpose"
        error(item.where, what, "name it in only one of node_checks, leader_check and takeover_check")
    elif check.stops or check.weight != 1:
        what = f"'weight' and 'if_all_fail' do not apply to a {item.key}"
        error(item.where, what, f"remove them from node_check {name}")
    return check


def warn_of_unused(root: Block, builder: Builder) -> None:
    """Warn about checks that no service names, because they never run."""
    used = {check.name for group in builder.groups for check in group.node_checks + group.role_checks}
    for block in root.named("node_check") if not builder.problems.errors else ():
        if block.name not in used:
            write = f"write node_checks = {block.name} in a service"
            builder.problems.warning(block.where, f"no service uses node_check {block.name}", write)


def _lines(block: Block, builder: Builder) -> dict[str, Item]:
    for inner in block.blocks:
        builder.problems.error(
            inner.where, f"a node_check cannot contain a {inner.word!r} block", "remove it"
        )
    found: dict[str, Item] = {}
    for item in block.items:
        if item.key not in (*_TESTS, *OPTIONS):
            builder.unknown(item, (*_TESTS, *OPTIONS))
        elif found.setdefault(item.key, item) is not item:
            builder.problems.error(item.where, f"duplicate {item.key!r}", "write it once")
    return found


def _with_options(check: NodeCheck, lines: Mapping[str, Item], builder: Builder) -> NodeCheck:
    for key in ("timeout", "user") if "link" in lines else ():
        if key in lines:
            builder.problems.error(lines[key].where, f"{key!r} does not apply to a link", "remove it")
    everywhere = lines.get("if_all_fail")
    if everywhere is not None and everywhere.value not in ("stay", "stop"):
        what = f"if_all_fail: invalid value {everywhere.value!r}"
        builder.problems.error(everywhere.where, what, "write stay or stop")
    return check._replace(
        argv=with_host(check.argv, lines.get("host"), builder.problems),
        period=duration(lines.get("every"), builder) or check.period,
        timeout=duration(lines.get("timeout"), builder) or check.timeout,
        fall=count(lines.get("fall"), builder) or check.fall,
        rise=count(lines.get("rise"), builder) or check.rise,
        user=user(lines.get("user"), builder),
        weight=count(lines.get("weight"), builder, WEIGHT_MAX) or check.weight,
        stops=everywhere is not None and everywhere.value == "stop",
    )


def _script(script: str, *arguments: str) -> NodeCheck:
    return NodeCheck("", ("/bin/sh", "-c", script, "node_check", *arguments))


def _run(item: Item, builder: Builder) -> NodeCheck:
    command = check_argv(item, builder.problems)
    if command and not url_of(command) and (problem := builder.machine.command_problem(command[0])):
        builder.problems.objection(item.where, f"run: {problem}", "install it")
    return NodeCheck("", command)


def _ping(item: Item, builder: Builder) -> NodeCheck:
    hosts = item.value.replace(",", " ").split()
    if not 0 < len(hosts) <= PING_HOSTS_MAX or not all(map(_HOST.fullmatch, hosts)):
        write = f"list 1 to {PING_HOSTS_MAX} addresses, as in ping = 192.0.2.254"
        builder.problems.error(item.where, f"ping: invalid value {item.value!r}", write)
    elif problem := builder.machine.command_problem("ping"):
        builder.problems.objection(item.where, f"ping: {problem}", "install it")
    # A single lost packet must not move a service.
    return NodeCheck("", (*PING, *hosts), fall=3, timeout=4.0 + len(hosts))


def _link(item: Item, builder: Builder) -> NodeCheck:
    if not _DEVICE.fullmatch(item.value):
        what = f"link: {item.value!r} is not a network device"
        builder.problems.error(item.where, what, "write one device, as in link = eth1")
    return LINK_CHECK._replace(link=item.value)


def _space(item: Item, builder: Builder) -> NodeCheck:
    found = _SPACE.fullmatch(item.value)
    if found is None or (found[4] == "%" and int(found[3]) > 100):
        write = "write a directory and the least free space, as in space = /var 2G or space = /var 10%"
        builder.problems.error(item.where, f"space: invalid value {item.value!r}", write)
        return NodeCheck("")
    directory, limit, number, unit = found.groups()
    percent = int(number) if unit == "%" else 0
    return _script(SPACE, directory.strip(), str(int(number) * _BYTES[unit]), str(percent), limit)


def _drain(item: Item, builder: Builder) -> NodeCheck:
    if not item.value.startswith("/"):
        builder.problems.error(
            item.where, f"drain: {item.value!r} is a relative path", "use an absolute path"
        )
    return NodeCheck("", (*DRAIN, item.value))


_TESTS: Final[Mapping[str, Callable[[Item, Builder], NodeCheck]]] = {
    "run": _run, "ping": _ping, "link": _link, "space": _space, "drain": _drain,
}  # fmt: skip
