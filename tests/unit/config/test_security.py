"""Encryption settings derived from secauth and crypto_*, and checks of the key file."""

from __future__ import annotations

import errno
import os
from collections.abc import Callable
from dataclasses import replace
from pathlib import Path
from unittest import mock

import pytest

from aisexec.config.explain import explain
from aisexec.config.keyfile import KeyFileError, exposure, read_key
from aisexec.config.limits import KEY_SIZE_MAX, KEY_SIZE_MIN
from aisexec.config.load import Loaded
from aisexec.config.machine import Machine, sealing_problem, this_machine
from aisexec.exit_codes import ExitCode
from aisexec.main import main
from aisexec.net import _libcrypto
from aisexec.net.settings import Security
from tests.unit.config.support import (
    OPEN,
    addresses_list,
    all_messages,
    configure,
    derived,
    machine,
    messages,
    nodelist,
)

KEY = bytes(range(256))


def keyed(authkey_file: str | None = None) -> Machine:
    """Return a fake machine on which every key file contains its own path, repeated."""
    return replace(machine(), read_key=lambda path: path.encode() * 20, authkey_file=authkey_file)


def security(tmp_path: Path, totem: str, on: Machine | None = None) -> Security | None:
    return derived(configure(tmp_path, f"transport: udpu\n{totem}"), on or keyed()).network.security


@pytest.mark.parametrize(
    ("totem", "algorithm"),
    [
        ("secauth: on", "aes256"),
        ("secauth: on\ncrypto_cipher: aes128", "aes128"),
        ("secauth: on\ncrypto_cipher: chacha20", "chacha20"),
        ("secauth: on\ncrypto_cipher: none", "sha256"),
        ("secauth: on\ncrypto_cipher: none\ncrypto_hash: sha512", "sha512"),
        ("crypto_cipher: aes192\ncrypto_hash: sha1", "aes192"),
        ("crypto_hash: md5", "md5"),
        ("secauth: off", None),
        ("secauth: on\ncrypto_cipher: none\ncrypto_hash: none", None),
        ("", None),
    ],
)
def test_algorithm_follows_secauth_cipher_and_hash(tmp_path: Path, totem: str, algorithm: str | None) -> None:
    found = security(tmp_path, totem)
    assert (found.algorithm if found else None) == algorithm


@pytest.mark.parametrize(
    ("totem", "environment", "path"),
    [
        ("", None, "/etc/corosync/authkey"),
        ("", "/env/authkey", "/env/authkey"),
        ("keyfile: /conf/authkey", "/env/authkey", "/conf/authkey"),
        (f"keyfile: /conf/authkey\nkey: {'k' * 128}", None, "/conf/authkey"),
    ],
)
def test_key_sources_have_the_corosync_precedence(
    tmp_path: Path, totem: str, environment: str | None, path: str
) -> None:
    found = security(tmp_path, f"secauth: on\n{totem}", keyed(environment))
    assert found is not None
    assert (found.key, found.key_source) == (path.encode() * 20, path)
    assert found.key.hex() not in repr(found)
    assert str(found.key) not in repr(found)


def test_the_environment_names_the_key_file() -> None:
    for name in ("COROSYNC_TOTEM_AUTHKEY_FILE", "OPENAIS_TOTEM_AUTHKEY_FILE"):
        assert this_machine((), {name: "/env/authkey"}).authkey_file == "/env/authkey"
    assert this_machine((), {}).authkey_file is None
    models = this_machine((), {}).crypto_models
    assert "openssl" in models
    assert "pycryptodome" in models


def test_inline_key_is_used_with_a_warning(tmp_path: Path) -> None:
    found = security(tmp_path, f"secauth: on\nkey: {'k' * 130}", keyed("/env/authkey"))
    assert found is not None
    assert found.key == b"k" * 130
    assert found.key_source.endswith("corosync.conf:5")
    loaded = configure(tmp_path, f"transport: udpu\nsecauth: on\nkey: {'k' * 130}")
    assert messages(loaded)[0].startswith("5: warning: the key is in the configuration")
    loaded = configure(tmp_path, f"transport: udpu\nsecauth: on\nkey: {'k' * 127}")
    assert messages(loaded)[0].startswith("5: key of 127 bytes; it must have 128 to 4096")


