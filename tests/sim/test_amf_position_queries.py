"""Each node asks its MariaDB or Redis server for its position, and no query disturbs the service."""

from math import inf

import pytest

from aisexec.services.failover.amf.engine import Amf
from aisexec.services.failover.amf.replica.poller import ANSWER_TIME, QUERY_INTERVAL
from tests.harness.shared.sim.databases import databases

pytestmark = pytest.mark.tier("ci")

each_agent = pytest.mark.parametrize("agent", ["mariadb", "redis"])


def unit_on(cluster, name):
    (unit,) = cluster.world.node(name).executive.services[Amf.id].local.neighbours.units.values()
    return unit


def record_answers(unit):
    answers = []
    unit.neighbours.on_position.append(lambda unit: answers.append(unit.position.answer))
    return answers


@pytest.mark.tier("all", after=1)
@each_agent
def test_server_is_asked_every_two_seconds_whatever_the_monitors_interval(agent):
    with databases(2, agent, lines=["every = 60s"]) as cluster:
        cluster.run(5)
        before = [server.queries for server in cluster.servers]
        cluster.run(10 * QUERY_INTERVAL)
        assert [server.queries - 10 for server in cluster.servers] == before
        assert unit_on(cluster, "node1").position.state.is_writable
        assert unit_on(cluster, "node2").position.state.is_following


@pytest.mark.tier("all")
@each_agent
@pytest.mark.parametrize("fault", [("query_error", "no access"), ("query_time", inf)], ids=["fails", "hangs"])
def test_query_without_an_answer_restarts_nothing(agent, fault):
    with databases(2, agent) as cluster:
        before = [(server.starts, getattr(server, fault[0])) for server in cluster.servers]
        for server in cluster.servers:
            setattr(server, *fault)
        cluster.run(60)
        for name in "node1", "node2":
            answer = unit_on(cluster, name).position.answer
            assert answer.state is None
            assert "no access" in answer.problem or "has not answered in 10 s" in answer.problem
        for server, (_, value) in zip(cluster.servers, before, strict=True):
            setattr(server, fault[0], value)
        assert cluster.wait(lambda: all(unit_on(cluster, one.name).position.state for one in cluster.servers))
        assert [server.starts for server in cluster.servers] == [starts for starts, _ in before]
        assert (cluster.primary, cluster.current()) == ("node1", ["node1", "node2"])


@pytest.mark.tier("all")
def test_hung_queries_do_not_pile_up_and_each_request_gets_an_answer():
    with databases() as cluster:
        unit, server = unit_on(cluster, "node2"), cluster["node2"]
        server.query_time, before = inf, server.queries
        for _ in range(8):
            asked_at = unit.env.host.context.now
            unit.position.refresh()
            cluster.run(ANSWER_TIME + 0.1)
            assert unit.position.answer.began_at >= asked_at
        assert server.queries - before <= 4


def test_request_during_a_query_gets_a_later_one():
    with databases() as cluster:
        unit = unit_on(cluster, "node1")
        cluster["node1"].query_time = 1.0
        unit.position.refresh()
        cluster.run(0.5)
        answers = record_answers(unit)
        cluster["node1"].write(1)
        asked_at = unit.env.host.context.now
        unit.position.refresh()
        cluster.run(1.7)
        old, new = answers
        assert old.began_at < asked_at <= new.began_at
        assert unit.position.database.distance(old.state.applied, new.state.applied) == 1


def test_single_failure_is_not_reported():
    with databases() as cluster:
        unit, server = unit_on(cluster, "node1"), cluster["node1"]
        answers = record_answers(unit)
        server.query_error, server.query_time, before = "killed", 0.5, server.queries
        assert cluster.wait(lambda: server.queries > before)
        server.query_error = ""
        cluster.run(3)
        assert answers
        assert all(answer.state for answer in answers)


def test_account_that_requires_tls_is_refused_only_once():
    with databases() as cluster:
        answers = record_answers(unit_on(cluster, "node2"))
        before = cluster["node2"].queries
        cluster["node1"].requires_tls = cluster["node2"].requires_tls = True
        cluster.run(10)
        assert all(answer.state for answer in answers)
        assert cluster["node2"].queries - before == len(answers) + 1
        cluster.play("power-off node1")
        assert cluster.wait_for_primary() == "node2"


def test_problem_shows_no_password():
    with databases(parameters="replication_passwd=hidden-word") as cluster:
        cluster["node2"].query_error = "hidden-word is wrong"
        cluster.run(3)
        assert unit_on(cluster, "node2").position.answer.problem.endswith("(not shown) is wrong")


@pytest.mark.tier("all")
def test_stopped_server_has_no_position_and_is_not_asked():
    with databases() as cluster:
        cluster["node2"].query_time = inf
        cluster.run(3)
        assert cluster.aisctl("node standby node2").status == 0
        unit = unit_on(cluster, "node2")
        answers = record_answers(unit)
        cluster.run(30)
        assert (unit.position.state, unit.position.answer.problem, answers) == (None, "", [])


@pytest.mark.tier("all")
def test_new_daemon_sees_the_same_run_of_the_server():
    with databases() as cluster:
        before = unit_on(cluster, "node2").position.state
        cluster.play("restart-daemon node2 1", "settle")
        assert unit_on(cluster, "node2").position.state == before
