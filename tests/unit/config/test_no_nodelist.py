"""Tests of files without a nodelist, of their OpenAIS form, and of the files in /etc/ais."""

from __future__ import annotations

import grp
import pwd
from dataclasses import replace
from pathlib import Path

import pytest

from aisexec.config import accounts, paths
from aisexec.config.executive import executive_options
from aisexec.config.explain import check_report, explain
from aisexec.config.keys import configuration_keys
from aisexec.config.load import load
from aisexec.config.paths import config_path
from tests.unit.config.support import ETH0, LO, address, addresses_list, derived, machine, messages

ON = replace(machine(), read_key=lambda path: bytes(range(256)))
FLAT = "bindnetaddr: 192.0.2.0\nmcastaddr: 239.255.7.7\nmcastport: 5407"
QUORUM = "quorum {\nprovider: corosync_votequorum\n%s\n}"
OWN_ID = 0xC0000201


def loaded(directory: Path, totem: str = FLAT, rest: str = "", name: str = "corosync.conf"):
    (directory / name).write_text(f"totem {{\n{totem}\n}}\n{rest}\n")
    return load(str(directory / name), {})


def test_flat_file_starts_an_encrypted_multicast_node(tmp_path: Path) -> None:
    file = loaded(tmp_path)
    config = derived(file, ON)
    network = config.network
    assert (network.transport, network.local_address, network.nodeid) == ("udp", "192.0.2.1", OWN_ID)
    assert (network.mcast_address, network.port, network.members) == ("239.255.7.7", 5407, {})
    assert network.security.algorithm == "aes256"
    assert file.problems.found == []
    assert executive_options(config).learned == {OWN_ID: "192.0.2.1"}
    assert "No nodelist" in explain(config)
    keys = configuration_keys(file, config)
    assert keys["totem.interface.0.bindnetaddr"].text == "192.0.2.0"
    assert not [key for key in keys if key.startswith("nodelist.")]


def test_exact_address_is_preferred_to_an_earlier_one_in_its_network(tmp_path: Path) -> None:
    on = replace(ON, addresses=(LO, ETH0, address("eth0", "192.0.2.77/24")))
    config = derived(loaded(tmp_path, FLAT.replace("2.0\n", "2.77\n")), on)
    assert config.network.local_address == "192.0.2.77"


def test_ipv6_uses_the_nodeid_of_the_file(tmp_path: Path) -> None:
    network = derived(loaded(tmp_path, "nodeid: 2\nbindnetaddr: 2001:db8::\nmcastaddr: ff05::1"), ON).network
    assert (network.nodeid, network.local_address, network.mcast_address) == (2, "2001:db8::1", "ff05::1")


def test_timeout_section_and_logoutput_take_effect(tmp_path: Path) -> None:
    logging = f"logging {{\nlogoutput: file\nlogoutput: syslog\nlogfile: {tmp_path}/log\n}}"
    file = loaded(tmp_path, rest=logging + "\ntimeout {\ntoken: 200\nconsensus: 400\n}")
    config = derived(file, ON)
    outputs = config.logging.default
    assert (outputs.to_logfile, outputs.to_syslog, outputs.to_stderr) == (True, True, False)
    assert (config.totem.token, config.totem.consensus) == (0.2, 0.4)
    assert not [one for one in file.warnings if "obsolete" in one.what or "no effect" in one.what]


def test_old_keys_keep_having_no_effect_beside_a_nodelist(tmp_path: Path) -> None:
    totem = f"version: 2\ntransport: udpu\nnodeid: 9\n{FLAT}"
    config = derived(loaded(tmp_path, totem, addresses_list(2) + "logging {\nlogoutput: syslog\n}"), ON)
    assert (config.network.nodeid, config.network.port, config.network.security) == (1, 5405, None)
    assert config.logging.default.to_stderr


@pytest.mark.parametrize(
    ("totem", "rest", "message"),
    [
        ("mcastaddr: 239.255.7.7", "", "no nodes are listed"),
        ("bindnetaddr: 192.0.2.0", "", "no multicast address specified"),
        (FLAT.replace("192.0.2", "198.51.100"), "", "no address of this machine (127.0.0.1/8, 192.0.2.1/24"),
        (FLAT.replace("192.0.2.0", "192.0.2.0/24"), "", "failed to parse bindnetaddr '192.0.2.0/24'"),
        ("bindnetaddr: 2001:db8::\nmcastaddr: ff05::1", "", "write 'nodeid: NUMBER' in section totem"),
        (FLAT + "\ntransport: knet", "", "transport knet needs a nodelist"),
        (FLAT + "\ntransport: udpu", "", "udpu has no addresses to send to"),
        (FLAT, QUORUM % "", "without a nodelist, quorum needs expected_votes"),
        (FLAT, QUORUM % "expected_votes: 3\nvotes: 2", "every node has one vote"),
        (FLAT, "logging {\nlogoutput: file\n}", "logoutput is file, but there is no logfile"),
        (FLAT, "logging {\nlogoutput: files\n}", "'files' is not a destination"),
    ],
)
def test_mistake_is_one_error_with_its_cause(tmp_path: Path, totem: str, rest: str, message: str) -> None:
    file = loaded(tmp_path, totem, rest)
    messages(file, ON)
    assert [message in str(error) for error in file.errors] == [True], check_report(file)


