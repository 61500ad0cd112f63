"""The change report of a reload, and Totem timeouts set through cmap."""

from __future__ import annotations

import pytest

from aisexec.config.changes import Effect, changes
from aisexec.config.grammar import Section, parse
from aisexec.config.live_totem import live_totem, written_keys
from aisexec.icmap import Icmap, text, u32

FILE = """totem {
    version: 2
    transport: udpu
    token: 1000
}
nodelist {
    node {
        nodeid: 1
        ring0_addr: 10.0.0.1
    }
    node {
        nodeid: 2
        ring0_addr: 10.0.0.2
    }
}
logging {
    debug: off
    logger_subsys {
        subsys: QUORUM
        debug: off
    }
}
"""


def parsed(contents: str) -> Section:
    root, problems = parse(contents.encode(), "corosync.conf")
    assert problems.found == []
    return root


def reported(old: str, new: str) -> list[str]:
    return [str(change) for change in changes(parsed(old), parsed(new))]


def test_comments_and_indentation_are_not_changes() -> None:
    assert reported(FILE, "# a comment\n" + FILE.replace("    ", "\t")) == []


def test_each_change_has_its_line_and_effect() -> None:
    new = FILE.replace("token: 1000", "token: 2000").replace("transport: udpu", "transport: udp")
    assert reported(FILE, new) == [
        "corosync.conf:3: totem.transport: udpu -> udp: takes effect when the daemon is restarted",
        "corosync.conf:4: totem.token: 1000 -> 2000: in force now",
    ]


def test_added_and_removed_keys() -> None:
    new = FILE.replace("    token: 1000\n", "    join: 60\n    knet_mtu: 9000\n")
    assert reported(FILE, new) == [
        "corosync.conf:4: totem.token: 1000 -> removed: in force now",
        "corosync.conf:4: totem.join: not set -> 60: in force now",
        "corosync.conf:5: totem.knet_mtu: not set -> 9000: has no effect",
    ]


@pytest.mark.parametrize(
    ("line", "effects"),
    [
        ("secauth: on", {"knet": Effect.NOW, "udp": Effect.RESTART, "udpu": Effect.RESTART}),
        ("link_mode: rr", {"knet": Effect.NOW, "udp": Effect.NEVER, "udpu": Effect.NEVER}),
        ("ip_dscp: ef", dict.fromkeys(("knet", "udp", "udpu"), Effect.RESTART)),
        ("interface {\nttl: 2\n}", {"knet": Effect.NEVER, "udp": Effect.RESTART, "udpu": Effect.NEVER}),
        ("interface {\nmcastport: 5407\n}", {"knet": Effect.NOW, "udpu": Effect.RESTART}),
    ],
)
def test_effect_depends_on_the_transport(line: str, effects: dict[str, Effect]) -> None:
    for transport, effect in effects.items():
        old = FILE.replace("transport: udpu", f"transport: {transport}")
        (change,) = changes(parsed(old), parsed(old.replace("version: 2\n", f"version: 2\n{line}\n")))
        assert change.effect is effect


def test_removing_a_node_does_not_rename_the_others() -> None:
    new = FILE.replace("    node {\n        nodeid: 1\n        ring0_addr: 10.0.0.1\n    }\n", "")
    assert reported(FILE, new) == [
        "corosync.conf:8: nodelist.node[1].nodeid: 1 -> removed: in force now",
        "corosync.conf:9: nodelist.node[1].ring0_addr: 10.0.0.1 -> removed: in force now",
    ]


def test_repeated_sections_are_identified_by_their_key() -> None:
    more = "    logger_subsys {\n        subsys: TOTEM\n        debug: on\n    }\n"
    new = FILE.replace("    logger_subsys {", more + "    logger_subsys {", 1)
    assert [change.name for change in changes(parsed(FILE), parsed(new))] == [
        "logging.logger_subsys[TOTEM].subsys",
        "logging.logger_subsys[TOTEM].debug",
    ]


@pytest.mark.parametrize(
    ("name", "effect"),
    [
        ("quorum.device.net.host", Effect.OTHERS),
        ("quorum.device.net.algorithm", Effect.OTHERS),
        ("quorum.device.heuristics.exec_ping", Effect.OTHERS),
        ("resources.process.web.recovery", Effect.OTHERS),
        ("other.key", Effect.OTHERS),
        ("quorum.device.timeout", Effect.NOW),
        ("totem.lease", Effect.AGREED),
        ("lck.two_node_takeover", Effect.AGREED),
        ("amf.fence", Effect.NOW),
        ("quorum.two_nodes", Effect.NEVER),
        ("service.name", Effect.NEVER),
    ],
)
def test_only_a_key_that_no_program_reads_has_no_effect(name: str, effect: Effect) -> None:
    *sections, key = name.split(".")
    more = "".join(f"{one} {{\n" for one in sections) + f"{key}: 1\n" + "}\n" * len(sections)
    (change,) = changes(parsed(FILE), parsed(FILE + more))
    assert (change.effect, change.effect.is_warning) == (effect, effect is Effect.NEVER)


def test_dependent_timeouts_are_derived_from_cmap_values() -> None:
    found = live_totem({"totem.token": u32(2000), "totem.block_unlisted_ips": text("no")}, 4)
    assert found.settings is not None
    assert found.settings.token == 3.3
    assert found.settings.consensus == 3.96
    assert found.keys["runtime.config.totem.token"] == u32(3300)
    assert found.keys["runtime.config.totem.block_unlisted_ips"] == u32(0)
    assert not found.block_unlisted_ips


def test_invalid_timeout_in_cmap_is_refused() -> None:
    found = live_totem({"totem.token": u32(20)}, 2)
    assert found.settings is None
    assert any("may not be less than (30 ms)" in problem.what for problem in found.problems)


def test_cmap_value_of_the_wrong_type_is_ignored() -> None:
    found = live_totem({"totem.token": text("fast"), "totem.join": u32(70)}, 2)
    assert found.settings is not None
    assert (found.settings.token, found.settings.join) == (3.0, 0.07)


def test_only_known_totem_keys_are_read_from_cmap() -> None:
    map = Icmap()
    for key in ("totem.token", "totem.tokens", "totem.join", "totem.interface.0.bindnetaddr", "other.token"):
        map.set(key, u32(70))
    assert written_keys(map) == {"totem.join": u32(70), "totem.token": u32(70)}


@pytest.mark.parametrize("key", ["linknumber", "ringnumber"])
def test_adding_or_removing_a_knet_link_needs_no_restart(key) -> None:
    old = FILE.replace("udpu", "knet")
    new = old.replace("token: 1000\n", f"token: 1000\ninterface {{\n{key}: 1\nknet_transport: udp\n}}\n")
    for nodeid in (1, 2):
        new = new.replace(f"10.0.0.{nodeid}\n", f"10.0.0.{nodeid}\nring1_addr: 10.0.1.{nodeid}\n")
    for before, after in ((old, new), (new, old)):
        assert [change.effect for change in changes(parsed(before), parsed(after))] == 4 * [Effect.NOW]


@pytest.mark.parametrize("keys", ["fence: /bin/off\nfence_required: no\n", ""])
def test_end_of_required_fencing_says_when_it_takes_effect(keys: str) -> None:
    (line,) = reported(FILE + "amf {\nfence: /bin/off\n}\n", FILE + "amf {\n" + keys + "}\n")
    assert line.endswith("takes effect up to one lease after all nodes have reloaded")
