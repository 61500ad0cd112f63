"""Runs the recipe's scripts on two PostgreSQL servers, without a cluster and without a network."""

from __future__ import annotations

import os
import re
import shutil
import signal
import subprocess
import tempfile
from pathlib import Path

import pytest

from aisexec_tools.lab import command
from tests.drop_in.database import AS_POSTGRES, PROGRAMS
from tests.drop_in.year.recipe import PAGE, initdb_options
from tests.harness.node import ROOT
from tests.harness.wait import wait_until

pytestmark = [
    pytest.mark.skipif(not (PROGRAMS / "postgres").exists(), reason="PostgreSQL is not installed"),
    pytest.mark.needs("other users"),
]

SETTINGS = "listen_addresses = ''\nwal_keep_size = 64MB\nshared_buffers = 1MB\nfsync = off\n"


def postgres(program, *words):
    return command(*AS_POSTGRES, "env", "--chdir=/", str(PROGRAMS / program), *map(str, words))


class Server:
    """A data directory whose server listens on a Unix socket beside it."""

    def __init__(self, home):
        self.home, self.data = home, home / "data"
        home.mkdir()
        shutil.chown(home, "postgres")

    def start(self, primary=None):
        """Start as a replica, as the agent always does, and catch up with the primary if there is one."""
        (self.data / "standby.signal").touch()
        source = f"host={primary.home}" if primary else ""
        options = f"-k {self.home} -c primary_conninfo={source}"
        postgres("pg_ctl", "-D", self.data, "-l", self.home / "log", "-o", options, "start")
        if primary:
            primary.ask("insert into numbers select max(n) + 1 from numbers")
            wait_until(lambda: self.rows == primary.rows, 20, (self.home / "log").read_text)

    def promote(self):
        postgres("pg_ctl", "-D", self.data, "promote")

    def stop(self, mode="immediate"):
        if (self.data / "postmaster.pid").exists():
            postgres("pg_ctl", "-D", self.data, "-m", mode, "stop")

    def ask(self, statement):
        return postgres("psql", "-XqAt", "-h", self.home, "-c", statement)

    @property
    def rows(self):
        return self.ask("select n from numbers order by n").split()

    @property
    def copies(self):
        return sorted(self.home.glob("data.saved-*"))

    def prepare(self, primary):
        """Run the script. Its output includes the arguments that crm_attribute has got."""
        (self.home / "crm_attribute").write_text('#!/bin/sh\necho "$*" >&2\n')
        (self.home / "crm_attribute").chmod(0o755)
        parameters = {"pgdata": self.data, "tmpdir": self.home, "psql": PROGRAMS / "psql"}
        parameters["master_ip"] = primary.home if primary else "/nowhere"
        env = {f"OCF_RESKEY_{name}": str(value) for name, value in parameters.items()}
        env |= {"PATH": f"{self.home}:{os.environ['PATH']}", "OCF_RESOURCE_INSTANCE": "db.pgsql"}
        env["SA_AMF_ACTIVE_NODE"] = "other" if primary else ""
        script = ROOT / "libais/ocf/bin/aisexec-follow-primary"
        return subprocess.run([script], env=env, capture_output=True, text=True, timeout=60)

    def follow(self, primary):
        """Run the script, check that the replica then catches up, and return the script's output."""
        done = self.prepare(primary)
        assert done.returncode == 0, done.stderr
        self.start(primary)
        return done.stderr


@pytest.fixture
def pair():
    """Provide a primary, and a replica that began without any data."""
    with tempfile.TemporaryDirectory() as directory:
        Path(directory).chmod(0o755)
        first, second = servers = Server(Path(directory, "a")), Server(Path(directory, "b"))
        try:
            (first.home / "password").write_text("secret")
            options = *initdb_options(ROOT / PAGE).split(), f"--pwfile={first.home}/password"
            postgres("initdb", *options, "-N", "-D", first.data, "--wal-segsize=1")
            with (first.data / "postgresql.conf").open("a") as file:
                file.write(SETTINGS)
            first.start()
            first.promote()
            first.ask("create table numbers as select 0 as n")
            assert "no primary to copy it from" in second.prepare(None).stderr
            second.follow(first)
            yield servers
        finally:
            for server in servers:
                server.stop()


