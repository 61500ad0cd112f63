"""The differences between two nodes' files that refuse a reload, and those that do not."""

from __future__ import annotations

from dataclasses import replace
from hashlib import sha256
from pathlib import Path

import pytest

from aisexec.config.effective import effective
from aisexec.config.executive import executive_options
from aisexec.config.load import load
from aisexec.config.types.options import Reconfiguration, Setting
from aisexec.loop.compared import compared_settings
from aisexec.services.configuration.definitions.comparison import (
    Summary,
    differences,
    pack_summary,
    summarise,
    unpack_summary,
)
from aisexec.services.configuration.definitions.connectivity import KEY, PORTS, disconnections
from aisexec.services.configuration.definitions.limits import DIFFERENCES_MAX, SUMMARY_BYTES_MAX
from tests.unit.config.support import address, machine, nodelist

MAIN = """totem {
version: 2
cluster_name: test
token: 1000
}
quorum {
provider: corosync_votequorum
}
amf {
fence: /bin/true secret
}
""" + nodelist(*(f"nodeid:{n} name:node{n} ring0_addr:192.0.2.{n}" for n in (1, 2, 3)))
AMF = "service db {\nrun = /bin/true secret\nstart = 10s\n}\n"


def summary(directory: Path, nodeid: int, main: str, amf: str) -> Summary:
    """Return a node's summary as its peers receive it."""
    directory.mkdir()
    (directory / "corosync.conf").write_text(main)
    (directory / "amf.conf").write_text(amf)
    loaded = load(str(directory / "corosync.conf"), {})
    config = effective(loaded, machine(addresses=(address("eth0", f"192.0.2.{nodeid}/24"),)))
    assert config is not None, loaded.errors
    new = Reconfiguration(config.totem, executive_options(config))
    packed = pack_summary(summarise(replace(new, compared=compared_settings(loaded, config, new))))
    assert b"secret" not in packed
    return unpack_summary(packed)


def compare(tmp_path: Path, main: str = MAIN, amf: str = AMF, first: str = MAIN) -> list[str]:
    both = {1: summary(tmp_path / "a", 1, first, AMF), 2: summary(tmp_path / "b", 2, main, amf)}
    return [line.replace(f"{tmp_path}/", "") for line in differences(both, {1: "alpha", 2: "beta"})]


def test_comments_layout_written_defaults_and_logging_make_no_difference(tmp_path: Path) -> None:
    main = MAIN.replace("token: 1000", "# why\n  token:   1000").replace(
        "amf {", "amf {\nfence_required: yes"
    )
    main = main.replace("quorum {", "quorum {\ntwo_node: 0") + "logging {\ndebug: on\n}\n"
    assert (
        compare(tmp_path, main, "# db\nservice db {\n  start = 10000ms\n  run = /bin/true  secret\n}\n") == []
    )


def test_nodes_with_different_votes_agree_if_their_files_do(tmp_path: Path) -> None:
    main = MAIN.replace("name:node2", "name:node2\nquorum_votes: 3")
    assert main != MAIN
    assert compare(tmp_path, main, first=main) == []


def test_timeout_is_named_with_its_nodes_values_and_lines(tmp_path: Path) -> None:
    found = compare(tmp_path, MAIN.replace("token: 1000", "\ntoken: 10000"))
    expected = "1650 on alpha (a/corosync.conf:4) and 10650 on beta (b/corosync.conf:5)"
    assert found[0] == f"totem.token differs: {expected}."


