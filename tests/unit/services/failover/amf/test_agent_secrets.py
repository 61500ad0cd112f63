"""An agent's passwords reach neither its output nor the system log."""

import subprocess
from pathlib import Path

import pytest

from aisexec.config.types.cluster import Component, Kind
from aisexec.services.failover.amf.drivers import ocf
from aisexec.services.failover.amf.drivers.secrets import secrets_of
from aisexec_guard.kernel.secrets import SecretFilter, secrets_in
from aisexec_guard.launch import AGENTS_COMMANDS

pytestmark = pytest.mark.tier("test")

FUNCTIONS = Path("/usr/lib/ocf/lib/heartbeat/ocf-shellfuncs")
AGENT = "/usr/lib/ocf/resource.d/heartbeat/mariadb"


def agent(**parameters):
    env = tuple((f"OCF_RESKEY_{name}", value) for name, value in parameters.items())
    name = "safComp=mariadb,safSu=node1,safSg=db"
    return Component(name, Kind.AGENT, instantiate=(AGENT, "start"), terminate=(AGENT, "stop"), env=env)


def environment(component, action="notify", *, keeps=False):
    return ocf.build_command(component, "node1", ocf.Action(action, 10.0), {}, keeps=keeps).env


@pytest.mark.parametrize(
    ("parameters", "secrets"),
    [
        ({"replication_user": "replica", "replication_passwd": "Canary"}, ["Canary"]),
        ({"passwd": "Canary", "test_passwd": "Canary-bird"}, ["Canary-bird", "Canary"]),
        ({"conninfo": "host=alpha password=Canary port=1234"}, ["Canary"]),
        ({"options": "--init=--password='Can ary' --verbose"}, ["Can ary"]),
        ({"url": "https://user:Canary@alpha/status"}, ["Canary"]),
        ({"passwd": "Can  ary"}, ["Can  ary", "Can ary"]),
        ({"password_file": "/etc/secret", "passwd": "abc"}, []),
    ],
)
def test_passwords_are_found_in_parameters(parameters, secrets):
    assert secrets_of([agent(**parameters)]) == secrets


@pytest.mark.parametrize("keeps", [False, True])
def test_guard_hides_them_in_the_output_of_an_action(keeps):
    env = environment(agent(passwd="Canary", test_passwd="Finch"), keeps=keeps)
    assert SecretFilter(secrets_in(env)).feed(b"Canary, Finch\n") == b"(not shown), (not shown)\n"


def test_guard_leaves_the_metadata_whole():
    assert secrets_in(environment(agent(passwd="monitor"), "meta-data")) == []


@pytest.fixture
def logged(tmp_path):
    """Run a script with an agent's variables, and return the arguments that the system's logger gets."""
    logger = tmp_path / "logger"
    logger.write_text(f'#!/bin/sh\nprintf "%s\\n" "$@" >> {tmp_path}/log\n')
    logger.chmod(0o755)

    def run(script, password):
        env = {**environment(agent(passwd=password)), "PATH": f"{AGENTS_COMMANDS}:{tmp_path}:/usr/bin:/bin"}
        subprocess.run(["sh", "-c", script], env=env, stdin=subprocess.DEVNULL, timeout=30, check=True)
        return (tmp_path / "log").read_text().splitlines()

    return run


@pytest.mark.parametrize("password", ["Canary", "*[a-z]?\\$(id)'\"`", "süß und sauer", "show", "daemon"])
def test_logger_hides_a_password_whatever_its_characters(logged, password):
    script = 'logger -t db -p daemon.err "a $OCF_RESKEY_passwd$OCF_RESKEY_passwd * b" ""'
    assert logged(script, password) == ["-t", "db", "-p", "daemon.err", "a (not shown)(not shown) * b", ""]


def test_logger_changes_nothing_without_secrets(logged):
    assert logged("logger -- 'a  b' '*'", "") == ["--", "a  b", "*"]


@pytest.mark.skipif(not FUNCTIONS.exists(), reason="needs package: resource-agents")
@pytest.mark.parametrize("command", ["false --password=Canary", "sh -c 'echo near Canary; exit 1'"])
def test_failed_command_of_an_agent_is_logged_without_its_password(logged, command):
    *_, priority, message = logged(f". {FUNCTIONS}; ! ocf_run {command}", "Canary")
    assert priority == "daemon.err"
    assert message.rstrip().endswith("(not shown)")


@pytest.mark.parametrize("is_path", [False, True])
@pytest.mark.parametrize(
    ("arguments", "seen"),
    [
        ("--user=root --password='a$*' -e \"set 'a\\$*'\" -N", "--user=root -N|a$*|set 'a$*'\n"),
        ("--user=root --password=a", "--user=root|a|input"),
        ("--user=root --password= -e 'do 1'", "--user=root --password=||do 1\n"),
        ("--user=replica --password=a -e 'do 1'", "--user=replica --password=a -e do 1||input"),
    ],
)
def test_mariadb_client_gets_no_password_of_root_as_an_argument(tmp_path, is_path, arguments, seen):
    client = tmp_path / "mysql"
    client.write_text('#!/bin/sh\nprintf "%s|%s|" "$*" "$MYSQL_PWD"; cat; exit 3')
    client.chmod(0o755)
    env = environment(agent(client_binary=str(client)) if is_path else agent())
    env = {**env, "PATH": f"{tmp_path}:/usr/bin:/bin", "HA_SBIN_DIR": str(AGENTS_COMMANDS)}
    argv = "bash", "-c", f'"${{OCF_RESKEY_client_binary-mysql}}" {arguments}'
    done = subprocess.run(argv, env=env, input="input", capture_output=True, text=True, check=False)
    assert (done.returncode, done.stdout, done.stderr) == (3, seen, "")
