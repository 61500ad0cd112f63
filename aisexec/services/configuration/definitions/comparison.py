"""Summarises the settings that all nodes must share, and describes how two nodes' summaries differ."""

from __future__ import annotations

from collections.abc import Iterator, Mapping
from dataclasses import asdict
from typing import Final

from aisexec.config.types.options import Reconfiguration, Setting
from aisexec.services.configuration.definitions.document import document_of
from aisexec.services.configuration.definitions.limits import DIFFERENCES_MAX, SUMMARY_BYTES_MAX, TEXT_MAX
from aisexec.services.configuration.definitions.messages import NO_FILE

Summary = Mapping[str, Setting]
"""One node's settings, by name."""

AMF_FILE: Final = "amf.conf"
"""The entry that holds the fingerprint of amf.conf. It is absent if the node has no services defined."""

AMF_LINE: Final = "amf.conf: "
"""The prefix of the entries for single lines of amf.conf. They explain a difference, but never make one."""

HOST: Final = "host: "
"""The prefix of an entry for each node to which amf.conf gives a unit."""

HIDDEN: Final = "#"
"""The prefix of a value that is only a checksum, because the original may contain a password."""

_LOCAL_QUORUM_OPTIONS: Final = ("votes", "tracked_votes", "wait_for_all_follows_two_node", "tie_breaker")
_QUORUM_KEYS: Final = {
    "configured_tie_breaker": "auto_tie_breaker",
    "tie_breaker_nodes": "auto_tie_breaker_node",
}


def summarise(config: Reconfiguration) -> Summary:
    """Return the effective settings that decide who may act. Writing out a default makes no difference."""
    values = {
        "totem.token": f"{config.settings.token * 1000:.0f}",
        "totem.consensus": f"{config.settings.consensus * 1000:.0f}",
    }
    quorum = asdict(config.options.quorum)
    quorum |= {f"device.{name}": value for name, value in (quorum.pop("device") or {}).items()}
    for name, value in quorum.items():
        if name not in _LOCAL_QUORUM_OPTIONS:
            shown = int(value) if isinstance(value, int) else value
            values[f"quorum.{_QUORUM_KEYS.get(name, name)}"] = str(shown)
    if (fingerprint := document_of(config.options.amf).fingerprint) != NO_FILE:
        values[AMF_FILE] = HIDDEN + fingerprint.hex()
        values |= {f"{HOST}{unit.nodeid}": "" for unit in config.options.amf.units}
    summary = dict(config.compared)
    for name, value in values.items():
        summary[name] = Setting(value, summary[name].where if name in summary else "")
    return {_clean(name): Setting(*map(_clean, setting)) for name, setting in summary.items()}


def _clean(text: str) -> str:
    return "".join(one if one.isprintable() else "?" for one in text[:TEXT_MAX])


def pack_summary(summary: Summary) -> bytes:
    """Encode a summary as lines of tab-separated name, value and position."""
    lines = {name: f"{name}\t{value}\t{where}\n".encode() for name, (value, where) in summary.items()}
    if sum(map(len, lines.values())) > SUMMARY_BYTES_MAX:
        lines = {name: line for name, line in lines.items() if not name.startswith(AMF_LINE)}
    return b"".join(lines.values())


def unpack_summary(data: bytes) -> Summary:
    """Decode a summary. Malformed lines are skipped, and so show up as differences."""
    rows = (line.split("\t") for line in data[:SUMMARY_BYTES_MAX].decode("utf-8", "replace").split("\n"))
    return {_clean(row[0]): Setting(_clean(row[1]), _clean(row[2])) for row in rows if len(row) == 3}


def differences(summaries: Mapping[int, Summary], names: Mapping[int, str]) -> list[str]:
    """Return a sentence for each difference from the first node. `summaries` and `names` are by node id."""
    label = {nodeid: names.get(nodeid, f"node {nodeid}") for nodeid in summaries}
    first = next(iter(summaries))
    with_file = next((nodeid for nodeid, one in summaries.items() if AMF_FILE in one), first)
    found = []
    for nodeid, summary in summaries.items():
        pair = {label[first]: summaries[first], label[nodeid]: summary}
        sentences = list(_differing(pair, of_amf=False))
        reference = summaries[with_file]
        if AMF_FILE not in summary and f"{HOST}{nodeid}" in reference:
            lacks = f"{label[nodeid]} has no amf.conf or no services in it"
            sentences.append(f"{lacks}, but amf.conf on {label[with_file]} lets services run there.")
        elif AMF_FILE in summary and summary[AMF_FILE].value != reference[AMF_FILE].value:
            pair = {label[with_file]: reference, label[nodeid]: summary}
            sentences.append(f"amf.conf differs between {label[with_file]} and {label[nodeid]}.")
            if all(any(name.startswith(AMF_LINE) for name in one) for one in pair.values()):
                sentences += _differing(pair, of_amf=True)
        found += sentences[:DIFFERENCES_MAX]
    return found


def _differing(pair: Mapping[str, Summary], *, of_amf: bool) -> Iterator[str]:
    """Describe the differing lines of amf.conf, or else the differing settings of corosync.conf."""
    for name in dict.fromkeys(name for summary in pair.values() for name in summary):
        if name == AMF_FILE or name.startswith(HOST) or name.startswith(AMF_LINE) is not of_amf:
            continue
        settings = {node: summary.get(name) for node, summary in pair.items()}
        if len({one and one.value for one in settings.values()}) > 1:
            sides = " and ".join(_describe(node, one) for node, one in settings.items())
            yield f"{name.removeprefix(AMF_LINE)} differs: {sides}."


def _describe(node: str, setting: Setting | None) -> str:
    if setting is None:
        return f"not set on {node}"
    if setting.value.startswith(HIDDEN):
        return f"{setting.where} on {node}"
    return f"{setting.value} on {node}" + (f" ({setting.where})" if setting.where else "")
