"""Reloads the configuration, and applies it to the transport and the log.

`read()` runs in a separate thread, so that files, DNS and parsing do not delay the token. `take_effect()`
runs in the event loop, after the executive has applied its part.
"""

from __future__ import annotations

import os
from collections.abc import Callable, Mapping, Sequence
from contextlib import suppress
from dataclasses import dataclass, field, replace
from ipaddress import ip_address

from aisexec.config.changes import Change, Effect, changes
from aisexec.config.keys import configuration_keys
from aisexec.config.live_logging import live_logging
from aisexec.config.live_totem import live_totem, written_keys
from aisexec.config.load import Loaded, as_bytes, file_paths, load
from aisexec.config.machine import this_machine
from aisexec.config.model import Effective, Network, PeerName
from aisexec.config.objections import searching_files, searching_prerequisites, strictly_effective
from aisexec.config.peer_names import known_addresses, usable_address, with_address
from aisexec.config.resolver import IPAddress
from aisexec.config.store_pause import pause_key
from aisexec.config.types.findings import Finding
from aisexec.config.types.options import AMF_CONF, ConfigResult, ExecutiveOptions, FileTask, Reconfiguration
from aisexec.diagnostics.log import LogError, Logger
from aisexec.exit_codes import ExitCode
from aisexec.host import config_files
from aisexec.icmap import Icmap, Value
from aisexec.loop.compared import compared_settings
from aisexec.loop.lookups import Lookups
from aisexec.net._libcrypto import LibcryptoError
from aisexec.net.base import Transport
from aisexec.net.interfaces import interface_addresses
from aisexec.net.knet.keys import make_seal
from aisexec.net.knet.settings import KnetSettings
from aisexec.totem.settings import Settings
from aisexec.totem.types import LOG_ERR, LOG_NOTICE, LOG_WARNING

CHANGES_LOGGED_MAX = 200
"""The maximum number of changed keys that a reload logs individually."""

FIXED_KEYS = frozenset(
    {
        "totem.version", "totem.threads", "totem.ip_version", "totem.ip_dscp", "totem.rrp_mode",
        "totem.netmtu",
        "totem.transport", "totem.cluster_name", "totem.secauth", "totem.crypto_cipher",
        "totem.crypto_hash", "totem.crypto_model", "totem.keyfile", "totem.key", "quorum.provider",
        "system.move_to_root_cgroup", "system.allow_knet_handle_fallback", "system.sched_rr",
        "system.priority", "system.qb_ipc_type", "system.state_dir",
    }
)  # fmt: skip
"""The cmap keys that keep their value until a restart, as long as they remain in the file."""

KNET_CRYPTO_KEYS = frozenset(
    f"totem.{key}" for key in ("secauth", "crypto_cipher", "crypto_hash", "crypto_model", "keyfile", "key")
)
"""The FIXED_KEYS that a reload can change after all when the transport is knet."""


@dataclass(frozen=True, slots=True)
class ActiveConfig:
    """A configuration and the files from which it was read."""

    loaded: Loaded
    config: Effective
    path: str
    """The main file's absolute path; the daemon changes its working directory after it starts."""
    keys: Mapping[str, Value] = field(default_factory=dict)
    """The cmap keys that come from the files."""


