"""Name the command that a user has probably meant. A suggestion is never run."""

from __future__ import annotations

from collections.abc import Collection, Mapping, Sequence
from difflib import get_close_matches
from typing import Final

_OURS: Final[Mapping[str, Sequence[str]]] = {
    "status": ("cluster status", "endpoint", "quorum", "service status", "resource status"),
    "init": ("cluster setup",),
    "config show": ("config view", "config get", "cluster cib", "resource config"),
    "config apply FILE": ("create", "edit", "config edit", "resource create", "service create", "constraint"),
    "config check": ("cluster verify", "config validate"),
    "service --help": ("resource",),
    "service list": ("get pods", "get services"),
    "service show SERVICE": ("describe", "service describe"),
    "service history": ("events", "get events"),
    "service start SERVICE": ("resource enable", "service enable"),
    "service stop SERVICE": ("resource disable", "service disable"),
    "service restart SERVICE": ("resource restart", "rollout restart"),
    "service move SERVICE NODE": (
        "resource move", "service migrate",
        "failover", "service failover", "switchover", "service switchover",
    ),
    "service clear SERVICE": ("resource cleanup", "service cleanup"),
    "node list": ("get nodes", "member", "node status"),
    "node standby NODE": ("drain", "cordon", "node drain", "node cordon"),
    "node unstandby NODE": ("uncordon", "node uncordon", "node online"),
    "node add": ("member add",),
    "node remove NODE": ("member remove", "node delete"),
    "node fence NODE": ("stonith fence",),
    "node confirm-off NODE": ("stonith confirm",),
    "node --help": ("stonith", "cluster node"),
    "maintenance on": ("node maintenance", "resource unmanage", "service unmanage"),
    "maintenance off": ("node unmaintenance", "resource manage", "service manage"),
    "kv list PREFIX": ("kv get --prefix", "kv list --prefix", "kv ls"),
    "kv list --keys-only PREFIX": ("kv get --keys-only",),
    "kv get --raw KEY": ("kv get --print-value-only",),
    "kv put KEY VALUE": ("kv set",),
    "kv del KEY": ("kv delete", "kv rm"),
    "kv compare-and-swap": ("txn", "kv txn"),
    "kv lease list": ("kv lease timetolive",),
    "kv lease renew LEASE": ("lease keep-alive", "kv lease keep-alive"),
    "state backup FILE": ("snapshot", "kv snapshot"),
    "state restore FILE": ("snapshot restore",),
}  # fmt: skip

FOREIGN: Final = {theirs: ours for ours, typed in _OURS.items() for theirs in typed}
"""What users of pcs, patronictl, kubectl and etcdctl type, and our command for it."""

SIMILARITY_MIN: Final = 0.75
"""Two swapped letters in a word of four reach this. difflib's default also accepts unrelated words."""

LOGS: Final = (
    "On the service's node, `journalctl -t SERVICE` shows the output of its programs, and"
    " `journalctl -u UNIT` that of a unit. `aisctl service history` lists the cluster's events."
)


def for_command(group: str, typed: Sequence[str], commands: Collection[str]) -> str:
    """Return a sentence about `typed`, whose first word is no command of `group`, or "" if nothing fits."""
    if group in ("", "service") and typed[0] in ("log", "logs"):
        return LOGS
    for count in (2, 1):
        if sentence := _equivalent([*group.split(), *typed[:count]]):
            return sentence
    prefix, word = f"{group} ".lstrip(), typed[0].lower()
    below = [words for words in commands if words.startswith(prefix)]
    own = [name for words in below if " " not in (name := words.removeprefix(prefix))]
    found = [prefix + word] if word in own else []
    found = found or [words for words in below if words.endswith(f" {word}")]  # its group was left out
    found = found or [prefix + name for name in own if name.startswith(word) and word]
    alike = [name for name in own if name[0] == word[:1]]  # "export" is no typo of "report"
    found = found or [prefix + name for name in get_close_matches(word, alike, 1, SIMILARITY_MIN)]
    names = " or ".join(f"`aisctl {words}`" for words in found)
    return f"Did you mean {names}?" if found else ""


def for_option(command: str, option: str) -> str:
    """Return a sentence about an option that `command` lacks, or "". click names the similar options."""
    return _equivalent([*command.split(), option])


def _equivalent(words: Sequence[str]) -> str:
    ours = FOREIGN.get(" ".join(words))
    return f"Use `aisctl {ours}`." if ours else ""
