"""`aisctl node add` and `aisctl node remove`, which edit the files in use and apply them."""

from __future__ import annotations

from collections.abc import Iterable, Iterator, Mapping, Sequence
from contextlib import contextmanager

import click

from aisexec.config.editing import CorosyncFile, EditError, add_node, remove_node, value_of, without_node
from aisexec.config.load import file_paths
from aisexec.config.model import System
from aisexec.config.types.options import AMF_CONF, COROSYNC_CONF
from aisexec_tools.aisctl import output
from aisexec_tools.aisctl.changing import Proposal, confirm_and_apply
from aisexec_tools.aisctl.entities import Request, connect, require_quorum
from aisexec_tools.aisctl.files_client import Files
from aisexec_tools.aisctl.init import TIMING_COMMENT, timing, timing_note
from aisexec_tools.aisctl.new_nodes import (
    MOUNT_FIRST,
    NewNode,
    copy_commands,
    default_key_path,
    parse_node,
    start_commands,
    state_commands,
)
from aisexec_tools.aisctl.output import CommandError
from aisexec_tools.aisctl.ranges import InRange
from aisexec_tools.aisctl.scripts import own_scripts
from aisexec_tools.aisctl.state import is_durable_state_waiting
from libais.amf_admin import Operation


def _without_early_ring(file: CorosyncFile, before: int) -> None:
    """Give fewer than three nodes the timing of `aisctl init`, except for timeouts that the operator chose.

    With `early_token`, each of two nodes would continue alone after a short outage, and fence the other.
    """
    has_device = bool(file.value("quorum.device", "model"))
    if timing(len(file.sections("nodelist.node")), has_device=has_device):
        return
    written = timing(before, has_device=has_device)
    keys = [key for key, value in written.items() if file.value("totem", key) == str(value)]
    keys = [key for key in dict.fromkeys(["early_token", *keys]) if file.items("totem", key)]
    for key in keys:
        file.delete_items(file.items("totem", key))
    for line in TIMING_COMMENT:
        file.delete_line(line)
    if keys:
        output.note(
            f"These keys of section totem suit only three or more nodes, and are removed: {', '.join(keys)}."
        )


def _missing_timing(file: CorosyncFile) -> dict[str, int]:
    """Return the totem keys that `aisctl init` gives three nodes, unless the operator has chosen timeouts.

    The command does not write them, because they must wait for the third node, and harm Pacemaker.
    """
    count = len(file.sections("nodelist.node"))
    keys = timing(count, has_device=bool(file.value("quorum.device", "model")))
    is_chosen = any(file.items("totem", key) for key in (*keys, "consensus"))
    return keys if count == 3 and file.value("quorum", "provider") and not is_chosen else {}


def _indented(lines: Iterable[str]) -> list[str]:
    return [f"    {line}" for line in lines]


def _confirm_off(nodes: Mapping[str, str]) -> None:
    """Pass on the operator's word, so that no partition waits for these nodes after their removal."""
    with connect() as amf:
        for name, nodeid in nodes.items():
            Request(amf, name, no_wait=True, timeout=0.0).send(Operation.GONE, nodeid)


@contextmanager
def _editing(file: CorosyncFile) -> Iterator[None]:
    """Turn a refused edit into an error of the command, and explain what an edit means for quorum."""
    was_two_node = file.value("quorum", "two_node") == "1"
    try:
        yield
    except EditError as error:
        raise CommandError(f"{error}\nNothing was changed.") from None
    count, is_two_node = len(file.sections("nodelist.node")), file.value("quorum", "two_node") == "1"
    if is_two_node and not was_two_node:
        output.note(
            "Two nodes have no majority, so two_node is set. Services fail over from a lost node only with"
            " fencing, two_node_takeover or `aisctl node confirm-off`."
        )
    elif was_two_node and count > 2:
        output.note("two_node is removed. Until the new node runs, quorum needs both of the other nodes.")
    if file.value("quorum.device", "model"):
        output.warn(f"Check that the quorum device's votes and algorithm suit {count} nodes, and restart it.")


@click.command()
@click.argument("word", metavar="NAME=ADDRESS")
@click.option(
    "--nodeid",
    type=InRange(click.IntRange(1, 2**32 - 1)),
    help="The node's id (default: the highest plus 1).",
)
@output.yes_option
@output.json_option
def add(word: str, nodeid: int | None) -> int:
    """Add a node to corosync.conf on all nodes, and print how to start it. Run this on a running node.

    With several links, give one address for each, separated by commas. two_node and expected_votes follow the
    number of nodes. Comments and layout stay. This needs root, quorum and an encrypted cluster.
    """
    node = parse_node(word)
    with Files() as files:
        state = files.state()
        loaded = dict(state.files)
        file = CorosyncFile(loaded[COROSYNC_CONF] or "")
        if _is_listed(file, node, nodeid):
            return _report_unchanged(f"{node.name} is already in nodelist.", {"added": "", "next_steps": []})
        with _editing(file):
            add_node(file, node.name, node.addresses, nodeid)
        if file.sections("amf.fence_device") or file.items("nodelist.node", "fence"):
            output.warn(f"Give {node.name} a fence device with `aisctl config apply` before you start it.")
        proposal = Proposal(state, {COROSYNC_CONF: file.text}, allows_missing=True)
        document, text = confirm_and_apply(files, proposal, f"Add {node.name} to the cluster?")
    paths = [path for name, path in file_paths(state.path).items() if loaded[name] is not None]
    if not file.value("totem", "key"):
        paths.append(file.value("totem", "keyfile") or default_key_path())
    scripts = own_scripts(filter(None, loaded.values()))
    copies = copy_commands([*paths, *scripts], node)
    needs = f"{node.name} needs these scripts, which the configuration names: {', '.join(scripts)}"
    steps = [needs] if scripts else []
    steps += [f"Install aisexec and the services' programs on {node.name}, and copy the files to it:"]
    creation = state_commands(file.value("system", "state_dir") or System().state_dir, state.path)
    start = [*creation, *start_commands()]
    steps += [*_indented(copies), *[MOUNT_FIRST] * bool(creation)]
    steps += [f"Then run this on {node.name}:", *_indented(start)]
    if keys := _missing_timing(file):
        steps += [
            "",
            "The cluster still has the timeouts of two nodes, so it pauses for seconds when a node fails.",
            f"When {node.name} has joined, add these lines to section totem, and run `aisctl config apply`:",
            *_indented(f"{key}: {value}" for key, value in keys.items()),
            timing_note(keys),
        ]
    document |= {"added": node.name, "scripts": scripts, "next_steps": [*copies, *start], "totem": keys}
    output.result(document, "\n".join([text, *steps]))
    return output.OK


