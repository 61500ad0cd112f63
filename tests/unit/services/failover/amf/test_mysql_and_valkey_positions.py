"""The positions of the agent mysql, and the paths of the agent valkey."""

import subprocess

import pytest

from aisexec.services.failover.amf.positions import MYSQL, REDIS, Order, redis


@pytest.mark.parametrize(
    ("position", "other", "order"),
    [
        ("1:000007:400", "1:000007:400", Order.EQUAL),
        ("1:000007:90", "1:000007:400", Order.BEHIND),
        ("1:999999:400", "1:1000000:4", Order.BEHIND),
        ("1:000008:4", "1:000007:5000000000", Order.AHEAD),
        ("2:000007:400", "1:000007:400", Order.INCOMPARABLE),
        ("", "1:000007:400", Order.INCOMPARABLE),
    ],
)
def test_mysql_positions_compare_only_in_the_logs_of_one_primary(position, other, order):
    assert MYSQL.compare(position, other) is order


def test_demoted_mysql_primary_has_the_position_of_its_own_log():
    state = MYSQL.parse("settings\t1\t2\nbinlog.000003\t342\t\t\nend-of-answer")
    assert (state.received, state.is_following, state.is_writable) == ("2:000003:342", False, False)


@pytest.mark.parametrize("output", ["", "end-of-answer", "settings\t0\t1\nend-of-answer"])
def test_mysql_answer_without_a_position_is_refused(output):
    with pytest.raises(ValueError, match="the server"):
        MYSQL.parse(output)


@pytest.mark.tier("test")
@pytest.mark.parametrize(("default", "name"), [("${__SCRIPT_NAME}", "valkey"), ("redis", "redis")])
def test_valkey_query_has_the_default_paths_of_its_agent(tmp_path, monkeypatch, default, name):
    agent = tmp_path / "resource.d/local/valkey"
    agent.parent.mkdir(parents=True)
    agent.write_text(f'OCF_RESKEY_rundir_default="/var/run/{default}"\n')
    monkeypatch.setattr(redis, "OCF_ROOT", str(tmp_path))
    variables = {"OCF_RESOURCE_PROVIDER": "local", "OCF_RESOURCE_TYPE": "valkey"}
    command = REDIS.command({**variables, "OCF_RESKEY_client_bin": "echo"})
    assert subprocess.check_output(command.argv, text=True) == f"-s /var/run/{name}/{name}.sock\n"
