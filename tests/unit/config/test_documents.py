"""Every configuration example in the manual is valid and gives no warning."""

from __future__ import annotations

import pwd
import re
from dataclasses import replace
from pathlib import Path

import pytest

from aisexec.config.load import load
from tests.harness.pages import Block, blocks
from tests.unit.config.support import LO, Address, address, all_messages, machine

COROSYNC = {
    "totem", "nodelist", "quorum", "logging", "amf", "ckpt", "evt", "lck", "msg", "uidgid", "resources",
    "rights",
}  # fmt: skip
SERVICES = {"service", "group", "safAmfCluster"}

NODES = "".join(
    f"node {{\nnodeid: {number}\nname: {name}\nring0_addr: 192.0.2.{number}\n}}\n"
    for number, name in enumerate(("alpha", "beta", "gamma"), 1)
)
EVERYWHERE = {
    "totem": "totem {\nversion: 2\ncluster_name: shop\nsecauth: on\n}\n",
    "nodelist": f"nodelist {{\n{NODES}}}\n",
    "quorum": "quorum {\nprovider: corosync_votequorum\n}\n",
}
"""Default sections, added to an example that omits them."""


def kind(block: Block) -> str:
    """Return the name of the file that an example block belongs in, or ""."""
    words = set(re.findall(r"^(\w+) (?:.* )?\{", block.text, re.M))
    if words & COROSYNC:
        return "corosync.conf"
    return "amf.conf" if words & SERVICES else ""


CONFIGURATIONS = [block for block in blocks() if kind(block)]


def addresses_of(text: str) -> tuple[Address, ...]:
    """Return the addresses of the first node in a configuration."""
    node = re.search(r"^ *node \{(.*?)\}", text, re.M | re.S)
    assert node is not None
    found = re.findall(r"ring(\d)_addr: (\S+)", node[1])
    return LO, *(address(f"eth{number}", f"{text}/24") for number, text in found)


@pytest.fixture(autouse=True)
def _users_of_packages(monkeypatch: pytest.MonkeyPatch) -> None:
    """The pages install the packages that create these users."""
    look_up, created = pwd.getpwnam, ("aisexec-gateway", "postgres")
    monkeypatch.setattr(pwd, "getpwnam", lambda name: look_up("nobody" if name in created else name))


@pytest.mark.parametrize("block", CONFIGURATIONS, ids=str)
def test_example_is_valid_without_warnings(block: Block, tmp_path: Path) -> None:
    text = block.text if kind(block) == "corosync.conf" else ""
    if "bindnetaddr" not in block.text:  # That example runs without a nodelist.
        text = "".join(part for name, part in EVERYWHERE.items() if f"{name} {{" not in text) + text
    if "node: beta" in text and "node: gamma" not in text:  # The fence devices are those of two servers.
        text = re.sub(r"node \{\nnodeid: 3\n.*?\}\n", "", text, flags=re.S)
        text = text.replace("corosync_votequorum\n", "corosync_votequorum\ntwo_node: 1\n")
    if "ocf:aisexec:dlm" in block.text:
        text += "amf {\nfence: /usr/local/sbin/power-off\n}\n"
    (tmp_path / "corosync.conf").write_text(text)
    if kind(block) == "amf.conf":
        (tmp_path / "amf.conf").write_text(block.text)
    elif "fence:" in text:
        (tmp_path / "amf.conf").write_text("service web {\n    run = /bin/true\n}\n")
    on = replace(machine("alpha", addresses_of(text + NODES)), read_key=lambda path: bytes(range(256)))
    assert all_messages(load(str(tmp_path / "corosync.conf"), {}), on) == []


def test_manual_has_examples() -> None:
    assert len(CONFIGURATIONS) > 10