@click.command()
@click.argument("names", metavar="NAME...", nargs=-1, required=True)
@output.yes_option
@output.json_option
def remove(names: Sequence[str]) -> int:
    """Remove stopped or dead nodes from corosync.conf and from the `nodes` lines of amf.conf, on all nodes.

    First run `systemctl disable --now corosync` on each, or make sure that it is powered off. As with `aisctl
    node confirm-off`, its services fail over at once, so this can lose data if it is still running.

    two_node, expected_votes and the timeouts follow the number of nodes. Comments and layout stay. This needs
    root, quorum and an encrypted cluster.
    """
    with Files() as files:
        state = files.state()
        loaded = dict(state.files)
        file, amf_text = CorosyncFile(loaded[COROSYNC_CONF] or ""), loaded[AMF_CONF]
        if not any(map(file.node, names)) and file.sections("nodelist.node"):
            output.warn(_not_listed(file, " or ".join(names)))
            return _report_unchanged("Nothing was changed.", {"removed": ""})
        nodes = dict(_stopped_node(file, name, state.members) for name in names)
        before = len(file.sections("nodelist.node"))
        with _editing(file):
            for name in nodes:
                node = file.node(name)
                assert node is not None
                remove_node(file, node)
                amf_text = amf_text and without_node(amf_text, name)
            _without_early_ring(file, before)
        texts = {COROSYNC_CONF: file.text} | ({} if amf_text == loaded[AMF_CONF] else {AMF_CONF: amf_text})
        named, each = ", ".join(nodes), next(iter(nodes)) if len(nodes) == 1 else "each of them"
        question = (
            f"The other nodes will take over from {named} without fencing. If a node is only cut off,"
            f" services run twice and can lose data. Is {each} stopped or powered off, and should it be"
            " removed?"
        )
        was_waiting = is_durable_state_waiting()
        if was_waiting:
            output.warn(
                f"Durable state is unavailable. Unless it was reinstalled or has lost its state, {named} may"
                f" have the only copy. To keep such data, start {named} and follow the advice of"
                " `aisctl status` before the removal."
            )
        proposal = Proposal(state, texts, allows_missing=True)
        document, text = confirm_and_apply(files, proposal, question, lambda: _confirm_off(nodes))
    if was_waiting and is_durable_state_waiting():
        output.warn(
            "Durable state keeps waiting. `aisctl state go-on` continues with the data of the remaining"
            f" nodes. If {named} had newer data, that is lost."
        )
    advice = "still has the key. Delete its corosync.conf and authkey, so that it cannot start again."
    output.result({**document, "removed": named}, "\n".join([text, *(f"{name} {advice}" for name in nodes)]))
    return output.OK


def _report_unchanged(text: str, details: Mapping[str, object]) -> int:
    require_quorum()
    output.result({"result": "applied", "changed": False, **details}, text)
    return output.OK


def _is_listed(file: CorosyncFile, node: NewNode, nodeid: int | None) -> bool:
    """Return True if the nodelist has this node with the same addresses, and with the id if one is given."""
    section = file.node(node.name)
    if section is None or (nodeid is not None and value_of(section, "nodeid") != str(nodeid)):
        return False
    links = sorted({item.key for item in section.items if item.key.endswith("_addr")})
    return [value_of(section, link) for link in links] == list(node.addresses)


def _not_listed(file: CorosyncFile, name: str) -> str:
    known = ", ".join(item.text for item in file.items("nodelist.node", "name"))
    return f"there is no node {name} in nodelist" + (f"; it has {known}" if known else "")


def _stopped_node(file: CorosyncFile, name: str, members: Sequence[int]) -> tuple[str, str]:
    """Return the name and the id of a node that is in the nodelist, and is no member."""
    node = file.node(name)
    if node is None:
        raise CommandError(_not_listed(file, name))
    name, nodeid = value_of(node, "name") or value_of(node, "nodeid") or name, value_of(node, "nodeid")
    if nodeid in map(str, members):
        advice = "Run `systemctl disable --now corosync` there, and then this command on another node."
        raise CommandError(f"{name} is running\n{advice}")
    return name, nodeid or name