def test_services_name_their_nodes_by_address_or_id(tmp_path: Path) -> None:
    def with_nodes(line: str):
        (tmp_path / "amf.conf").write_text(f"service web {{\nrun = /bin/sleep 9\n{line}\n}}\n")
        return loaded(tmp_path, rest=QUORUM % "expected_votes: 3")

    nodes = derived(with_nodes("nodes = 192.0.2.1 7"), ON).amf.nodes
    assert [(node.name, node.nodeid) for node in nodes] == [("7", 7), ("192.0.2.1", OWN_ID)]
    assert "a service must name its nodes" in messages(with_nodes(""), ON)[0]
    assert "'alpha' names no node" in messages(with_nodes("nodes = alpha 7"), ON)[0]
    assert "listed twice" in messages(with_nodes(f"nodes = 192.0.2.1 {OWN_ID}"), ON)[0]


@pytest.fixture
def etc(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Path:
    """Provide an empty /etc/corosync and /etc/ais."""
    for name in ("corosync", "ais"):
        (tmp_path / name).mkdir()
    monkeypatch.setattr(paths, "DEFAULT_PATH", str(tmp_path / "corosync/corosync.conf"))
    monkeypatch.setattr(paths, "DEFAULT_KEYFILE", str(tmp_path / "corosync/authkey"))
    monkeypatch.setattr(paths, "OPENAIS_DIRECTORY", str(tmp_path / "ais"))
    return tmp_path


def test_main_file_is_the_first_that_exists(etc: Path) -> None:
    assert config_path(None, {}) == str(etc / "corosync/corosync.conf")
    for name in ("ais/openais.conf", "ais/corosync.conf", "corosync/corosync.conf"):
        (etc / name).touch()
        assert config_path(None, {}) == str(etc / name)


def test_key_is_beside_a_file_in_etc_ais(etc: Path) -> None:
    def key(directory: str) -> str:
        return derived(loaded(etc / directory), ON).network.security.key_source

    assert key("ais") == str(etc / "ais/authkey")
    (etc / "corosync/authkey").touch()
    assert key("ais") == str(etc / "corosync/authkey")
    (etc / "ais/authkey").touch()
    assert (key("ais"), key("corosync")) == (str(etc / "ais/authkey"), str(etc / "corosync/authkey"))
    assert f"Using {etc}/ais/corosync.conf; the default key file is" in check_report(loaded(etc / "ais"))


def test_key_in_etc_ais_is_the_second_choice_of_a_file_elsewhere(etc: Path) -> None:
    def key() -> str:
        return derived(loaded(etc / "corosync"), ON).network.security.key_source

    assert key() == str(etc / "corosync/authkey")
    (etc / "ais/authkey").touch()
    assert key() == str(etc / "ais/authkey")
    assert paths.new_key_path(str(etc / "corosync/corosync.conf")) == str(etc / "corosync/authkey")
    (etc / "corosync/authkey").touch()
    assert key() == str(etc / "corosync/authkey")


def test_user_ais_is_admitted_only_by_a_file_in_etc_ais(etc: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    assert loaded(etc / "ais").errors == []  # neither the user nor the group has to exist
    account = pwd.struct_passwd(("ais", "x", 501, 502, "", "/", "/bin/sh"))
    monkeypatch.setattr(accounts.pwd, "getpwnam", {"ais": account}.__getitem__)
    assert loaded(etc / "ais").admitted.uids == {501}
    assert loaded(etc / "corosync").admitted.uids == set()


@pytest.mark.parametrize(
    ("file", "variable", "value", "is_admitted"),
    [
        ("own.conf", "OPENAIS_MAIN_CONFIG_FILE", "{etc}/own.conf", True),
        ("own.conf", "OPENAIS_MAIN_CONFIG_FILE", "{etc}/./own.conf", True),
        ("own.conf", "OPENAIS_MAIN_CONFIG_FILE", "{etc}/other.conf", False),
        ("own.conf", "OPENAIS_MAIN_CONFIG_FILE", "own.conf", False),
        ("own.conf", "OPENAIS_MAIN_CONFIG_FILE", "", False),
        ("own.conf", "COROSYNC_MAIN_CONFIG_FILE", "{etc}/own.conf", False),
        ("corosync/corosync.conf", "OPENAIS_MAIN_CONFIG_FILE", "{etc}/corosync/corosync.conf", False),
    ],
)
def test_group_ais_is_admitted_by_the_file_that_the_variable_of_openais_names(
    etc: Path, monkeypatch: pytest.MonkeyPatch, file: str, variable: str, value: str, is_admitted: bool
) -> None:
    monkeypatch.setattr(accounts.grp, "getgrnam", {"ais": grp.struct_group(("ais", "x", 502, []))}.get)
    monkeypatch.chdir(etc)
    loaded(etc, name=file)
    admitted = load(str(etc / file), {variable: value.format(etc=etc)}).admitted
    assert admitted.gids == ({502} if is_admitted else set())


@pytest.mark.parametrize(
    "rest", ["rights {\nlook: @ais\n}", "uidgid {\nuid: 7\n}", "nodelist {\nnode {\nnodeid: 1\n}\n}"]
)
def test_variable_of_openais_adds_no_access_to_a_file_of_a_later_form(
    etc: Path, monkeypatch: pytest.MonkeyPatch, rest: str
) -> None:
    monkeypatch.setattr(accounts.grp, "getgrnam", {"ais": grp.struct_group(("ais", "x", 502, []))}.get)
    file = loaded(etc, rest=rest, name="own.conf").path
    assert load(file, {"OPENAIS_MAIN_CONFIG_FILE": file}).admitted.gids == set()