def test_data_that_is_only_older_is_not_copied(pair):
    first, second = pair
    # The primary restarts, and so changes its timeline, once beside its replica and once while that is off.
    for is_off in (False, True):
        if is_off:
            second.stop()
        first.stop("fast")
        first.start()
        first.promote()
        if not is_off:
            first.ask("insert into numbers values (100)")
            wait_until(lambda: "100" in second.rows, 20, "the replica follows the new timeline")
            second.stop()
        second.follow(first)
    first.stop("fast")
    second.promote()
    assert "--delete" in first.follow(second)
    assert first.copies == second.copies == []


def test_diverged_primary_is_saved_and_rewound(pair):
    first, second = pair
    second.promote()
    first.ask("insert into numbers values (-1)")
    first.stop()
    output = first.follow(second)
    (saved,) = first.copies
    assert "pg_rewind: Done!" in output
    assert f"--name db.pgsql-saved-copies --update {saved.name}\n" in output
    first.stop()
    first.data = saved
    first.start()
    assert "-1" in first.rows


def test_equal_timeline_numbers_with_different_histories_have_diverged(pair):
    first, second = pair
    second.stop()
    first.ask("insert into numbers values (-1)")
    first.stop("fast")
    for server in pair:
        server.start()
        server.promote()
    first.stop("fast")
    first.follow(second)
    assert len(first.copies) == 1


def test_replica_that_was_ahead_of_the_new_primary_has_diverged(pair):
    first, second = pair
    third = Server(first.home.with_name("c"))
    try:
        third.follow(first)
        third.promote()
        first.ask("insert into numbers values (-1)")
        wait_until(lambda: "-1" in second.rows, 20, "the replica has the row")
        second.stop()
        second.follow(third)
        assert len(second.copies) == 1
    finally:
        third.stop()


def start_like_the_agent(server):
    log = server.home / "log"
    (server.data / "standby.signal").touch()
    script = shutil.copy(ROOT / "libais/ocf/bin/aisexec-pg_ctl", server.home)
    env = os.environ | {"OCF_RESKEY_psql": str(PROGRAMS / "psql"), "OCF_RESKEY_logfile": str(log)}
    words = *AS_POSTGRES, script, "-D", server.data, "-l", log, "-o", f"-k {server.home}", "-W", "start"
    return subprocess.run(words, env=env, cwd="/", capture_output=True, text=True, timeout=60)


def test_start_fails_with_the_cause_when_the_server_exits(pair):
    first, _ = pair
    assert first.ask("select count(*) from pg_hba_file_rules where auth_method = 'trust'").strip() == "0"
    first.stop()
    for file in (first.data / "postgresql.conf", first.data / "pg_hba.conf"):
        correct = file.read_text()
        file.write_text(f"{correct}max_conections = 5\n")
        failed = start_like_the_agent(first)
        assert failed.returncode == 1
        assert file.name in failed.stderr
        file.write_text(correct)
    assert start_like_the_agent(first).returncode == 0
    assert first.rows


def test_max_connections_is_lowered_on_the_primary_first(pair):
    first, second = pair
    for server in pair:
        with (server.data / "postgresql.conf").open("a") as file:
            file.write("max_connections = 20\n")
        postgres("pg_ctl", "restart", "-D", server.data, "-l", server.home / "log")
        first.ask("insert into numbers select max(n) + 1 from numbers")
        wait_until(lambda: second.rows == first.rows, 20, (second.home / "log").read_text)
    assert second.ask("show max_connections").strip() == "20"


def test_timeout_of_the_paf_recipe_ends_the_wait_for_a_silent_standby(pair):
    """A standby falls silent when the virtual IP, through which it has connected, is removed."""
    first, second = pair
    recipe = (ROOT / PAGE).read_text().partition("\n## PostgreSQL with PAF\n")[2]
    with (first.data / "postgresql.conf").open("a") as file:
        file.writelines(re.findall(r"wal_sender_timeout = .*\n", recipe))
    first.ask("select pg_reload_conf()")
    receiver = int(second.ask("select pid from pg_stat_wal_receiver"))
    os.kill(receiver, signal.SIGSTOP)
    try:
        # With PostgreSQL's default, the stop would take a minute.
        postgres("pg_ctl", "-D", first.data, "-m", "fast", "--timeout=25", "stop")
    finally:
        os.kill(receiver, signal.SIGCONT)
    assert "due to replication timeout" in (first.home / "log").read_text()