class Reloader:
    """Holds the current configuration and switches to a new one on a reload."""

    def __init__(
        self,
        active: ActiveConfig,
        options: Callable[[Effective], ExecutiveOptions],
        transport: Transport,
        logger: Logger,
        begin_programs: Callable[[], object] = lambda: None,
    ) -> None:
        """`begin_programs` starts the guard. It is called after each reload that finds an amf.conf."""
        keys = configuration_keys(active.loaded, active.config)
        self._active = replace(active, keys=keys)
        self._started_with = active.loaded.root
        self._options = options
        self._transport = transport
        self._on_knet = active.config.network.knet is not None
        self._logger = logger
        self._begin_programs = begin_programs
        self._blocks_unlisted = active.config.network.block_unlisted_ips
        self._lookups = Lookups(lambda: {peer.name for peer in self._unresolved()}, self._resolved)
        self._on_addresses: Callable[[ExecutiveOptions], None] = lambda options: None
        self._unusable: dict[PeerName, str] = {}
        """Why the last answer for an unresolved name was not used, so that each reason is logged once."""

    def start(self, on_addresses: Callable[[ExecutiveOptions], None]) -> None:
        """Keep looking up the names that do not resolve. `on_addresses` gets the completed options."""
        self._on_addresses = on_addresses
        self._look_up()

    def stop(self) -> None:
        """End the lookups."""
        self._lookups.stop()

    def _unresolved(self) -> list[PeerName]:
        return [peer for peer in self._active.config.peer_names if not peer.address]

    def _look_up(self) -> None:
        self._unusable.clear()
        for peer in self._unresolved():
            self._log(LOG_WARNING, f"The name {peer.name} does not resolve. The daemon keeps trying it.")
        self._lookups.start()

    def _resolved(self, answers: Mapping[str, list[IPAddress]]) -> None:
        """Give the transport and the services the addresses of names that were unresolved."""
        config = self._active.config
        for peer in self._unresolved():
            if not answers.get(peer.name):
                continue
            try:
                address = usable_address(config.network, peer, answers[peer.name])
            except ValueError as error:
                if self._unusable.get(peer) != str(error):
                    self._unusable[peer] = str(error)
                    self._log(LOG_WARNING, f"The name {peer.name} resolves, but {error}. Correct its entry.")
                continue
            config = with_address(config, peer, address)
            self._log(LOG_NOTICE, f"The name {peer.name} now resolves to {address}.")
        if config is not self._active.config:
            self._active = replace(self._active, config=config)
            self._on_addresses(self._options(config))
            self._reconfigure_network(config.network, self._blocks_unlisted)

    def read(self) -> ConfigResult:
        """Read the files, and check them against this machine and the fixed settings. Never raises."""
        return self._check(*self._load({}))

    def carry_out(self, task: FileTask) -> ConfigResult:
        """Like `read`, with the task's files. If the daemon could start with them, write them or try to."""
        paths = file_paths(self._active.path)
        strict = [paths[name] for name in task.strict]
        loaded, config = self._load(task.files, strict, searches=not task.installs)
        result = self._check(loaded, config)
        if config is None:
            return result
        for name in self._writing_order(task):
            try:
                if task.installs:
                    previous = as_bytes(task.previous.get(name))
                    is_private = name == AMF_CONF  # any of its commands and URLs can have a secret
                    config_files.install(
                        paths[name], as_bytes(task.files[name]), previous, is_private=is_private
                    )
                else:
                    config_files.rehearse(paths[name], as_bytes(task.files[name]))
            except OSError as error:
                return ConfigResult((f"{paths[name]}: cannot write the file: {error.strerror}",), None)
        if task.installs or (new := result.reconfiguration) is None:
            return result._replace(is_installed=task.installs)
        warning = "the file has edits that were never loaded; a copy of it will be kept"
        edited = [
            Finding(paths[name], 0, warning, is_warning=True)
            for name, text in task.files.items()
            if config_files.is_other_than(
                paths[name], map(as_bytes, (text, self._active.loaded.texts.get(name)))
            )
        ]
        return result._replace(reconfiguration=replace(new, warnings=(*new.warnings, *edited)))

    def _writing_order(self, task: FileTask) -> list[str]:
        """Order the files so that the daemon can start after a crash between the two writes, if possible.

        Otherwise amf.conf may name a node that nodelist lacks.
        """
        if not task.installs or len(task.files) < 2:
            return list(task.files)
        is_amf_first = self._load({AMF_CONF: task.files[AMF_CONF]})[1] is not None
        return sorted(task.files, key=lambda name: (name == AMF_CONF) != is_amf_first)

    def _load(
        self, replaced: Mapping[str, str | None], strict: Sequence[str] = (), *, searches: bool = False
    ) -> tuple[Loaded, Effective | None]:
        loaded, machine = load(self._active.path, replaced=replaced), this_machine(interface_addresses())
        if file_paths(self._active.path)[AMF_CONF] in strict:
            machine = searching_files(machine)
        elif searches:
            machine = searching_prerequisites(machine)
        resolve, known = machine.resolve_peer or machine.resolve, known_addresses(self._active.config)

        def resolve_or_keep(name: str) -> list[IPAddress]:
            return resolve(name) or ([ip_address(known[name])] if name in known else [])

        machine = replace(machine, resolve_peer=resolve_or_keep)
        return loaded, strictly_effective(loaded, machine, strict)

    def _check(self, loaded: Loaded, config: Effective | None) -> ConfigResult:
        before = self._active
        if config is None:
            return ConfigResult(tuple(error.finding() for error in loaded.errors), None)
        if config.network.knet is not None and config.network.knet.crypto is not None:
            with suppress(LibcryptoError):
                # Load the library now, so that enabling encryption does not delay the token.
                make_seal(config.network.knet.crypto, os.urandom)
        wrong = _moved(before, loaded, config) + _lost_log(before, loaded, config)
        if wrong:
            return ConfigResult(tuple(wrong), None)
        keys = _keys(before.keys, loaded, config)
        world = ActiveConfig(loaded, config, before.path, keys)
        options = replace(self._options(config), path=before.path, files=loaded.texts)
        options = replace(options, path_warning=loaded.path_warning)
        found = self._changes(before.loaded, loaded)
        warnings = [warning.finding() for warning in loaded.warnings]
        warnings += [change.finding() for change in found if change.effect.is_warning]
        at_once = tuple(change.finding() for change in found if not change.effect.is_warning)
        acceptable: dict[Finding | str, str] = {one.finding(): one.key for one in loaded.warnings if one.key}
        new = Reconfiguration(config.totem, options, keys, world, {}, tuple(warnings), at_once, acceptable)
        new = replace(new, disks=config.disks)
        return ConfigResult((), replace(new, compared=compared_settings(loaded, config, new)))

    def _changes(self, before: Loaded, after: Loaded) -> list[Change]:
        """Return all changes since the start that wait for a restart, and the others since `before`."""
        since_start, since_before = changes(self._started_with, after.root), changes(before.root, after.root)
        waiting = [change for change in since_start if change.effect is Effect.RESTART]
        return waiting + [change for change in since_before if change.effect is not Effect.RESTART]

    def take_effect(self, world: object) -> list[str]:
        """Reconfigure the transport and the log, and log each change. Return the transport's failures."""
        assert isinstance(world, ActiveConfig)
        before, config = self._active, world.config
        known = known_addresses(before.config)
        for peer in world.config.peer_names:
            if not peer.address and peer.name in known:  # it was resolved after the files were read
                config = with_address(config, peer, known[peer.name])
        if config is not world.config:
            self._on_addresses(self._options(config))
        self._active, network = replace(world, config=config), config.network
        failures = self._reconfigure_network(network, network.block_unlisted_ips)
        for line in failures:
            self._log(LOG_ERR, line)
        try:
            self._logger.reconfigure(world.config.logging)
        except LogError as error:
            self._log(LOG_ERR, f"{error.text} The logging settings were not changed.")
        if world.loaded.amf is not None:
            self._begin_programs()
        for priority, what in report(world.loaded, self._changes(before.loaded, world.loaded)):
            self._log(priority, what)
        self._look_up()
        return failures

    def _reconfigure_network(self, network: Network, block_unlisted_ips: bool) -> list[str]:
        """Reconfigure the transport and return its failures. A change of transport needs a restart."""
        self._blocks_unlisted = block_unlisted_ips
        settings = network.knet if self._on_knet else network
        if settings is None:
            return []
        return self._transport.reconfigure(replace(settings, block_unlisted_ips=block_unlisted_ips))

    def _log(self, priority: int, text: str) -> None:
        self._logger.log("CFG", priority, text)

    def totem_keys_changed(self, map: Icmap) -> Settings | None:
        """Return Totem's settings after a client changed totem.* keys in cmap, or None if invalid."""
        config = self._active.config
        found = live_totem(written_keys(map), len(config.nodes))
        for problem in found.problems:
            priority = LOG_WARNING if problem.warning else LOG_ERR
            self._log(priority, f"Problem with a value set in cmap: {problem.what}")
        if found.settings is None:
            self._log(LOG_ERR, "Totem's timeouts and limits were not changed.")
            return None
        pause = pause_key(self._active.loaded.values, replace(config, totem=found.settings))
        for key, value in {**found.keys, **pause}.items():
            map.set(key, value)
        self._reconfigure_network(config.network, found.block_unlisted_ips)
        return found.settings

    def logging_keys_changed(self, map: Icmap) -> None:
        """Apply the logging.* keys that a client changed in cmap. Invalid ones are logged and ignored."""
        written = {key: value for key in map.keys("logging.") if (value := map.get(key)) is not None}
        logging, problems = live_logging(written, this_machine(interface_addresses()))
        for problem in problems[:CHANGES_LOGGED_MAX]:
            self._log(LOG_WARNING, f"Problem with a value set in cmap: {problem.where.file}: {problem.what}")
        try:
            self._logger.reconfigure(logging)
        except LogError as error:
            self._log(LOG_ERR, f"{error.text} The logging settings were not changed.")


