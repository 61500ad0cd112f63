"""Format the output of `aisexec -t` and `aisexec --explain`."""

from __future__ import annotations

from collections.abc import Iterable, Sequence, Set

from aisexec.config.amf.protection import manual_failovers, unprotected_services
from aisexec.config.failover_report import detection_key, ring_loss, ring_terms
from aisexec.config.load import Loaded, file_paths
from aisexec.config.machine import harmless_mount_units
from aisexec.config.model import Derived, Effective, Quorum
from aisexec.config.paths import key_path
from aisexec.config.store_pause import longest_pause
from aisexec.config.types.failover_time import failover_times
from aisexec.config.types.mount_units import mount_units
from aisexec.net.knet.settings import KnetSettings
from aisexec.totem.ticks import drop_time, tick_of
from aisexec_ipc.votes import TieBreaker, votes_needed

_UNITS = {"times": "", "rotations": "rotations", "token visits": "token visits"}
_TAKEN_OVER = {"amf": "services", "lck": "locks"}

NO_FAILOVER = "No automatic failover"
"""The beginning of the lines about exclusive disks. The packages' scripts print them during an upgrade."""


def check_report(loaded: Loaded) -> str:
    """Return the output of `aisexec -t`: a `file:line: problem; fix` line per problem, then a summary.

    Unprintable characters are escaped, so the result can be written to any stream.
    """
    path, errors, warnings = loaded.path, len(loaded.errors), len(loaded.warnings)
    lines = [str(problem) for problem in loaded.problems.found]
    if loaded.is_from_openais and loaded.readable:
        lines.append(files_in_use(loaded))
    if errors:
        lines.append(f"{path}: {_count(errors, 'error')}, {_count(warnings, 'warning')}")
    elif warnings:
        lines.append(f"{path}: can be used, {_count(warnings, 'warning')}")
    else:
        lines.append(f"{path}: can be used")
    return _printable("\n".join(lines) + "\n")


def files_in_use(loaded: Loaded) -> str:
    """Return a line that names the files of a configuration in /etc/ais, where few users would look."""
    files = [path for name, path in file_paths(loaded.path).items() if name in loaded.texts]
    return f"Using {' and '.join(files)}; the default key file is {key_path(loaded.path)}"


def failure_report(loaded: Loaded, config: Effective) -> str:
    """Return the lines of `aisctl config check` and `aisexec -t` about the loss of a node."""
    protection = protection_report(loaded, config, harmless_mount_units(mount_units(config.amf.units)))
    return takeover_report(loaded, config) + store_report(loaded, config) + protection


def takeover_report(loaded: Loaded, config: Effective) -> str:
    """Return the lines about quorum settings that restrict a takeover, if there are any."""
    quorum = config.quorum
    if not quorum.provider or len(config.nodes) == 1:
        return ""
    if quorum.proof_needed_by or not config.nodes:
        cause = f"With {' and '.join(quorum.proof_needed_by)}" if config.nodes else "Without a nodelist"
        sections = _TAKEN_OVER if quorum.two_node and len(config.nodes) == 2 else {}
        choices = {
            what: loaded.values.one(section_name).value("two_node_takeover")
            for section_name, what in sections.items()
        }
        by_time = [what for what, choice in choices.items() if choice == "yes"]
        but = f", except that two_node_takeover frees its {' and '.join(by_time)} by time" if by_time else ""
        return f"{cause}, every takeover from a lost node needs fencing or 'aisctl node confirm-off'{but}\n"
    if quorum.configured_tie_breaker is TieBreaker.NONE:
        return ""
    winner = next((node for node in config.nodes if node.nodeid == quorum.tie_winner), None)
    if winner is None:
        return "Despite auto_tie_breaker, services and locks need more than half of the nodelist's votes\n"
    return _printable(
        f"With auto_tie_breaker, {winner.name or f'node {winner.nodeid}'} wins an even split of the nodelist;"
        " a half without that node runs no services and grants no locks\n"
    )


def protection_report(loaded: Loaded, config: Effective, harmless: Set[str] = frozenset()) -> str:
    """Return the lines about the services that no fence device or watchdog protects, if there are any."""
    quorum = config.quorum
    if len(config.nodes) == 1:
        return ""
    if config.amf.groups and _needs_both_nodes(config):
        return "If either node fails, the other loses quorum and runs no services; add a quorum device\n"
    if not quorum.provider:
        remedy = "configure a quorum provider first"
    elif quorum.two_node or quorum.proof_needed_by:  # self_fence is refused, or starts no takeover
        remedy = "require a fence device in section amf"
    else:
        remedy = "require a fence device in section amf, or configure a watchdog and set self_fence"
    lines = [
        f"Unprotected: {description}"
        for description in unprotected_services(loaded.values, quorum, config.amf, harmless)
    ]
    if lines:
        lines.append(f"To protect services, {remedy}")
    manual = manual_failovers(loaded.values, quorum, config.amf, harmless)
    lines += (
        f"{NO_FAILOVER}: {group.label} mounts a disk, so it is taken over from {', '.join(nodes)} only after"
        " 'aisctl node confirm-off'"
        for group, nodes in manual.items()
    )
    if manual:
        lines.append(f"{NO_FAILOVER} without fencing: {remedy}")
    return _printable("".join(f"{line}\n" for line in lines))