@pytest.mark.parametrize(
    ("totem", "expected"),
    [
        ("secauth: on\nkeyfile: /nowhere", "5: could not open key file /nowhere"),
        ("secauth: on", "4: could not open key file /etc/corosync/authkey"),
        ("token: 2000\ncrypto_hash: sha1", "5: could not open key file /etc/corosync/authkey"),
        ("crypto_cipher: aes256\ncrypto_hash: none", "4: crypto_cipher requires crypto_hash"),
        ("secauth: on\ncrypto_hash: none", "1: crypto_cipher requires crypto_hash"),
        ("crypto_cipher: aes512", "4: totem.crypto_cipher: 'aes512' is not a valid value"),
        ("crypto_model: rot13", "4: totem.crypto_model: 'rot13' is not a valid value"),
    ],
)
def test_invalid_encryption_settings_are_reported(tmp_path: Path, totem: str, expected: str) -> None:
    loaded = configure(tmp_path, f"transport: udpu\n{totem}")
    found = messages(loaded)
    assert any(message.startswith(expected) for message in found), found
    assert loaded.exit_code == ExitCode.MAIN_CONFIG_READ


def test_crypto_model_selects_the_library(tmp_path: Path) -> None:
    for model in ("openssl", "pycryptodome"):
        found = security(tmp_path, f"secauth: on\ncrypto_model: {model}")
        assert found is not None
        assert found.model == model
    for model in ("nss", "gcrypt"):
        found = security(tmp_path, f"secauth: on\ncrypto_model: {model}")
        assert found is not None
        assert found.model is None
        loaded = configure(tmp_path, f"transport: udpu\nsecauth: on\ncrypto_model: {model}")
        assert messages(loaded, keyed()) == [
            f"5: warning: crypto_model {model} applies only to transport knet;"
            " the faster of openssl and pycryptodome is used"
        ]


def test_uninstalled_crypto_model_is_an_error(tmp_path: Path) -> None:
    on = replace(keyed(), crypto_models=frozenset({"pycryptodome"}))
    loaded = configure(tmp_path, "transport: udpu\nsecauth: on\ncrypto_model: openssl")
    assert messages(loaded, on)[0].startswith(
        "5: crypto_model openssl: the Python package cryptography is not installed; install it"
    )


def test_encryption_overhead_reduces_the_frame_size(tmp_path: Path) -> None:
    plain = derived(configure(tmp_path, "transport: udpu"))
    sealed = derived(configure(tmp_path, "transport: udpu\nsecauth: on"), keyed())
    assert (plain.totem.net_mtu, sealed.totem.net_mtu) == (1410, 1357)
    smallest = derived(configure(tmp_path, "transport: udpu\nsecauth: on\nnetmtu: 256"), keyed())
    assert smallest.totem.net_mtu > 100


def test_unencrypted_cluster_gives_a_warning(tmp_path: Path) -> None:
    for transport in ("udp\ncluster_name: x", "udpu"):
        (found,) = all_messages(configure(tmp_path, f"transport: {transport}"))
        assert found.startswith("3: warning: frames are neither encrypted nor authenticated")
        assert "write 'secauth: on' on all nodes" in found
        assert "corosync-keygen" in found
    written = "transport: udpu\nsecauth: on\ncrypto_cipher: none\ncrypto_hash: none"
    (found,) = all_messages(configure(tmp_path, written))
    assert "remove crypto_cipher and crypto_hash on all nodes" in found
    for totem in ("secauth: on", "crypto_hash: sha1"):
        assert all_messages(configure(tmp_path, f"transport: udpu\n{totem}"), keyed()) == []


@pytest.mark.parametrize("word", ["off", "false", "no", "0"])
def test_secauth_accepts_synonyms_of_off_but_not_of_on(tmp_path: Path, word: str) -> None:
    """corosync treats yes and true as off too, which no user intends, so they are refused."""
    assert security(tmp_path, f"secauth: {word}") is None
    for wrong in ("yes", "true", "1"):
        (found,) = messages(configure(tmp_path, f"secauth: {wrong}"))
        assert "write on or off" in found