def report(loaded: Loaded, found: list[Change]) -> list[tuple[int, str]]:
    """Return the log lines for a reload: a summary, each change, and each warning about the new file.

    Changes that wait for a restart are repeated at every reload.
    """
    now = sum(change.effect in (Effect.NOW, Effect.OTHERS) for change in found)
    agreed = sum(change.effect is Effect.AGREED for change in found)
    soon = f" {agreed} within a lease," if agreed else ""
    later = sum(change.effect is Effect.RESTART for change in found)
    lines = [
        (
            LOG_NOTICE,
            f"Configuration reloaded from {loaded.path}; changes: {now} in force now,{soon}"
            f" {later} after a restart, {len(found) - now - agreed - later} without effect; 0 errors,"
            f" {len(loaded.warnings)} warnings",
        )
    ]
    for change in found[:CHANGES_LOGGED_MAX]:
        priority = LOG_WARNING if change.effect.is_warning else LOG_NOTICE
        lines.append((priority, str(change)))
    if len(found) > CHANGES_LOGGED_MAX:
        lines.append((LOG_NOTICE, f"and {len(found) - CHANGES_LOGGED_MAX} more"))
    lines += [(LOG_WARNING, str(warning)) for warning in loaded.warnings]
    return lines


def _keys(old: Mapping[str, Value], loaded: Loaded, config: Effective) -> dict[str, Value]:
    """Return the cmap keys as corosync has them after a reload.

    A key that cannot change at run time keeps its old value, or stays absent. The bindnetaddr that was
    derived at start is removed.
    """
    keys = configuration_keys(loaded, config)
    fixed = FIXED_KEYS if config.network.knet is None else FIXED_KEYS - KNET_CRYPTO_KEYS
    for key in fixed & keys.keys():
        if key in old:
            keys[key] = old[key]
        else:
            del keys[key]
    if not any(link.given("bindnetaddr") for link in loaded.values.one("totem").all("interface")):
        keys.pop("totem.interface.0.bindnetaddr", None)
    return keys