def _needs_both_nodes(config: Effective) -> bool:
    """Return True if neither node of a pair has quorum alone, so that no service ever fails over."""
    quorum = config.quorum
    if not quorum.provider or len(config.nodes) != 2 or quorum.device or quorum.tie_winner:
        return False
    needed = votes_needed(quorum.expected_votes, 0, two_node=quorum.two_node)
    return not quorum.proof_needed_by and all(node.votes < needed for node in config.nodes)


def store_report(loaded: Loaded, config: Effective) -> str:
    """Return the line about the pause of the key-value store, if that is configured."""
    section, quorum = loaded.values.one("kv"), config.quorum
    is_configured = section.value("listen") or section.value("leader_key")
    if not is_configured or not quorum.provider or len(config.nodes) < 2:
        return ""
    head = "When a node is lost, the key-value store pauses"
    pause = longest_pause(loaded.values, config)
    if pause is None:
        advice = "use fencing or a third vote" if len(config.nodes) == 2 else "use fencing"
        return f"{head} until that node returns or an operator steps in; {advice}\n"
    return f"{head} for up to {pause.seconds:.1f} s ({pause.terms})\n"


def explain(config: Effective, takeover: Sequence[str] = ()) -> str:
    """Return the output of `aisexec --explain`: the nodes, each value with its source, and the resulting
    timings. `takeover` has the lines of `failover_report`.
    """
    parts = [_cluster(config), _nodes(config), _numbers(config.derived), _consequences(config)]
    if config.amf.groups:
        parts.append(_services(config, takeover))
    if config.warnings:
        parts.append(["Warnings:", *(f"  {warning}" for warning in config.warnings)])
    return _printable("\n\n".join("\n".join(part) for part in parts) + "\n")


def _cluster(config: Effective) -> list[str]:
    network = config.network
    lines = [f"Cluster {config.cluster_name or '(no name)'}, configuration version {config.config_version}"]
    if network.knet is not None:
        return lines + _links(network.knet) + _quorum(config.quorum)
    lines.append(f"Transport {network.transport}, port {network.port}")
    if network.transport == "udp":
        group = "broadcast" if network.broadcast else f"multicast group {network.mcast_address}"
        lines[-1] += f" (and {network.port - 1} for sending), {group}, ttl {network.ttl}"
    elif network.transport == "iba":
        group = network.mcast_address and f"multicast group {network.mcast_address}"
        lines[-1] += f", {group or 'unicast to each node'}, RDMA datagrams of up to {network.mtu} bytes"
    interface = network.interface_name or "no interface at present"
    lines.append(f"This node: {network.nodeid} at {network.local_address} on {interface}")
    security = network.security
    lines.append(
        "Security: none, anyone on the network can read and send frames"
        if security is None
        else f"Security: {security.algorithm}, key from {security.key_source}"
    )
    return lines + _quorum(config.quorum)


def _links(knet: KnetSettings) -> list[str]:
    mtu = f"MTU {knet.mtu}" if knet.mtu else f"MTU discovery every {knet.pmtud_interval:g} s"
    compression = "none" if knet.compression is None else knet.compression.model
    crypto = knet.crypto
    return [
        f"Transport knet, {_count(len(knet.links), 'link')}, mode {knet.mode}, {mtu},"
        f" compression {compression}",
        *(
            f"  link {each.number}: {each.addresses[knet.nodeid]}, port {each.port}, priority"
            f" {each.priority};"
            f" a ping every {each.ping_interval:.3f} s, down after {each.ping_timeout:.3f} s of silence"
            for each in knet.links
        ),
        f"This node: {knet.nodeid}",
        "Security: none, anyone on the network can read and send frames"
        if crypto is None
        else f"Security: {crypto.cipher or 'not encrypted'}, {crypto.hash}, key from {crypto.source}",
    ]


def _quorum(quorum: Quorum) -> list[str]:
    if not quorum.provider:
        return ["Quorum: no provider, every partition keeps running"]
    needed = votes_needed(quorum.expected_votes, 0, two_node=quorum.two_node)
    return [
        f"Quorum: {quorum.provider}, {_count(quorum.expected_votes, 'vote')} expected, {needed} needed"
        + (", once all nodes have been seen (wait_for_all)" if quorum.wait_for_all else "")
    ]


