"""`aisexec-pgcheck standby` against a real primary and standby, which listen only on Unix sockets."""

import os
import shutil
import signal
import subprocess
import tempfile
from contextlib import ExitStack
from pathlib import Path

import pytest

from aisexec_tools.lab import command
from aisexec_tools.postgresql import standby
from tests.drop_in.database import AS_POSTGRES, PROGRAMS
from tests.harness.wait import wait_until

pytestmark = [
    pytest.mark.skipif(not (PROGRAMS / "postgres").exists(), reason="needs the package postgresql"),
    pytest.mark.needs("other users"),
]


def run(program, *words):
    return command(*AS_POSTGRES, str(PROGRAMS / program), *map(str, words))


def control(data, action):
    run("pg_ctl", action, "-D", data, "-l", f"{data}.log", "-o", f"-k {data} -h '' -F")


def ask(data, statement):
    return run("psql", "-XqAt", "-h", data, "-c", statement)


def configure(data, setting):
    ask(data, f"alter system set {setting}")
    ask(data, "select pg_reload_conf()")


@pytest.fixture
def pair(monkeypatch):
    with ExitStack() as undo:
        home = Path(undo.enter_context(tempfile.TemporaryDirectory(dir="/tmp")))
        shutil.chown(home, "postgres")
        monkeypatch.chdir("/")
        primary, replica = home / "primary", home / "replica"
        run("initdb", "-N", "--auth=trust", primary)
        control(primary, "start")
        undo.callback(control, primary, "stop")
        ask(primary, "create user replicator replication")
        source = f"host={primary} user=replicator application_name=Node-2"
        run("pg_basebackup", "-NR", "-c", "fast", "-D", replica, "-d", source)
        (replica / ".s.PGSQL.5432.lock").unlink()
        control(replica, "start")
        undo.callback(control, replica, "stop")
        yield primary, replica


def test_standby_passes_only_while_it_is_synchronous_and_replaying(pair, monkeypatch):
    primary, replica = pair
    assert "must run as the owner" in standby.standby(str(replica))
    monkeypatch.setattr(os, "geteuid", lambda: replica.stat().st_uid)
    monkeypatch.setenv("PGUSER", "postgres")

    def expect(text):
        def is_reported():
            problem = standby.standby(str(replica))
            return text in problem if text else not problem

        wait_until(is_reported, 30, lambda: f"{text!r}, not {standby.standby(str(replica))!r}", poll=0.2)

    assert standby.standby(str(primary)) == ""
    expect("not synchronous")
    configure(primary, """synchronous_standby_names = '"node-2"'""")
    expect("")
    assert standby.examine(str(primary)).is_primary
    assert standby.examine(str(replica)).primary_position > 1 << 24
    configure(primary, "synchronous_commit = local")
    expect("synchronous_commit is local")
    configure(primary, "synchronous_commit = on")

    ask(replica, "select pg_wal_replay_pause()")
    expect("replay is paused")
    ask(replica, "select pg_wal_replay_resume()")
    startup = int(ask(replica, "select pid from pg_stat_activity where backend_type = 'startup'"))
    os.kill(startup, signal.SIGSTOP)
    try:
        ask(primary, "create table numbers (n int)")
        expect("no progress")
    finally:
        os.kill(startup, signal.SIGCONT)

    ask(primary, "alter user replicator nologin")
    expect('cannot ask the primary: role "replicator" is not permitted')
    ask(primary, "alter user replicator login")
    expect("")

    configure(primary, "max_connections = 150")
    control(primary, "stop")
    expect("not streaming")
    assert standby.standby(str(primary)) == "PostgreSQL is not running"
    control(primary, "start")
    expect("max_connections is lower")
    configure(replica, "max_connections = 150")
    control(replica, "restart")
    expect("")


@pytest.mark.parametrize("user", ["postgres", "replicator"], ids=["all slots", "unreserved slots"])
def test_full_primary_is_told_from_a_broken_standby(pair, user, monkeypatch):
    primary, replica = pair
    monkeypatch.setattr(os, "geteuid", lambda: replica.stat().st_uid)
    monkeypatch.setenv("PGUSER", "postgres")
    configure(primary, "max_connections = 5")
    control(primary, "restart")

    def examine():
        return standby.examine(str(replica))

    wait_until(lambda: "not synchronous" in examine().problem, 30, "the standby streams", poll=0.2)
    with ExitStack() as clients:

        def is_full():
            words = [PROGRAMS / "psql", "-h", primary, "-U", user, "postgres"]
            clients.enter_context(subprocess.Popen(words, stdin=subprocess.PIPE))
            return examine().is_primary_full

        wait_until(is_full, 30, "the primary is full", poll=0.2)
        assert "cannot ask the primary" in examine().problem
        ask(replica, "select pg_wal_replay_pause()")
        assert "replay is paused" in examine().problem
        assert not examine().is_primary_full