def _lost_log(before: ActiveConfig, loaded: Loaded, config: Effective) -> list[Finding]:
    """Return an error for a log file without a directory if the logging section has changed."""
    if config.logging == before.config.logging:
        return []
    lost = (problem for problem in loaded.warnings if problem.exit_code is ExitCode.LOG_CONFIG_READ)
    return [replace(problem, warning=False).finding() for problem in lost]


def _moved(before: ActiveConfig, loaded: Loaded, config: Effective) -> list[Finding]:
    """Return an error for each remaining node whose address has changed, and for a change of this nodeid."""
    old, new = before.config.network, config.network
    wrong = []
    where = loaded.values.one("nodelist").where
    if new.nodeid != old.nodeid:
        text = f"this node's nodeid has changed from {old.nodeid} to {new.nodeid}"
        wrong.append(Finding(*where, f"{text}; restart the daemon to change it"))
    if bool(new.members) != bool(old.members):
        what = "added" if new.members else "removed"
        wrong.append(Finding(*where, f"the nodelist has been {what}; restart the daemon to change that"))
    if old.knet is not None:
        return wrong if new.knet is None else wrong + _moved_links(old.knet, new.knet, loaded)
    sections = {node.value("nodeid"): node for node in loaded.values.one("nodelist").all("node")}
    for nodeid, address in new.members.items():
        known = old.members.get(nodeid)
        if known and address and known != address:
            node = sections.get(nodeid)
            line = where if node is None else node.where_of("ring0_addr")
            text = (
                f"node {nodeid} has another address, {address} instead of {known}; remove the"
                " node from the nodelist, reload, and add it with its new address"
            )
            wrong.append(Finding(*line, text))
    return wrong


def _moved_links(old: KnetSettings, new: KnetSettings, loaded: Loaded) -> list[Finding]:
    """Return an error for each changed address on a remaining link, and if no link remains."""
    known = {(link.number, nodeid): at for link in old.links for nodeid, at in link.addresses.items()}
    nodelist = loaded.values.one("nodelist")
    sections = {node.value("nodeid"): node for node in nodelist.all("node")}
    wrong = []
    for link in new.links:
        for nodeid, address in link.addresses.items():
            before = known.get((link.number, nodeid), address)
            if before and address and before != address:
                line = sections[nodeid].where_of(f"ring{link.number}_addr")
                text = (
                    f"new config has different address for link {link.number} (addr changed from"
                    f" {before} to {address}). Internal value was NOT changed; remove the link (or the node)"
                    " on all nodes, reload, add it with its new address, and reload again"
                )
                wrong.append(Finding(*line, text))
    if not {link.number for link in old.links} & {link.number for link in new.links}:
        text = "all links would be replaced; add the new links, reload, then remove the old ones"
        wrong.append(Finding(*nodelist.where, text))
    return wrong
