"""The comparison of positions, and the parsers, with outputs that Debian 12's and 13's servers have given."""

import json
import subprocess
from pathlib import Path

import pytest
from hypothesis import given, settings
from hypothesis import strategies as st

from aisexec.services.failover.amf.drivers.ocf import REDIS_PASSWORD_READER
from aisexec.services.failover.amf.positions import MARIADB, REDIS, Order, ServerState, mariadb
from aisexec.services.failover.amf.positions.types import DETAIL_MAX, order_of
from aisexec_guard.launch import AGENTS_COMMANDS

OUTPUTS = json.loads(Path(__file__).with_name("position_outputs.json").read_text())
MIRRORED = {Order.AHEAD: Order.BEHIND, Order.BEHIND: Order.AHEAD}

each_mariadb = pytest.mark.parametrize("version", ["mariadb-10.11", "mariadb-11.8"])
each_redis = pytest.mark.parametrize("version", ["redis-7.0", "redis-8.0"])
each_database = pytest.mark.parametrize("database", [MARIADB, REDIS], ids=lambda database: database.agent)


def state(version, case):
    return (REDIS if "redis" in version else MARIADB).parse(OUTPUTS[version][case])


def true_order(rows, other):
    return order_of(has_all=set(rows) >= set(other), other_has_all=set(other) >= set(rows))


# MariaDB.


@st.composite
def histories(draw, domain):
    """Return lists of GTIDs. Each new primary continues a part of an earlier list."""
    lines = [[]]
    for new_server in range(1, 5):
        line = draw(st.sampled_from(lines))
        line = line[: draw(st.integers(0, len(line)))]
        written = {gtid for one in lines for gtid in one}
        diverged = {server for _, server, _ in written - set(line)}
        server = draw(st.sampled_from([one for one in range(1, new_server + 1) if one not in diverged]))
        numbers = range(len(line) + 1, len(line) + 1 + draw(st.integers(1, 3)))
        lines.append(line + [(domain, server, number) for number in numbers])
    return lines


def listed(gtids, key_size):
    return ",".join("-".join(map(str, gtid)) for gtid in {gtid[:key_size]: gtid for gtid in gtids}.values())


def answer(logged, applied, received):
    status = [""] * 54
    status[10], status[11], status[43] = "Yes", "Yes", listed(received, 1)
    head = OUTPUTS["mariadb-10.11"]["alone"].rpartition("\n")[0]
    position = "position", listed(logged, 2), listed(applied, 1), "end"
    return MARIADB.parse("\n".join([head, "\t".join(status), "\t".join(position)]))


@st.composite
def two_replicas(draw):
    """Return the state, the applied GTIDs and the received GTIDs of each."""
    domains = [draw(histories(domain)) for domain in range(draw(st.integers(1, 2)))]
    replicas = []
    for _ in range(2):
        applied, received = [], []
        for lines in domains:
            line = draw(st.sampled_from(lines))
            line = line[: draw(st.integers(0, len(line)))]
            received += line
            applied += line[: draw(st.integers(0, len(line)))]
        replicas.append((answer(applied, applied, received), applied, received))
    return replicas


@settings(max_examples=300)
@given(two_replicas())
def test_gtids_compare_as_the_transactions_do(replicas):
    (first, applied, received), (second, other_applied, other_received) = replicas
    assert MARIADB.compare(first.applied, second.applied) is true_order(applied, other_applied)
    order = MARIADB.compare(first.received, second.received)
    assert order in (true_order(received, other_received), Order.INCOMPARABLE)
    assert MARIADB.compare(second.received, first.received) is MIRRORED.get(order, order)
    assert MARIADB.compare(first.received, first.applied) is true_order(received, applied)
    assert (first.received == first.applied) == (received == applied)
    if set(received) <= set(other_applied):
        assert MARIADB.compare(second.applied, first.received).has_all
        assert MARIADB.distance(first.received, second.applied) == len(other_applied) - len(received)


