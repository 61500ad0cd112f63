"""The queries for the replicas' positions are cheap and harmless on real MariaDB servers."""

import pytest

from tests.drop_in.mariadb import PASSWORD, Database
from tests.drop_in.year.servers import PAIR

CLIENTS = "pgrep -f '^mysql --no-defaults' || :"
SELECTS = "show global status like 'com_show_slave_status'"
QUERIES = 5

pytestmark = pytest.mark.timeout(600)


def with_rare_monitors(text):
    return text.replace("every = 2s", "every = 600s")


@pytest.fixture(scope="module")
def database(tmp_path_factory):
    """The recipe's service, with monitors so rare that only the queries run."""
    with Database.running_on(tmp_path_factory.mktemp("mariadb"), PAIR, edit=with_rare_monitors) as database:
        yield database


def await_queries(database, name, count):
    def queries():
        return int(database.sql(name, SELECTS).split()[1])

    wanted = queries() + count
    database.wait(lambda: queries() >= wanted)


def test_one_client_answers_many_queries(database):
    primary = database.primary()
    await_queries(database, primary, 1)
    (client,) = database.servers[primary].run(CLIENTS).split()
    await_queries(database, primary, QUERIES)
    assert database.servers[primary].run(CLIENTS).split() == [client]


def test_hung_query_shows_no_password_and_restarts_nothing(database):
    (replica,) = (database.servers[name] for name in database.replicas())
    database.writer.stop()
    pid = replica.run("pidof mariadbd").strip()
    replica.run(f"kill -STOP {pid}")
    seen = set()

    def has_seen_two():
        seen.update(replica.run(CLIENTS).split())
        return len(seen) >= 2

    try:
        database.wait(has_seen_two)
        database.await_status("has not answered in 10 s")
        assert len(replica.run(CLIENTS).split()) == 1
        assert PASSWORD not in replica.run("ps -eww -o args")
    finally:
        replica.run(f"kill -CONT {pid}")
    database.settle()
    assert replica.run("pidof mariadbd").strip() == pid
    assert not database.logs_with_password()


def test_no_client_or_pipe_outlasts_the_service(database):
    database.order("service stop db")
    leftovers = f"{CLIENTS}; find /run -maxdepth 1 -name '*.query-*'"
    database.wait(lambda: not any(database.servers[name].run(leftovers) for name in PAIR))
