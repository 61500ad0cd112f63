"""Suggest the amf.conf key for a key taken from Pacemaker, keepalived, systemd or a compose file."""

from __future__ import annotations

from collections.abc import Collection, Mapping
from typing import Final

from aisexec.config.amf.building import Builder
from aisexec.config.amf.grammar import Item

FOREIGN_NAMES: Final[Mapping[str, str]] = {
    "address": "ip ipaddr ipaddress vip virtual_ip virtual_ipaddress virtualip addr",
    "address_probe": "arp_probe arp_check dad duplicate_address_detection",
    "agent": "ocf primitive resource",
    "after": "requires require depends depends_on dependency needs order",
    "apart": "anti_colocation anti_affinity not_with without never_with conflicts",
    "check": "healthcheck health monitor test probe",
    "copies": "replicas instances clones clone number count",
    "directory": "workdir workingdirectory working_dir working_directory cwd chdir",
    "environment": "env environ",
    "every": "interval period",
    "failback": "preempt preempt_delay auto_failback fail_back",
    "failure_timeout": "failure-timeout startlimitintervalsec",
    "limits": "limit ulimit ulimits limitnofile nofile",
    "migration_threshold": "migration-threshold max_failures max_restarts startlimitburst",
    "mount": "disk device fs filesystem volume volumes",
    "node_checks": "track_script track_interface track_file ping ethmonitor",
    "nodes": "node host hosts on prefer location",
    "on_active": "notify_master",
    "on_change": "notify",
    "on_failed": "notify_fault",
    "on_standby": "notify_backup",
    "on_stopped": "notify_stop",
    "prepare": "execstartpre pre_start start_pre before init",
    "run": "command cmd exec execstart program start_command binary",
    "standby": "promotable promote master primary secondary slave hot_standby",
    "start": "timeout start_timeout timeoutstartsec",
    "stop": "stop_timeout timeoutstopsec stop_command execstop kill",
    "unit": "systemd systemd_unit",
    "with": "colocation together beside same_node",
}
"""The names that other systems use, keyed by the amf.conf key."""
OWN_KEY: Final = {word: key for key, words in FOREIGN_NAMES.items() for word in words.split()}

NETWORK_DEVICE: Final = ("dev", "device", "iface", "interface", "nic")
"""The names that other systems use for the device of a virtual IP. `device` may also be a disk."""

NEEDLESS: Final[Mapping[str, str]] = {
    "restart": "a program that exits is always restarted",
    "disabled": "to keep a service stopped, write 'enabled = no'",
    "target-role": "to keep a service stopped, write 'enabled = no'",
    "nopreempt": "a service fails back only if it has a 'failback' line",
    "resource-stickiness": "a service fails back only if it has a 'failback' line",
    "type": "the key of the step, such as 'run' or 'unit', gives its type",
    "name": "the name follows the word 'service'",
}


def refuse(item: Item, known: Collection[str], builder: Builder) -> None:
    """Report an unknown line in a service, with the most helpful hint available."""
    key, colon, value = item.key.partition(":")
    meant = OWN_KEY.get(key.strip().lower(), key.strip())
    if colon and not item.value and meant in known:
        builder.problems.error(item.where, f"{item.key!r} has no '='", f"write {meant} = {value.strip()}")
    elif item.key.lower() in NETWORK_DEVICE and not any(letter in item.value for letter in "/= "):
        what = f"unknown key {item.key!r}: the network device follows the virtual IP"
        builder.problems.error(item.where, what, f"write address = ADDRESS/PREFIX {item.value or 'DEVICE'}")
    elif item.key.lower() == "probe" and item.value.lower() in ("no", "off", "false"):
        what = f"{item.key!r} is called 'address_probe' here"
        builder.problems.error(item.where, what, "write address_probe = no")
    elif item.key.lower() in OWN_KEY:
        is_half = meant == "mount" and len(item.value.split()) < 2
        write = "write mount = DEVICE DIRECTORY" if is_half else f"write {meant} = {item.value}"
        builder.problems.error(item.where, f"{item.key!r} is called {meant!r} here", write)
    elif item.key.lower() in NEEDLESS:
        why = NEEDLESS[item.key.lower()]
        builder.problems.error(item.where, f"unknown key {item.key!r}: {why}", "remove it")
    else:
        builder.unknown(item, known)