@given(histories(0), st.data())
def test_replica_that_has_logged_only_some_transactions_is_level_with_its_primary(lines, data):
    line = lines[-1]
    logged = [gtid for gtid in line if data.draw(st.booleans())]
    assert MARIADB.compare(answer(logged, line, line).applied, answer(line, [], []).applied) is Order.EQUAL


@pytest.mark.parametrize(
    ("position", "other", "order", "distance"),
    [
        ("", "", Order.EQUAL, 0),
        ("", "0-1-3", Order.BEHIND, 3),
        ("0-1-173,1-1-1", "1-1-1,0-1-173", Order.EQUAL, 0),
        ("0-1-173", "0-1-173,1-1-1", Order.BEHIND, 1),
        ("0-1-9,1-1-1", "0-1-10", Order.DIVERGED, 1),
        ("0-1-10", "0-1-9,0-2-20", Order.DIVERGED, 10),
        ("0-1-5,0-3-6", "0-1-100", Order.DIVERGED, 94),
        ("0-1-5+0-2-12", "0-1-9,0-2-12", Order.EQUAL, 0),
        ("0-1-5+0-2-12", "0-1-9+0-2-11", Order.AHEAD, 0),
        ("0-1-5+0-2-12", "0-1-9", Order.INCOMPARABLE, 0),
        ("0-1-18446744073709551615", "0-1-18446744073709551614", Order.AHEAD, 0),
        ("0-1-7", "0-1-7,5-9-80,5-9-80", Order.EQUAL, 0),
        ("0-1-7,5-9-70,5-9-70", "0-1-7,5-9-80,5-9-80", Order.EQUAL, 0),
        ("0-1-7,5-9-70,5-9-70", "0-1-7,5-9-80", Order.BEHIND, 10),
        ("0-1-7", "0-1-7,5-9-70,5-9-70+5-9-80", Order.BEHIND, 80),
        ("0-1", "0-1", Order.INCOMPARABLE, None),
    ],
)
def test_order_and_distance_of_gtids(position, other, order, distance):
    assert (MARIADB.compare(position, other), MARIADB.distance(position, other)) == (order, distance)


def test_domain_of_a_dump_counts_only_once_a_server_has_logged_it():
    own, foreign = (0, 1, 7), (5, 9, 80)
    loaded = answer(logged=[own], applied=[foreign], received=[foreign])
    assert loaded.received == loaded.applied
    assert MARIADB.compare(loaded.applied, "0-1-7") is Order.EQUAL
    assert MARIADB.compare(loaded.applied, "0-1-7,5-9-80") is Order.EQUAL
    assert MARIADB.compare(loaded.applied, "0-1-7,5-9-79") is Order.AHEAD


def test_restored_server_without_a_binary_log_is_ahead_of_an_empty_one():
    assert MARIADB.compare(answer(logged=[], applied=[(0, 1, 7)], received=[]).applied, "") is Order.AHEAD


@settings(max_examples=300)
@given(two_replicas())
def test_divergence_and_loss_are_those_of_the_transactions(replicas):
    (first, applied, _), (second, other_applied, other_received) = replicas
    assert mariadb.lacking(first.applied, second.applied) == len(set(other_applied) - set(applied))
    if mariadb.has_diverged(first.received, second.received):
        assert true_order(applied, other_received) is Order.DIVERGED


def test_replica_that_has_applied_its_domains_unevenly_has_not_diverged():
    assert not mariadb.has_diverged("0-1-5,1-1-9+0-1-8", "0-1-8,1-1-7")


@each_mariadb
def test_mariadb_primary(version):
    position = "0-1-5,1-1-1"
    flags = {"is_writable": True, "is_semi_sync": True, "is_waiting": True}
    primary, later = state(version, "primary"), state(version, "primary-not-waiting")
    assert primary == ServerState(position, position, later.run, **flags)
    assert (later.is_semi_sync, later.is_waiting, later.unwaited) == (True, False, 1)
    assert not state(version, "alone").is_durable


