"""A service with Pacemaker's Stateful agent, and the file systems that a test node's OCF agents see."""

from __future__ import annotations

from pathlib import Path

from tests.harness.node import Node

STATEFUL_AGENT = Path("/usr/lib/ocf/resource.d/pacemaker/Stateful")

STATEFUL_SERVICE = """
service db {
    agent = ocf:pacemaker:Stateful state=/run/state envfile=/run/environment
    every = 500ms
    stop = 4s
    standby = all
}
"""


def before_daemon(node: Node, script: str) -> None:
    """Run a shell script in the daemon's private mount namespace, each time before the daemon starts."""
    daemon = node.command()
    node.command = lambda: ["sh", "-c", f'{script} && exec "$@"', "sh", *daemon]  # type: ignore[method-assign]


def replace_agent(node: Node, installed: Path, text: str) -> None:
    """Let the node's daemon find a script with this text in place of an installed agent."""
    stand_in = node.directory / installed.name
    stand_in.write_text(text)
    stand_in.chmod(0o755)
    before_daemon(node, f"mount --bind {stand_in} {installed}")


def seen_by(node: Node, path: str | Path) -> Path:
    """Return the path under which a file in the daemon's mount namespace can be read."""
    return Path(f"/proc/{node.pid}/root{path}")