def test_unencrypted_knet_warning_mentions_the_next_corosync(tmp_path: Path) -> None:
    (found,) = all_messages(configure(tmp_path, ""))
    assert "the next corosync release turns encryption on by default" in found
    (found,) = all_messages(configure(tmp_path, "secauth: off"))
    assert "the next corosync release refuses an unencrypted cluster" in found


@pytest.mark.parametrize("name", ["aes-256-cbc", "aes-128-cbc", "aes256-ctr"])
def test_cipher_names_of_the_next_corosync_mean_aes256(tmp_path: Path, name: str) -> None:
    loaded = configure(tmp_path, f"crypto_cipher: {name}\ncrypto_hash: sha256")
    knet = derived(loaded, keyed()).network.knet
    assert knet is not None
    assert knet.crypto is not None
    assert knet.crypto.cipher == "aes256"
    assert f"crypto_cipher {name} is treated as aes256, as in the next corosync" in str(loaded.warnings[0])


def test_algorithm_refused_by_libcrypto_is_an_error(tmp_path: Path) -> None:
    strict = replace(keyed(), sealing_problem=lambda cipher, hashing: f"refuses {hashing}")
    found = messages(configure(tmp_path, "crypto_cipher: aes256\ncrypto_hash: md5"), strict)
    assert found == [
        "3: packets cannot be encrypted or authenticated: refuses md5; choose another crypto_cipher or"
        " crypto_hash on all nodes,"
        " or install OpenSSL's libcrypto"
    ]


def test_installed_libcrypto_is_probed() -> None:
    assert sealing_problem("aes256", "sha256") == sealing_problem("none", "md5") == ""
    assert "sha3" in sealing_problem("none", "sha3")


def test_pycryptodome_serves_knet(tmp_path: Path) -> None:
    """A libcrypto that refuses the algorithms does not matter then."""
    totem = "secauth: on\ncrypto_model: pycryptodome"
    strict = replace(keyed(), sealing_problem=lambda cipher, hashing: f"refuses {hashing}")
    knet = derived(configure(tmp_path, totem), strict).network.knet
    assert knet is not None
    assert knet.crypto is not None
    assert knet.crypto.model == "pycryptodome"
    (found,) = messages(configure(tmp_path, totem), replace(keyed(), crypto_models=frozenset({"openssl"})))
    assert found.startswith("4: crypto_model pycryptodome: the Python package pycryptodome is not installed")


