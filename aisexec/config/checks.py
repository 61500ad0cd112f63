"""Consistency checks that depend only on the file and not on the machine."""

from __future__ import annotations

from aisexec.config.grammar import Section
from aisexec.config.links import check_links
from aisexec.config.network import link_number
from aisexec.config.no_nodelist import check_without_nodelist, has_nodelist
from aisexec.config.problems import Problems
from aisexec.config.schema import Values, keys
from aisexec.config.security import check_crypto


def check_sections(root: Section, problems: Problems) -> None:
    """Report sections that must not be repeated."""
    for section in root.named("nodelist")[1:]:
        # corosync numbers each list's nodes from 0, so a later list would overwrite the earlier one.
        first = root.named("nodelist")[0].where
        what = f"a second nodelist (the first is at {first})"
        problems.error(section.where, what, "merge them into one nodelist")


def check_values(root: Values, problems: Problems) -> None:
    """Report values that contradict each other, and warn about keys that have no effect."""
    check_crypto(root, problems)
    if root.one("totem").value("transport") == "knet":
        check_links(root, problems)
    _check_interfaces(root, problems)
    if has_nodelist(root):
        _note_old_form(root, problems)
    else:
        check_without_nodelist(root, problems)
    _check_durable(root, problems)
    _note_ignored(root, problems)
    _note_ipc(root, problems)


def _check_durable(root: Values, problems: Problems) -> None:
    for name, what in (("ckpt", "checkpoints"), ("msg", "queues")):
        section = root.one(name)
        if section.value("durable") and root.one("quorum").value("provider") is None:
            problems.error(
                section.where_of("durable"),
                f"durable {what} need quorum to determine which nodes have the newest state",
                "add quorum { provider: corosync_votequorum }, with each key on its own line",
            )


def _check_interfaces(root: Values, problems: Problems) -> None:
    totem = root.one("totem")
    sections = totem.all("interface")
    knet = totem.value("transport") == "knet"
    for section in sections:
        link = link_number(section)
        key = "linknumber" if section.given("linknumber") else "ringnumber"
        if link >= 8:
            problems.error(
                section.where_of(key),
                f"interface ring number {link} is bigger than allowed maximum 7",
                "write 'linknumber: 0'",
            )
        elif link > 0 and not knet:
            _further_interface(section, key, link, problems)
        if section.value("knet_link_priority") != 1 and not knet:
            problems.error(
                section.where_of("knet_link_priority"),
                f"can only set link priority on knet transport type for interface {link}",
                "remove it",
            )


def _further_interface(section: Values, key: str, link: int, problems: Problems) -> None:
    if key == "ringnumber":
        # corosync 3 ignores ringnumber and treats such a section as another one for interface 0.
        what = f"ring {link} is not used: redundant rings need transport knet"
        problems.warning(section.where, what, "remove the section")
    elif section.given("bindnetaddr"):
        problems.error(
            section.where,
            f"interface {link}: too many configured interfaces for non-Knet transport",
            "only knet has several interfaces: remove the section",
        )
    else:
        problems.warning(
            section.where, f"interface {link} is used only by transport knet", "remove the section"
        )


def _note_old_form(root: Values, problems: Problems) -> None:
    """Warn about the keys that belong in a file without a nodelist."""
    totem, logging = root.one("totem"), root.one("logging")
    for section in totem.all("interface"):
        if section.given("bindnetaddr"):
            problems.warning(
                section.where_of("bindnetaddr"),
                "interface section bindnetaddr is used together with nodelist",
                "the address in the nodelist is used: remove bindnetaddr",
            )
        if section.all("member"):
            problems.warning(
                section.all("member")[0].where, "member sections are ignored", "write a nodelist instead"
            )
    if totem.given("nodeid"):
        problems.warning(
            totem.where_of("nodeid"),
            "nodeid in totem section is deprecated and ignored",
            "the nodeid from the nodelist, or one derived from the address, is used",
        )
    for section in (root.one("timeout"), totem.one("timeout")):
        if section.written:
            problems.warning(section.where, "section timeout is obsolete", "move its keys to section totem")
    if logging.given("logoutput"):
        problems.warning(
            logging.where_of("logoutput"),
            "logging.logoutput of openais has no effect",
            "write to_stderr, to_logfile and to_syslog",
        )


def _note_ignored(root: Values, problems: Problems) -> None:
    totem = root.one("totem")
    for info in keys():
        if info.section == "totem" and info.change == "ignored" and totem.given(info.key):
            what = f"totem.{info.key} is obsolete and has no effect"
            problems.warning(totem.where_of(info.key), what, "remove it")


def _note_ipc(root: Values, problems: Problems) -> None:
    system, old = root.one("system"), root.one("qb")
    for section, key in ((system, "qb_ipc_type"), (old, "ipc_type")):
        if section.value(key) == "socket":
            problems.warning(
                section.where_of(key), "IPC over sockets is not supported", "shared memory is used"
            )
    if system.value("ipc_semaphores") == "sysv":
        problems.warning(
            system.where_of("ipc_semaphores"),
            "with System V semaphores, only aisexec's own client libraries can connect",
            "write 'ipc_semaphores: posix' for programs that use corosync's libraries",
        )
