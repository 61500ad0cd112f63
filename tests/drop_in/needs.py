"""Checks whether this machine has the software that the drop-in tests run on top of the daemon."""

from __future__ import annotations

import shutil

from tests.harness import needs

SERVERS = {"systemctl": "systemd", "sshd": "openssh-server", "ssh-keygen": "openssh-client"}
"""The commands that every machine with systemd services needs, with their Debian packages."""

COMMANDS = {
    "pacemaker": {"pacemakerd": "pacemaker", "crm_mon": "pacemaker-cli-utils"},
    "qdevice": {
        "corosync-qdevice": "corosync-qdevice",
        "corosync-qnetd": "corosync-qnetd",
        "certutil": "libnss3-tools",
    },
    "pcs": {**SERVERS, "pcs": "pcs", "pcsd": "pcs", "pacemakerd": "pacemaker"},
    "crmsh": {**SERVERS, "crm": "crmsh", "ping": "iputils-ping", "pacemakerd": "pacemaker"},
    "notifyd": {
        **SERVERS,
        "corosync-notifyd": "corosync-notifyd",
        "snmptrapd": "snmptrapd",
        "dbus-daemon": "dbus",
        "dbus-monitor": "dbus",
    },
    "exporter": {**SERVERS, "ha_cluster_exporter": "prometheus-hacluster-exporter"},
    "report": {**SERVERS, "crm_report": "pacemaker-cli-utils", "pacemakerd": "pacemaker"},
    "sbd": {**SERVERS, "sbd": "sbd", "pacemakerd": "pacemaker"},
    "booth": {**SERVERS, "boothd": "booth", "booth": "booth", "pacemakerd": "pacemaker"},
}
"""The required commands and their Debian packages, for each subject of a test."""


def missing(what: str, mix: str) -> str:
    """Return why this test cannot run here, or "" if it can. corosync's tools are always required."""
    reason = needs.missing(mix + "s")
    if reason:
        return reason
    packages = {package for command, package in COMMANDS[what].items() if shutil.which(command) is None}
    return f"needs packages: {' '.join(sorted(packages))}" if packages else ""