def test_missing_libcrypto_is_no_problem_for_knet(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(_libcrypto, "LOAD_ERROR", "cannot load libcrypto.so.3")
    assert sealing_problem("aes256", "sha256") == ""
    monkeypatch.setattr("aisexec.config.machine.find_spec", lambda name: None)
    assert "pycryptodome is not installed" in sealing_problem("aes256", "sha256")


SOBER = "crypto_cipher: sober128\ncrypto_hash: sha1"


@pytest.mark.parametrize("transport", ["udp", "udpu"])
def test_sober128_is_accepted_with_a_recommendation_of_aes(tmp_path: Path, transport: str) -> None:
    loaded = configure(tmp_path, f"transport: {transport}\n{SOBER}\ncluster_name: x")
    assert all_messages(loaded, keyed()) == [
        "4: warning: SOBER-128 is weaker and slower than AES, which is recommended; write"
        " 'crypto_cipher: aes256' and 'crypto_hash: sha256' on all nodes"
    ]
    assert "Security: sober128, key from" in explain(derived(loaded, keyed()))


@pytest.mark.parametrize(
    ("totem", "expected"),
    [
        (SOBER, "3: transport knet does not support the cipher sober128"),
        (f"transport: iba\n{SOBER}", "4: transport iba does not support the cipher sober128"),
        (f"transport: rdma\n{SOBER}", "4: transport rdma does not support the cipher sober128"),
        ("transport: udpu\ncrypto_cipher: sober128", "4: crypto_cipher sober128 requires crypto_hash sha1"),
        ("transport: udpu\ncrypto_cipher: sober128\nsecauth: on", "4: crypto_cipher sober128 requires"),
        ("transport: udpu\ncrypto_cipher: sober128\ncrypto_hash: md5", "5: crypto_cipher sober128 requires"),
    ],
)
def test_sober128_needs_udp_or_udpu_and_sha1(tmp_path: Path, totem: str, expected: str) -> None:
    loaded = configure(tmp_path, totem)
    assert messages(loaded, keyed())[0].startswith(expected)
    assert len(loaded.errors) == 1


def test_sober128_always_uses_pycryptodome(tmp_path: Path) -> None:
    loaded = configure(tmp_path, f"transport: udpu\n{SOBER}\ncrypto_model: openssl")
    assert "crypto_model openssl has no effect with sober128" in messages(loaded, keyed())[1]
    loaded = configure(tmp_path, f"transport: udpu\n{SOBER}")
    found = messages(loaded, replace(keyed(), crypto_models=frozenset({"openssl"})))
    assert any("sober128 needs the Python package pycryptodome" in message for message in found)


def unlisted(tmp_path: Path, totem: str = "", rest: str = "") -> Loaded:
    """Load a file without a nodelist."""
    interface = "interface {\nbindnetaddr: 192.0.2.0\nmcastaddr: 239.255.7.7\n}"
    return configure(tmp_path, f"{totem}\n{interface}", rest)


@pytest.mark.parametrize(
    ("totem", "algorithm"),
    [
        ("", "aes256"),
        ("crypto_type: sober", "aes256"),
        ("crypto_hash: sha1", "aes256"),
        ("crypto_cipher: aes128", "aes128"),
        ("crypto_cipher: none", "sha256"),
        (SOBER, "sober128"),
        ("secauth: off", None),
        ("crypto_cipher: none\ncrypto_hash: none", None),
    ],
)
@pytest.mark.parametrize("rest", ["", "nodelist {\n}"])
def test_secauth_defaults_to_on_without_a_nodelist(
    tmp_path: Path, totem: str, algorithm: str | None, rest: str
) -> None:
    found = derived(unlisted(tmp_path, totem, rest), keyed()).network.security
    assert (found.algorithm if found else None) == algorithm


def test_missing_key_names_the_default_that_needs_it(tmp_path: Path) -> None:
    (found,) = messages(unlisted(tmp_path))
    assert found.startswith("1: could not open key file /etc/corosync/authkey")
    assert "secauth is on by default in a file without a nodelist" in found
    (found,) = messages(unlisted(tmp_path, "secauth: on"))
    assert "by default" not in found


@pytest.mark.parametrize(
    ("totem", "top", "key"),
    [
        ("", "compatibility: whitetank", "compatibility"),
        ("crypto_type: sober", "", "crypto_type"),
        ("crypto_accept: new", "", "crypto_accept"),
        ("rrp_mode: none\nthreads: 0", "", None),
        ("secauth: off", "compatibility: whitetank", None),
        ("crypto_cipher: none\ncrypto_type: nss", "", None),
    ],
)
def test_file_of_corosync_1_with_a_nodelist_stays_unencrypted(
    tmp_path: Path, totem: str, top: str, key: str | None
) -> None:
    loaded = configure(tmp_path, f"transport: udpu\n{totem}", f"{top}\n{addresses_list(2)}")
    (found,) = (message for message in all_messages(loaded) if OPEN in message)
    assert derived(loaded).network.security is None
    assert "write 'secauth: on' on all nodes" in found
    assert ("corosync 1.x encrypted with this file" in found) == (key is not None)
    assert key is None or key in found


def test_loopback_cluster_gives_no_encryption_warning(tmp_path: Path) -> None:
    rest = nodelist("nodeid:1 ring0_addr:127.0.0.1", "nodeid:2 ring0_addr:127.0.0.2")
    assert not any(OPEN in message for message in all_messages(configure(tmp_path, rest=rest)))


def test_explain_shows_the_encryption(tmp_path: Path) -> None:
    assert "Security: none, anyone on the network" in explain(derived(configure(tmp_path)))
    config = derived(configure(tmp_path, "transport: udpu\nsecauth: on"), keyed())
    text = explain(config)
    assert "Security: aes256, key from /etc/corosync/authkey" in text
    assert "messages of 1357 bytes" in text


def test_configuration_check_validates_the_key_file(
    tmp_path: Path, keyfile: Path, capsys: pytest.CaptureFixture[str]
) -> None:
    rest = nodelist("nodeid:1 ring0_addr:127.0.0.1") + f"system {{\nstate_dir: {tmp_path}\n}}\n"
    path = configure(tmp_path, f"transport: udpu\nsecauth: on\nkeyfile: {keyfile}", rest=rest).path
    assert main(["-t", "-c", path]) == 0
    assert capsys.readouterr().out == f"{path}: can be used\n"
    keyfile.chmod(0o440)
    assert main(["-t", "-c", path]) == 0  # only a warning, because corosync accepts it too
    assert (
        f"{path}:5: warning: key file {keyfile} is accessible to other users (mode 0440)"
        in capsys.readouterr().out
    )
    keyfile.chmod(0o600)
    keyfile.write_bytes(b"short")
    assert main(["-t", "-c", path]) == ExitCode.MAIN_CONFIG_READ


# The key file.


@pytest.fixture
def keyfile(tmp_path: Path) -> Path:
    path = tmp_path / "authkey"
    path.write_bytes(KEY)
    path.chmod(0o400)
    return path


def refused(path: Path) -> str:
    with pytest.raises(KeyFileError) as caught:
        read_key(str(path))
    assert str(path) in caught.value.what
    return f"{caught.value.what}; {caught.value.write}"


@pytest.mark.parametrize("mode", [0o400, 0o600, 0o700])
def test_private_key_file_is_accepted(keyfile: Path, mode: int) -> None:
    keyfile.chmod(mode)
    assert read_key(str(keyfile)) == KEY
    assert exposure(str(keyfile)) is None


@pytest.mark.parametrize("mode", [0o440, 0o404, 0o644, 0o420, 0o402, 0o777, 0o410])
def test_key_file_accessible_to_others_is_reported(keyfile: Path, mode: int) -> None:
    keyfile.chmod(mode)
    assert read_key(str(keyfile)) == KEY
    what, write = exposure(str(keyfile)) or ("", "")
    assert f"accessible to other users (mode {mode:04o})" in what
    assert f"'chmod 0400 {keyfile}'" in write


@pytest.mark.needs("other users")
def test_key_file_of_another_user_is_reported(keyfile: Path) -> None:
    os.chown(keyfile, 65534, 0)
    assert read_key(str(keyfile)) == KEY
    assert "belongs to user 65534, who could change it" in (exposure(str(keyfile)) or [""])[0]


@pytest.mark.parametrize("size", [KEY_SIZE_MIN, 1000, KEY_SIZE_MAX])
def test_key_sizes_within_the_limits_are_read(keyfile: Path, size: int) -> None:
    keyfile.chmod(0o600)
    keyfile.write_bytes(bytes(size))
    assert len(read_key(str(keyfile))) == size


def test_short_key_is_refused_and_long_key_is_truncated(keyfile: Path) -> None:
    keyfile.chmod(0o600)
    keyfile.write_bytes(bytes(KEY_SIZE_MIN - 1))
    assert "could only read 1016 bits of minimum 1024 bits" in refused(keyfile)
    keyfile.write_bytes(b"")
    assert "could only read 0 bits" in refused(keyfile)
    keyfile.write_bytes(bytes(KEY_SIZE_MAX) + b"more")
    assert read_key(str(keyfile)) == bytes(KEY_SIZE_MAX)


@pytest.mark.parametrize(
    ("make", "says"),
    [
        (lambda path: None, "No such file or directory; make one with 'corosync-keygen -k"),
        (lambda path: path.mkdir(), "is not a file"),
        (os.mkfifo, "is not a file"),
        (lambda path: path.symlink_to("nowhere"), "No such file"),
    ],
)
def test_missing_or_irregular_key_file_is_refused(
    tmp_path: Path, make: Callable[[Path], None], says: str
) -> None:
    path = tmp_path / "authkey"
    make(path)
    assert says in refused(path)


def test_unreadable_key_is_not_to_be_replaced() -> None:
    refusal = PermissionError(errno.EACCES, "Permission denied")
    with mock.patch("os.open", side_effect=refusal), pytest.raises(KeyFileError) as raised:
        read_key("authkey")
    assert raised.value.write.startswith(f"run as root, or let user {os.geteuid()} read the file")
