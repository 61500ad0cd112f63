"""File permissions, diffs and reports agree on the names of secrets."""

import pytest

from aisexec.config.secrets import file_has_password, without_secrets
from aisexec.services.fencing.fence_agents import hide_secrets, split_options
from aisexec_tools.aisctl.redaction import Redactor
from aisexec_tools.importing.pacemaker_forms import tree


@pytest.mark.parametrize(
    "name", ["MYSQL_PWD", "REDISCLI_AUTH", "PGPASSWORD", "credentials", "api-key", "hexadecimal_kg", "pw"]
)
def test_secret_is_one_everywhere(name):
    setting = f"{name}=hunter2"
    assert file_has_password(f"fence: fence_example {setting}\n".encode())
    assert "hunter2" not in without_secrets(f"fence: fence_example {setting}")
    assert "hunter2" not in hide_secrets("hunter2 is wrong", {name: "hunter2"})
    assert "hunter2" not in Redactor().text(setting)
    assert "hunter2" not in tree.without_secrets(setting)


@pytest.mark.parametrize("name", ["auth", "--auth", "auth_url", "secauth", "key", "pwd_file", "pwr"])
def test_other_setting_leaves_a_file_readable(name):
    assert not file_has_password(f"fence: fence_example {name}=value\n".encode())


def test_secret_names_do_not_change_what_an_agent_gets():
    options = split_options("--use-auth ip=a --pwd -v --password -x")
    assert options == {"use_auth": "1", "ip": "a", "pwd": "1", "verbose": "1", "password": "-x"}
