"""The gateway gets the same settings from the daemon as from the file, and the check knows its user."""

import os
import pwd
import tempfile
from dataclasses import replace
from pathlib import Path

import pytest

from aisexec.config.effective import effective
from aisexec.config.gateway import gateway_from_cmap, read_gateway
from aisexec.config.keys import configuration_keys
from aisexec.config.machine import read_problem
from aisexec.config.problems import Problems
from aisexec.icmap import ValueType
from aisexec.node.rights import GATEWAY_KEYS
from tests.harness.shared.unit.config_gateway import ALPHA, loaded_with
from tests.unit.config.support import all_messages

TLS = "kv {\nlisten: https://0.0.0.0 http://[::1]:9\ntls_certificate: /a\ntls_key: /b\ntls_client_ca: /c\n}\n"
PLAIN = "kv {\nlisten: http://127.0.0.1\n}\n"


@pytest.mark.parametrize("sections", ["", PLAIN, TLS + "rights {\nstore: 900, @0\n}\n"])
def test_keys_that_the_daemon_shows_give_the_settings_of_the_file(tmp_path, sections):
    loaded = loaded_with(sections, tmp_path)
    keys = configuration_keys(loaded, effective(loaded, ALPHA))

    def get(key):
        assert GATEWAY_KEYS.fullmatch(key.encode())
        if (value := keys.get(key)) is None:
            return None
        return value.data[:-1].decode() if value.type is ValueType.STRING else str(value.number)

    assert gateway_from_cmap(get, "", Problems()) == read_gateway(loaded.path, "", Problems())


@pytest.mark.parametrize(
    ("sections", "warns"),
    [
        ("", False),
        (PLAIN, True),
        (PLAIN + "rights {\nstore: 5\n}\n", True),
        (PLAIN + "rights {\nstore: 900\n}\n", False),
        (PLAIN + "uidgid {\ngid: 901\n}\n", False),
    ],
)
def test_check_warns_if_the_gateway_may_not_use_the_store(tmp_path, sections, warns):
    assert ("to rights.store" in str(all_messages(loaded_with(sections, tmp_path), ALPHA))) is warns
    without_user = replace(ALPHA, user_ids=lambda user: None)
    assert "to rights.store" not in str(all_messages(loaded_with(sections, tmp_path), without_user))


@pytest.mark.needs("other users")
@pytest.mark.parametrize(
    ("folder", "mode", "has_group", "blocked"),
    [(0o755, 0o640, True, None), (0o755, 0o640, False, "key"), (0o711, 0o644, False, None),
     (0o700, 0o644, False, ""), (0o755, 0o604, True, "key")],
)  # fmt: skip
def test_read_problem_names_the_file_or_directory(folder, mode, has_group, blocked):
    with tempfile.TemporaryDirectory(dir="/tmp") as name:
        key = Path(name, "key")
        assert "there is no file" in read_problem(str(key), "nobody")
        key.touch()
        os.chown(key, 0, pwd.getpwnam("nobody").pw_gid if has_group else 0)
        key.chmod(mode)
        key.parent.chmod(folder)
        expected = "" if blocked is None else f"nobody has no access to {Path(name, blocked)}"
        assert read_problem(str(key), "nobody") == expected
