"""The plan's verbs for what operators do, and for the faults that last until they are repaired.

The operator does one chore at a time, so a chore may begin later than planned. A chore that is impossible by
then is left out, and its command may be refused.
"""

from __future__ import annotations

from collections.abc import Callable
from typing import Final

from aisexec.config.types.options import COROSYNC_CONF
from aisexec.journal.backup import NUMBER, pack_backup
from aisexec.journal.recovery import recover
from aisexec_tools.common import stored
from aisexec_tools.sim.operations import database_faults, files
from aisexec_tools.sim.operations.logbook import Risk
from aisexec_tools.sim.operations.machines import ConfiguredNode, Site
from aisexec_tools.sim.operations.terminal import Terminal
from aisexec_tools.sim.plans.plan import PlanError, Step, parameters

STOP_TIMEOUT: Final = 30.0
"""Seconds for which the operator waits for `systemctl stop corosync`."""

NOTICED_AFTER: Final = 0.5
"""Seconds between a daemon's exit and the operator's next command."""


class Chores:
    """Has a method for each verb of OPERATOR_VERBS."""

    def __init__(self, site: Site, terminal: Terminal) -> None:
        self._site, self._terminal = site, terminal
        self._backup: tuple[dict[bytes, bytes | bytearray], dict[str, bytes]] | None = None
        """The journal's entries, and the small files."""

    def prepare(self, step: Step) -> Callable[[], None]:
        """Return the action of a step. Raises PlanError."""
        arguments: list[object] = []
        for name, word in zip(parameters(step.verb), step.arguments, strict=True):
            is_node = name in ("NODE", "MEMBER")
            is_valid = word in name.split("|") or (name == "SECONDS" and word.replace(".", "", 1).isdigit())
            value = self._site.named(word) if is_node else word if is_valid else None
            if value is None:
                raise PlanError(f"step '{step}': {word} is not {'in the plan' if is_node else name}")
            arguments.append(value)

        def act() -> None:
            self._site.mark(None, "fault", " ".join((step.verb, *step.arguments)))
            self._site.history.steps.append((self._site.now, step.verb, step.arguments))
            getattr(self, step.verb.replace("-", "_"))(*arguments)

        return act

    def _accept_risk(self, what: str) -> None:
        self._site.history.logbook.append(Risk(self._site.now, what))

    def spare(self, node: ConfiguredNode) -> None:
        """Do nothing, because the verb has taken effect when the site was built."""

    def voter(self, node: ConfiguredNode, kind: str) -> None:
        """Do nothing, because the verb has taken effect when the site was built."""

    # Faults and repairs.

    def destroy(self, node: ConfiguredNode) -> None:
        self._site.do(node.destroy)

    def cable(self, node: ConfiguredNode, state: str) -> None:
        node.is_isolated = state == "out"

    def space(self, node: ConfiguredNode, state: str) -> None:
        node.set_full(state == "full")

    def board(self, node: ConfiguredNode, state: str) -> None:
        self._site.set_fence_broken(node.nodeid, state == "broken")

    def reinstall(self, node: ConfiguredNode) -> None:
        if node.can_start:
            self._site.do(node.replace_disk)
            self._site.wait(NOTICED_AFTER)  # its programs end only if they find the machine off
            self._site.do(node.start)
            # The node can neither copy the data of a removed node, nor know that it should wait for it.
            destroyed = {one.nodeid for one in self._site.machines.values() if one.is_destroyed}
            self._site.history.disks_lost |= destroyed.difference(node.listed)

    def database(self, node: ConfiguredNode, fault: str, seconds: str) -> None:
        def inject() -> None:
            for server in node.databases.values():
                self._site.later(float(seconds), database_faults.inject(server, fault))

        self._site.do(inject)

    # Commands.

    def standby(self, node: ConfiguredNode, switch: str) -> None:
        word = "standby" if switch == "on" else "unstandby"
        if here := node if node.up else next(iter(self._site.running), None):
            self._terminal.run(here, "aisctl", "node", word, node.name)

    def move(self, node: ConfiguredNode, target: ConfiguredNode) -> None:
        if node.up:
            self._terminal.run(node, "aisctl", "service", "move", files.DATABASE, target.name)

    def maintenance(self, node: ConfiguredNode, switch: str) -> None:
        if node.up:
            self._terminal.run(node, "aisctl", "maintenance", switch)

    def expect(self, node: ConfiguredNode) -> None:
        machines = self._site.machines
        members = node.executive.totem.core.memb if node.up else ()
        if members and all(machines[one].is_destroyed for one in node.listed if one not in members):
            self._terminal.run(node, "corosync-quorumtool", "-e", str(len(members)))

    def _may_edit(self, node: ConfiguredNode) -> bool:
        """Return False for a voter whose corosync.conf differs, because all nodes would get that file.

        aisctl shows what that changes, and the operator would not confirm it.
        """
        return node.up and self._site.voters.get(node.nodeid) not in ("disabled", "no-fence")

    def may_set_up(self, node: ConfiguredNode, new: ConfiguredNode) -> bool:
        """Return True if `new` is a working machine without files, which can get those of `node`."""
        return self._may_edit(node) and not (new.texts or new.is_destroyed)

    def add(self, node: ConfiguredNode, new: ConfiguredNode) -> None:
        if not self.may_set_up(node, new):
            return
        word = f"{new.name}={files.address_of(new.nodeid)}"
        if not self._terminal.run(node, "aisctl", "node", "add", word, "--nodeid", str(new.nodeid)).status:
            self.set_up(node, new)

    def set_up(self, node: ConfiguredNode, new: ConfiguredNode) -> None:
        """Take the manual's steps that follow `aisctl node add`."""
        if files.FENCE in (text := node.texts[COROSYNC_CONF]):
            given = {COROSYNC_CONF: files.with_fence_devices(text)}
            self._terminal.run(node, "aisctl", "config", "apply", COROSYNC_CONF, given=given)
        new.texts, voters = dict(node.texts), self._site.voters
        if voters:  # amf.conf then names the services' nodes, so the new one only votes
            voters[new.nodeid] = voters.get(node.nodeid, "same")
        self._site.do(new.start)

    def remove(self, node: ConfiguredNode, old: ConfiguredNode) -> None:
        if not self._may_edit(node) or node is old or old.nodeid not in node.listed:
            return
        self._site.do(old.leave)
        self._site.wait(STOP_TIMEOUT, lambda: not old.up)
        self.destroy(old)
        self._site.wait(NOTICED_AFTER)
        self._accept_risk(f"the removal of {old.name}")
        listed = [self._site.named(str(nodeid)) for nodeid in sorted(node.listed) if nodeid != old.nodeid]
        dead = [one.name for one in listed if one is not None and one.is_destroyed]
        # As the manual says, the dead nodes are removed together if the others would have no quorum.
        more = dead if len(listed) > 2 and 2 * len(dead) >= len(listed) else []
        self._terminal.run(node, "aisctl", "node", "remove", old.name, *more)

    # Backups. `aisctl state backup` and `restore` need a real state directory, so these follow them.

    def backup(self, node: ConfiguredNode) -> None:
        if node.up and (entries := recover(node.disk.peek()).entries):
            self._backup = entries, {name: node.disk.load(name) for name in stored.SMALL_FILES}

    def restore(self, disks: str) -> None:
        if self._backup is None:
            return
        site, (entries, small_files) = self._site, self._backup
        nodes = [one for one in site.machines.values() if one.can_start]
        for node in nodes:
            site.do(node.leave)
        site.wait(STOP_TIMEOUT, lambda: not site.running)
        self._accept_risk("the restore of a backup")
        for node in nodes:
            site.do(node.replace_disk if disks == "new" else node.power_off)
            node.set_full(False)
            with self._terminal.clock():
                restored = stored.restored_journal(entries)
            node.disk.replace_journal(NUMBER, b"".join(pack_backup(restored, site.random.getrandbits(64))))
            for name, saved in small_files.items():
                with self._terminal.clock():
                    content = stored.restored_file(name, node.disk.load(name), saved, ())
                if content:
                    node.disk.store(name, content)
            site.wait(NOTICED_AFTER)
        for node in nodes:
            site.do(node.start)