@each_mariadb
@pytest.mark.parametrize(
    ("case", "primary", "unapplied"),
    [
        ("level", "primary", 0),
        ("filtered", "primary-after-filtered", 0),
        ("backlog", "primary-before-backlog", 3),
    ],
)
def test_mariadb_replica_that_follows(version, case, primary, unapplied):
    replica, goal = state(version, case), state(version, primary).applied
    assert (replica.source, replica.is_following, replica.is_applying) == ("127.0.0.1", True, True)
    assert MARIADB.compare(replica.received, goal) is Order.EQUAL
    assert MARIADB.distance(replica.applied, goal) == unapplied


@each_mariadb
def test_mariadb_error_quotes_no_statement(version):
    assert "hidden-word" in OUTPUTS[version]["sql-error"]
    replica = state(version, "sql-error")
    assert (replica.is_following, replica.is_applying) == (True, False)
    assert replica.error == "error 1396: Error 'Operation CREATE USER failed for 'u'@'%'' on query"


@each_mariadb
def test_mariadb_primary_has_not_received_the_rest_of_its_relay_log(version):
    assert state(version, "promoted-with-relay-log").received == state(version, "sql-error").applied


@each_mariadb
def test_mariadb_replica_that_does_not_follow(version):
    diverged, restarted = state(version, "diverged"), state(version, "restarted")
    assert MARIADB.compare(diverged.applied, state(version, "primary-not-waiting").applied) is Order.DIVERGED
    assert diverged.link_error.startswith("error 1236: ")
    assert len(diverged.link_error) <= DETAIL_MAX
    assert (diverged.is_following, restarted.is_following, restarted.is_applying) == (False, False, False)
    assert restarted.run != diverged.run == state(version, "alone").run
    assert state(version, "empty")[:2] == ("", "")


@each_mariadb
def test_mariadb_output_that_is_cut_is_refused(version):
    output = OUTPUTS[version]["backlog"]
    parts = [output[start:] for start in range(1, len(output))]
    for part in parts + [output[:end] for end in range(output.rindex("\t"))]:
        with pytest.raises(ValueError, match="incomplete"):
            MARIADB.parse(part)


def test_mariadb_query_has_the_agents_access_and_no_password_in_its_arguments():
    names = "client_binary", "socket", "replication_user", "replication_passwd"
    values = "/opt/maria --defaults-file=/a -C", "/run/b.sock", "copier", "hidden-word"
    variables = {f"OCF_RESKEY_{name}": value for name, value in zip(names, values, strict=True)}
    command, other = MARIADB.command(variables), MARIADB.other_login(variables)
    account = "--socket=/run/b.sock", "--user=copier"
    assert command.argv[:6] == ("/opt/maria", "--no-defaults", "-C", "--skip-ssl", *account)
    assert other.argv[:6] == ("/opt/maria", "--defaults-file=/a", "-C", "--password", *account)
    assert "hidden-word" not in " ".join(command.argv + other.argv)
    assert (command.env, other.input) == ({"MYSQL_PWD": "hidden-word"}, "hidden-word\n")


@pytest.mark.tier("test")
@pytest.mark.parametrize("build", [MARIADB.command, MARIADB.other_login])
@pytest.mark.parametrize("default", ["/var/lib/mysql/mysql.sock", None])
def test_mariadb_query_has_the_default_socket_of_the_installed_agent(tmp_path, monkeypatch, build, default):
    """Debian patches that default, and Fedora does not."""
    library = tmp_path / "mysql-common.sh"
    if default:
        library.write_text("".join(f'\tOCF_RESKEY_socket_default="{one}"\n' for one in ("/of/bsd", default)))
    monkeypatch.setattr(mariadb, "AGENTS_LIBRARY", str(library))
    words = subprocess.check_output(build({"OCF_RESKEY_client_binary": "echo"}).argv, text=True).split()
    sockets = [word.removeprefix("--socket=") for word in words if word.startswith("--socket=")]
    assert sockets == [default or "/var/run/mysqld/mysqld.sock"]


