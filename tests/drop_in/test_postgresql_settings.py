"""Follows "Change PostgreSQL's settings" in docs/operating/postgresql.md, and makes its mistakes.

Each test ends with a healthy cluster, which the next one uses.
"""

import pytest

from tests.drop_in.start_checks import assert_stays_healthy
from tests.drop_in.year.cluster import running_cluster
from tests.drop_in.year.recipe import AgentRecipe, ask
from tests.drop_in.year.servers import PAIR, TIMEOUT

pytestmark = pytest.mark.timeout(1200)

SETTINGS = "/srv/pg/data/postgresql.conf"


@pytest.fixture(scope="module")
def cluster(tmp_path_factory):
    directory = tmp_path_factory.mktemp("site")
    with running_cluster(directory, AgentRecipe(directory)) as running:
        running.start_database()
        yield running


def wait_for_cause(cluster, state, cause):
    service = {}

    def is_shown():
        service.update(cluster.status(PAIR[0])["services"][0])
        return service["state"] == state and cause in service["reason"]

    cluster.wait(is_shown, lambda: f"db is {state} with {cause!r}, but it is {service}")
    print(service["reason"])


def test_start_checks_raise_no_false_alarm(cluster):
    members = [cluster.servers[name] for name in PAIR]
    assert_stays_healthy(*members)
    name = cluster.replica
    cluster.aisctl(name, f"service move db {name}")
    cluster.wait_until_healthy()
    assert_stays_healthy(*members)
    cluster.servers.shut_down(name)
    cluster.servers.switch_on(name)
    cluster.wait_until_healthy()
    assert_stays_healthy(*members)


def test_limit_that_is_raised_only_on_the_primary_degrades_the_service(cluster):
    primary, replica = cluster.primary, cluster.replica
    cluster.run(primary, f"echo 'max_connections = 150' >>{SETTINGS}")
    cluster.aisctl(primary, "service restart db --no-wait")
    wait_for_cause(cluster, "degraded", "max_connections is lower than on the primary")

    def refusal():
        status, output = cluster.servers[primary].call(f"aisctl service move db {replica}", TIMEOUT)
        assert status != 0
        return output

    cluster.wait(lambda: "max_connections" in refusal(), "only the check stands against a move")
    cluster.wait_for_write()

    cluster.run(replica, f"echo 'max_connections = 150' >>{SETTINGS}")
    cluster.aisctl(primary, f"service restart db/{replica}")
    cluster.wait_until_healthy()
    assert cluster.primary == primary


def test_limit_is_lowered_in_maintenance(cluster):
    primary, replica = cluster.primary, cluster.replica
    cluster.aisctl(primary, "maintenance on --service db")
    for name in (primary, replica):
        cluster.run(name, f"echo 'max_connections = 50' >>{SETTINGS}")
        cluster.run(name, cluster.recipe.block("pg_ctl restart"))
        cluster.wait_for_write()
    cluster.aisctl(primary, "maintenance off --service db")
    cluster.wait_until_healthy()
    assert cluster.primary == primary
    assert [ask(cluster.servers[name], "show max_connections") for name in PAIR] == ["50", "50"]


def test_template_without_the_agents_lines_degrades_the_service(cluster):
    replica = cluster.servers[cluster.replica]
    assert replica.path(SETTINGS).read_text().count("# added by pgsql RA") == 2
    reload = "kill -HUP $(head -n 1 /srv/pg/data/postmaster.pid)"
    replica.run(f"cp {SETTINGS} /root/settings")

    def has_stopped_replication():
        # The agent appends the lines again at each check, which may come before the reload.
        replica.run(f"grep -v 'added by pgsql RA' /root/settings >{SETTINGS}; {reload}")
        return not cluster.replication()

    cluster.wait(has_stopped_replication, "replication stops")
    wait_for_cause(cluster, "degraded", "not streaming")
    cluster.wait_until_degraded()
    replica.run(f"cat /root/settings >{SETTINGS}; {reload}")
    cluster.wait_until_healthy()


def test_status_names_the_start_that_a_typo_prevents(cluster):
    """The replica stops before the primary, so it is not provably current and must not take over."""
    primary = cluster.primary
    cluster.run(primary, f"echo 'max_conections = 5' >>{SETTINGS}")
    cluster.aisctl(primary, "service restart db --no-wait")
    machine = cluster.servers[primary]
    cluster.wait(lambda: "retrying after" in machine.run("journalctl -u corosync"), "the starts have failed")
    wait_for_cause(cluster, "failed", "Can't start PostgreSQL")
    assert "max_conections" in machine.run("journalctl -u corosync")

    cluster.run(primary, f"sed -i /max_conections/d {SETTINGS}")
    cluster.aisctl(primary, "service clear db")
    cluster.wait_until_healthy()
    assert cluster.primary == primary