def _nodes(config: Effective) -> list[str]:
    if not config.nodes:
        others = ", ".join(config.network.member_addresses) or "the multicast group"
        return [f"No nodelist: this node sends to {others}, and learns the nodes from their frames"]
    lines = [f"{_count(len(config.nodes), 'node')} in the nodelist:"]
    width = max((len(str(node.nodeid)) for node in config.nodes), default=1)
    for node in config.nodes:
        own = "  <- this node" if node.nodeid == config.network.nodeid else ""
        lines.append(f"  {node.nodeid:>{width}}  {node.address}  {node.name}{own}".rstrip())
    return lines


def _numbers(derived: Iterable[Derived]) -> list[str]:
    lines = ["Effective values of totem:"]
    shown = (d for d in derived if d.value or d.key not in ("early_token", "lease"))
    rows = [(d.key, f"{d.value} {_UNITS.get(d.unit, d.unit)}".strip(), d.source) for d in shown]
    key_width = max(len(row[0]) for row in rows)
    value_width = max(len(row[1]) for row in rows)
    lines += [f"  {key:<{key_width}}  {value:<{value_width}}  {source}" for key, value, source in rows]
    return lines


def _consequences(config: Effective) -> list[str]:
    totem, loss = config.totem, ring_loss(config)
    times, slowest = failover_times(loss), failover_times(loss._replace(early_token=0.0)).quorate
    token, key = times.detected, detection_key(loss)
    terms = ring_terms(loss) + ", or the quorum device's vote" * (times.quorate > times.ring_formed)
    lines = [
        "Resulting behaviour with this node list:",
        f"  detection: a failed node is detected after {token:.3f} s ({key})",
        f"  recovery:  the others resume without it after {times.quorate:.3f} s ({terms})",
    ]
    if loss.early_token:
        lines.append(
            f"             after {slowest:.3f} s if a member runs corosync or has another early_token, or if"
            " the node fails while a ring forms"
        )
    if totem.lease and config.quorum.provider:
        lines.append(f"  lease:     a node keeps its services if it is back within {totem.lease:.3f} s")
    lines += [
        "  leaving:   a node that shuts down cleanly causes no timeout",
        f"  watchdog:  a timeout below {slowest:.3f} s plus the watchdog's update interval resets nodes"
        " during a normal recovery",
    ]
    if totem.early_consensus and config.quorum.provider and not loss.early_token:
        lines.append(
            f"  early:     with only aisexec nodes, recovery takes {drop_time(totem.token):.3f} s,"
            " and a longer pause removes a node; set consensus to prevent that"
        )
    knet = config.network.knet
    if knet is not None and len(knet.links) > 1:
        silence = max(link.ping_timeout for link in knet.links)
        lines.append(
            f"  failover:  if a link fails, traffic moves to another after at most {silence:.3f} s; the"
            " membership is unaffected if the token timeout is longer"
        )
    if totem.token_warning:
        lines.append(
            f"  log:       a late token is logged after {token * totem.token_warning / 100:.3f} s"
            f" ({totem.token_warning} % of {key})"
        )
        if totem.token * totem.token_warning / 100 < totem.token_retransmit:
            lines.append("             this is before its first retransmission, so expect false alarms")
    hold, cause = totem.hold, "hold"
    if loss.early_token and tick_of(token) < hold:
        hold, cause = tick_of(token), key
    lines.append(f"  idle:      the token rotates about every {hold:.3f} s ({cause})")
    lines.append(
        f"  flow:      up to {totem.window_size} messages of {totem.net_mtu} bytes in a rotation,"
        f" {totem.max_messages} from one node"
    )
    if totem.widest_visit > totem.max_messages:
        lines.append(
            f"             up to {totem.widest_visit} from one node if all nodes run aisexec and there is no"
            " loss"
        )
    if totem.accelerated_window:
        lines.append(
            f"             the last {totem.accelerated_window} of them are sent after the token"
            " (accelerated_window)"
        )
    if len(config.nodes) > 2 and not loss.early_token:
        by_node = next(d for d in config.derived if d.key == "token_coefficient").value
        lines.append(
            f"  growth:    each further node adds {by_node / 1000:.3f} s to detection and"
            f" {by_node * 2.2 / 1000:.3f} s to recovery (token_coefficient)"
        )
    return lines


def _services(config: Effective, takeover: Sequence[str]) -> list[str]:
    """Return the lines that list the services of amf.conf and their failover time."""
    amf = config.amf
    lines = [f"{_count(len(amf.instances), 'service')} in amf.conf:"]
    for group in amf.groups:
        nodes = " ".join(amf.units[unit].node or amf.units[unit].label for unit in group.units)
        lines.append(f"  {group.label}: {nodes}")
    return lines + [f"  {'' if place else 'takeover:':<11}{line}" for place, line in enumerate(takeover)]


def _count(number: int, what: str) -> str:
    return f"{number} {what}{'' if number == 1 else 's'}"


def _printable(text: str) -> str:
    """Escape control characters, so that text from a file cannot send commands to the terminal."""
    if text.replace("\n", "").isprintable():
        return text
    return "".join(c if c.isprintable() or c == "\n" else c.encode("unicode_escape").decode() for c in text)