@each_mariadb
@pytest.mark.parametrize(("case", "is_applied"), [("level", True), ("backlog", False), ("alone", False)])
def test_relay_log_counts_as_applied_only_if_the_server_shows_that(version, case, is_applied):
    status = "".join(line for line in OUTPUTS[version][case].split("\n") if line.count("\t") > 10)
    assert bool(mariadb.end_of_relay_log(f"Enter password: status\n{status}")) == is_applied
    cuts = (status[start:] for start in range(status.find("\t") + 1, len(status)))
    assert is_applied or not any(map(mariadb.end_of_relay_log, cuts))


# Redis.


@st.composite
def two_streams(draw):
    """Return the position and the bytes of two servers, each of which may have been promoted."""
    forks = {name: draw(st.integers(0, 3)) for name in "bc"}
    servers = []
    for _ in range(2):
        name, count = draw(st.sampled_from("abc")), draw(st.integers(0, 3))
        inherited = forks.get(name, 0)
        position = f"{name}:{inherited + count}" + (f",a:{inherited}" if name in forks else "")
        stream = [("a", n) for n in range(inherited)] + [(name, n) for n in range(count)]
        servers.append((position, stream))
    return servers


@given(two_streams())
def test_offsets_compare_as_the_streams_do(servers):
    (position, stream), (other, other_stream) = servers
    assert REDIS.compare(position, other) is true_order(stream, other_stream)
    assert REDIS.distance(position, other) == len(set(other_stream) - set(stream))


@each_redis
@pytest.mark.parametrize(
    ("case", "order"),
    [
        ("alone", Order.INCOMPARABLE),
        ("level", Order.EQUAL),
        ("demoted", Order.EQUAL),
        ("promoted", Order.EQUAL),
        ("promoted-and-written", Order.AHEAD),
        ("rejoined", Order.AHEAD),
    ],
)
def test_redis_position_beside_the_first_primarys(version, case, order):
    assert REDIS.compare(state(version, case).applied, state(version, "primary").applied) is order


@each_redis
def test_redis_roles(version):
    primary, replica, demoted = (state(version, case) for case in ("primary", "level", "demoted"))
    assert (primary.is_writable, primary.is_following) == (True, False)
    assert (replica.is_writable, replica.is_following, replica.source) == (False, True, "127.0.0.1")
    assert (demoted.is_writable, demoted.is_following, demoted.source) == (False, False, "")
    assert demoted.run == primary.run != replica.run


@each_redis
@pytest.mark.parametrize(("case", "problem"), [("down", "Could not connect"), ("denied", "WRONGPASS")])
def test_redis_refusal_is_named(version, case, problem):
    with pytest.raises(ValueError, match=problem):
        state(version, case)


@pytest.mark.tier("test")
@pytest.mark.parametrize(
    ("config", "password"),
    [
        ("# requirepass a\n", "none"),
        ("requirepass a\n  requirepass $b*\nport 1\n", "$b*"),
        ('requirepass a"b', 'a"b'),
        (r'requirepass "-a \"%s\\x\xc3\xa41"', '-a "%s\\xä1'),  # as CONFIG REWRITE writes it
    ],
)
def test_redis_client_gets_the_last_password_in_its_environment(tmp_path, config, password):
    client = tmp_path / "client"
    client.write_text('#!/bin/sh\nprintf "%s\\n" "$* ${REDISCLI_AUTH-none}"')
    client.chmod(0o755)
    (tmp_path / "conf").write_text(config)
    reader = {"BASH_ENV": REDIS_PASSWORD_READER, "HA_SBIN_DIR": str(AGENTS_COMMANDS)}
    paths = {"OCF_RESKEY_config": f"{tmp_path}/conf", "OCF_RESKEY_client_bin": str(client)}
    command = REDIS.command(reader | paths)
    output = subprocess.check_output(command.argv, env=command.env, text=True)
    assert output == f"-s /var/run/redis/redis.sock {password}\n"


# Both.


@each_database
@given(st.text("01-,+:a\n²", max_size=12), st.text("01-:a", max_size=5))
def test_any_text_can_be_compared(database, position, other):
    order = database.compare(position, other)
    assert database.compare(other, position) is MIRRORED.get(order, order)
    assert database.distance(position, other) is not None or order is Order.INCOMPARABLE