@pytest.mark.parametrize(
    ("old", "more", "name"),
    [
        ("token: 1000", "consensus: 9000", "totem.consensus"),
        ("quorum {", "wait_for_all: 1", "quorum.wait_for_all"),
        ("quorum {", "auto_tie_breaker: 1", "quorum.auto_tie_breaker"),
        ("name:node3", "quorum_votes: 2", "quorum_votes of node 3"),
        ("amf {", "fence_required: no", "amf.fence_required"),
        ("amf {", "two_node_takeover: yes", "amf.two_node_takeover"),
        ("amf {", "}\nlck {\ntwo_node_takeover: yes\n}\namf {", "lck.two_node_takeover"),
    ],
)
def test_setting_that_decides_who_may_act_is_compared(tmp_path: Path, old: str, more: str, name: str) -> None:
    found = compare(tmp_path, MAIN.replace(old, f"{old}\n{more}"))
    assert any(line.startswith(f"{name} differs") and "b/corosync.conf:" in line for line in found), found


def test_fence_command_is_compared_but_not_shown(tmp_path: Path) -> None:
    found = compare(tmp_path, MAIN.replace("secret", "secret2"))
    assert found == ["amf.fence differs: a/corosync.conf:10 on alpha and b/corosync.conf:10 on beta."]


def test_changed_and_missing_lines_of_amf_conf_are_named(tmp_path: Path) -> None:
    assert compare(tmp_path, amf="\nservice db {\nrun = /bin/false\n}\n") == [
        "amf.conf differs between alpha and beta.",
        "`run` in service db differs: a/amf.conf:2 on alpha and b/amf.conf:3 on beta.",
        "`start` in service db differs: a/amf.conf:3 on alpha and not set on beta.",
    ]


def test_number_of_reported_differences_is_limited(tmp_path: Path) -> None:
    many = "".join(AMF.replace("db", f"db{number}") for number in range(20))
    assert len(compare(tmp_path, amf=many)) == DIFFERENCES_MAX


def test_oversized_summary_loses_only_the_lines_of_amf_conf() -> None:
    lines = {f"amf.conf: {number}": Setting("#0", "x" * 100) for number in range(SUMMARY_BYTES_MAX // 100)}
    token = {"totem.token": Setting("1000", "")}
    assert unpack_summary(pack_summary(lines | token)) == token


def test_malformed_summary_yields_only_printable_text() -> None:
    assert unpack_summary(b"\xff\n\t\na\t\x1b[2J\0\tb\n") == {"a": Setting("?[2J?", "b")}


SECRET = "secret" * 30
ENCRYPTED = MAIN.replace("token: 1000", f"transport: knet\nsecauth: on\nkey: {SECRET}")


@pytest.mark.parametrize(
    ("change", "expected"),
    [
        (("key: s", "key: S"), "The key on node 1 differs from the key on node 2, node 3."),
        (("secauth: on", "secauth: on\ncrypto_cipher: aes128"), "cipher differs: aes128 on node 1 and"),
        (("secauth: on", "secauth: on\ncrypto_hash: sha1"), "hash differs: sha1 on node 1 and sha256"),
        (("secauth: on", "secauth: off"), "cipher differs: none on node 1 and aes256 on node 2, node 3."),
        (("secauth: on", "secauth: on\ninterface {\nlinknumber: 0\nmcastport: 6000\n}"), "No link has"),
    ],
)
def test_difference_that_would_cut_a_member_off_names_it(
    tmp_path: Path, change: tuple[str, str], expected: str
) -> None:
    files = {1: ENCRYPTED.replace(*change), 2: ENCRYPTED, 3: ENCRYPTED}
    summaries = {n: summary(tmp_path / str(n), n, main, AMF) for n, main in files.items()}
    assert expected in disconnections(summaries, {})[0]


def test_one_common_link_is_enough() -> None:
    summaries = {1: {PORTS: Setting("0:5405 1:5406", "")}, 2: {PORTS: Setting("1:5406", "")}}
    assert disconnections(summaries, {}) == []


def test_fingerprint_is_not_the_hash_that_hmac_uses_as_its_key(tmp_path: Path) -> None:
    fingerprint = summary(tmp_path / "a", 1, ENCRYPTED, AMF)[KEY].value
    assert fingerprint[1:] not in sha256(SECRET.encode()).hexdigest()
