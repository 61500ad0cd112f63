"""Collect the settings that a reload compares between nodes, with their positions in the files."""

from __future__ import annotations

import zlib
from collections import Counter
from collections.abc import Iterator

from aisexec.config.amf.grammar import Block
from aisexec.config.load import Loaded
from aisexec.config.model import Effective
from aisexec.config.schema import Values, keys
from aisexec.config.types.options import Reconfiguration, Setting
from aisexec.net.knet.settings import KnetSettings
from aisexec.services.configuration.definitions import connectivity
from aisexec.services.configuration.definitions.comparison import AMF_LINE, HIDDEN, summarise

DEVICE_KEYS = ("quorum.device.model", "quorum.device.net.algorithm", "quorum.device.net.tie_breaker")
"""The keys of the quorum device that decide its vote, other than those that votequorum reads."""

FINGERPRINT_PREFIX = b"aisexec key comparison\0"
"""Precedes the key in its fingerprint. HMAC uses the plain hash of a long key, so that hash is a secret."""

FINGERPRINT_DIGITS = 16


def compared_settings(loaded: Loaded, config: Effective, new: Reconfiguration) -> dict[str, Setting]:
    """Return the complete summary of a configuration, given its reconfiguration without one."""
    root = loaded.values
    written = dict(_written(loaded))
    found = {
        name: Setting(setting.value, written[name].where if name in written else "")
        for name, setting in summarise(new).items()
    }
    found |= {name: written[name] for name in ("quorum.provider", *DEVICE_KEYS) if name in written}
    sections = {node.value("nodeid"): node for node in root.one("nodelist").all("node")}
    for node in config.nodes:
        where = sections[node.nodeid].where_of("quorum_votes") if node.nodeid in sections else ""
        found[f"quorum_votes of node {node.nodeid}"] = Setting(str(node.votes), str(where))
    found |= _fence_policy(root)
    if config.network.knet is not None:  # the other transports keep these settings until a restart
        found |= {name: Setting(value, "") for name, value in _link_settings(config.network.knet)}
    if loaded.amf is not None:
        seen: Counter[str] = Counter()
        for name, setting in _lines(loaded.amf, ""):
            seen[name] += 1
            found[AMF_LINE + name + (f" ({seen[name]})" if seen[name] > 1 else "")] = setting
    return found


def _written(loaded: Loaded) -> Iterator[tuple[str, Setting]]:
    sections = [loaded.root]
    while sections:
        section = sections.pop(0)
        sections += section.sections
        for item in section.items:
            yield f"{section.path}.{item.key}", Setting(item.text, str(item.where))


def _link_settings(knet: KnetSettings) -> Iterator[tuple[str, str]]:
    crypto = knet.crypto
    yield connectivity.PORTS, " ".join(f"{link.number}:{link.port}" for link in knet.links)
    yield connectivity.CIPHER, crypto.cipher if crypto and crypto.cipher else "none"
    yield connectivity.HASH, crypto.hash if crypto else "none"
    if crypto is not None:
        yield connectivity.KEY, _fingerprint(crypto.key)


def _fingerprint(key: bytes | bytearray) -> str:
    from hashlib import sha256

    digest = sha256(FINGERPRINT_PREFIX)
    digest.update(key)  # a concatenation would leave a copy of the key that is never wiped
    return HIDDEN + digest.hexdigest()[:FINGERPRINT_DIGITS]


def _fence_policy(root: Values) -> Iterator[tuple[str, Setting]]:
    for info in keys():
        is_policy = info.key.startswith("fence") or info.key == "two_node_takeover"
        if is_policy and "." not in info.section:
            section = root.one(info.section)
            if (value := section.value(info.key)) not in (None, ""):
                shown = _hidden(str(value)) if info.key == "fence" else str(value)
                where = str(section.where_of(info.key)) if section.given(info.key) else ""
                yield f"{info.section}.{info.key}", Setting(shown, where)
    for device in root.one("amf").all("fence_device"):
        lines = sorted(f"{item.key} {item.text}" for item in device.items)
        yield f"fence device {device.value('name')}", Setting(_hidden(" ".join(lines)), str(device.where))
    for node in root.one("nodelist").all("node"):
        if node.given("fence_levels"):
            setting = Setting(node.value("fence_levels"), str(node.where_of("fence_levels")))
            yield f"fence_levels of node {node.value('name') or node.value('nodeid')}", setting


def _lines(block: Block, path: str) -> Iterator[tuple[str, Setting]]:
    """Yield the lines of a block of amf.conf, under names that do not depend on the layout."""
    for item in block.items:
        yield f"`{item.key}`" + (f" in {path}" if path else ""), Setting(_hidden(item.value), str(item.where))
    for child in block.blocks:
        name = f"{path} {child.word} {child.name}".strip()
        yield name, Setting(HIDDEN, str(child.where))
        yield from _lines(child, name)


def _hidden(value: str) -> str:
    """Return a checksum that is too short to identify a password, ignoring the spacing between words."""
    return f"{HIDDEN}{zlib.crc32(' '.join(value.split()).encode('utf-8', 'replace')) & 0xFFFF:04x}"
