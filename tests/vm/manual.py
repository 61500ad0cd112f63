"""Takes configurations from the operators' manual, and adapts them to the lab."""

from __future__ import annotations

import contextlib
import re
from collections.abc import Iterator

from tests.harness.pages import ROOT, blocks
from tests.vm.lab import NO_REAL_TIME, SLOW_TOTEM, Lab

CONTAINER_IMAGE = """
mkdir -p /tmp/image/bin
cp /bin/busybox /tmp/image/bin/
ln -s busybox /tmp/image/bin/sh
printf '#!/bin/busybox sh\\ntrap exit TERM\\n/bin/busybox sleep 9999 &\\nwait\\n' >/tmp/image/bin/serve
chmod +x /tmp/image/bin/serve
tar -c -C /tmp/image . | podman import --change 'CMD=["/bin/serve"]' - localhost/shop
systemctl start podman.socket
"""
"""Creates the image that the recipe for containers runs."""


def example(page: str, start: str) -> str:
    """Return the page's first code block that has a line with that start."""
    found = blocks([ROOT / "docs" / "operating" / f"{page}.md"])
    return next(block.text for block in found if re.search(f"^ *{re.escape(start)}", block.text, re.M))


def replaced(text: str, old: str, new: str) -> str:
    """Replace a part of an example, and assert that the example still has it."""
    assert old in text, f"{old!r} is not in:\n{text}"
    return text.replace(old, new)


def cluster_with_fencing() -> str:
    """Return the corosync.conf for two nodes with the lab's fence device."""
    nodes, found, _ = example("quorum-device", "model: net").partition("quorum {")
    assert found
    pair = nodes + "quorum {\n    provider: corosync_votequorum\n    two_node: 1\n}\n"
    cluster = re.sub(r"name: (alpha|beta)\n", r"\g<0>fence: plug=\1\n", pair)
    return _for_emulation(cluster) + "amf {\n    fence: fence_lab\n}\n"


def cluster_with_quorum_device() -> str:
    """Return the corosync.conf for two nodes with the device of `quorum_device`."""
    cluster = replaced(example("quorum-device", "model: net"), "timeout: 5000", "timeout: 15000")
    return _for_emulation(replaced(cluster, "host: witness", "host: 192.0.2.254\ntls: off"))


@contextlib.contextmanager
def quorum_device(lab: Lab) -> Iterator[None]:
    """Run corosync-qnetd on the host's side of the bridge."""
    files = f"lock_file={lab.directory}/qnetd.pid,local_socket_file={lab.directory}/qnetd.socket"
    arguments = ["corosync-qnetd", "-f", "-s", "off", "-S", files]
    with lab.switch.spawn(arguments, lab.directory / "qnetd.log", ()) as server:
        try:
            yield
        finally:
            server.kill()


def _for_emulation(cluster: str) -> str:
    return replaced(cluster, "version: 2\n", "\n".join(("version: 2", *SLOW_TOTEM, ""))) + NO_REAL_TIME
