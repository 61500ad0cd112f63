"""The queries of the agents mariadb and mysql, against one real server on a Unix socket."""

import os
import shutil
import subprocess
import tempfile
from contextlib import ExitStack, contextmanager

import pytest

from aisexec.services.base.programs import FINAL
from aisexec.services.failover.amf.positions import MARIADB, MYSQL, Order
from aisexec.services.failover.amf.positions.types import END
from aisexec_tools.lab import command
from tests.harness.wait import wait_until

pytestmark = [
    pytest.mark.skipif(shutil.which("mariadbd-safe") is None, reason="needs the package mariadb-server"),
    pytest.mark.needs("other users"),
]

TIMEOUT = 60.0
CONNECTIONS = 10

each_database = pytest.mark.parametrize("database", [MARIADB, MYSQL], ids=["mariadb", "mysql"])


class Server:
    def __init__(self, home):
        self.home = home
        self.client = "mariadb", "--no-defaults", f"--socket={home}/socket", "--skip-ssl", "-nN"

    def run(self, statements, *options):
        return subprocess.run([*self.client, *options], input=statements, capture_output=True, text=True)

    def sql(self, statements):
        result = self.run(statements)
        assert result.returncode == 0, result.stderr
        return result.stdout.strip()

    def variables(self, **parameters):
        parameters = {"socket": f"{self.home}/socket", "replication_passwd": "word", **parameters}
        return {f"OCF_RESKEY_{name}": value for name, value in parameters.items()}

    @contextmanager
    def session(self, argv, env=()):
        """Yield a function that sends statements, and returns the lines up to the one that ends in END."""
        pipes = {"stdin": subprocess.PIPE, "stdout": subprocess.PIPE, "stderr": subprocess.STDOUT}
        with subprocess.Popen(argv, env={**os.environ, **dict(env)}, text=True, bufsize=1, **pipes) as client:

            def ask(statements):
                client.stdin.write(statements)
                answer = ""
                while not answer.endswith(f"{END}\n") and (line := client.stdout.readline()):
                    answer += line
                return answer

            yield ask

    def fill(self, undo):
        """Let an application take all free connections."""
        while END in undo.enter_context(self.session([*self.client, "-uapp"]))(f"select '{END}';\n"):
            pass

    def await_idle(self):
        connected = "show global status like 'threads_connected'"
        wait_until(
            lambda: self.run(connected).stdout.split()[1:] == ["1"], TIMEOUT, "no other client is left"
        )


def answer_of(query):
    env = {**os.environ, **query.env}
    pipes = {"stdout": subprocess.PIPE, "stderr": subprocess.STDOUT}
    return subprocess.run(
        query.argv, env=env, input=query.input, text=True, start_new_session=True, **pipes
    ).stdout


@pytest.fixture(scope="module")
def server():
    with ExitStack() as undo:
        home = undo.enter_context(tempfile.TemporaryDirectory(dir="/tmp"))
        key = "-newkey", "rsa:2048", "-nodes", "-keyout", f"{home}/key"
        command("openssl", "req", "-x509", "-subj", "/CN=localhost", *key, "-out", f"{home}/certificate")
        command("chown", "-R", "mysql", home)
        common = "--no-defaults", "--user=mysql", f"--datadir={home}/data"
        command("mariadb-install-db", *common, "--skip-test-db")
        options = f"--socket={home}/socket", "--skip-networking", f"--max-connections={CONNECTIONS}"
        tls = f"--ssl-key={home}/key", f"--ssl-cert={home}/certificate"
        process = undo.enter_context(subprocess.Popen(["mariadbd", *common, *options, *tls, "--log-bin"]))
        undo.callback(process.kill)
        server = Server(home)
        server.await_idle()
        server.sql("create user app@localhost")
        yield server


@each_database
@pytest.mark.parametrize("form", ["command", "other_login"])
def test_client_on_the_reserved_connection_is_not_kept(server, database, form):
    query = getattr(database, form)(server.variables())
    server.await_idle()
    with ExitStack() as undo:
        server.fill(undo)
        answer = answer_of(query)
    assert answer.endswith(f"{FINAL}{END}\n")
    assert database.is_busy(answer)
    assert database.parse(answer).is_writable


@each_database
def test_client_on_an_ordinary_connection_stays_while_root_uses_the_reserved_one(server, database):
    query = database.command(server.variables())
    server.await_idle()
    with ExitStack() as undo:
        ask = undo.enter_context(server.session(query.argv, query.env))
        assert not database.is_busy(ask(query.input))
        server.fill(undo)

        def root_logs_in():
            return END in undo.enter_context(server.session(server.client))(f"select '{END}';\n")

        wait_until(root_logs_in, TIMEOUT, "root has a connection")
        answer = ask(query.input)
        assert FINAL not in answer
        assert database.is_busy(answer)
        assert database.is_busy(server.run("select 1").stderr)


@each_database
@pytest.mark.parametrize("form", ["command", "other_login"])
@pytest.mark.parametrize("limit", [0, 1])
def test_position_is_known_with_a_select_limit(server, database, form, limit):
    server.await_idle()
    server.sql(f"set global sql_select_limit = {limit}")
    try:
        answer = answer_of(getattr(database, form)(server.variables()))
    finally:
        server.sql("set global sql_select_limit = default")
    assert database.parse(answer).applied


def test_position_is_known_if_tls_is_required_and_the_client_does_not_use_it_unasked(server):
    """`--skip-ssl` is the default before MariaDB 10.10."""
    server.sql("grant super, slave monitor on *.* to secure@localhost identified by 'word' require ssl")
    login = {"client_binary": "mariadb --no-defaults --skip-ssl", "replication_user": "secure"}
    assert MARIADB.is_login_refused(answer_of(MARIADB.other_login(server.variables(**login))))
    variables = server.variables(**login, replication_require_ssl="true")
    assert MARIADB.is_login_refused(answer_of(MARIADB.command(variables)))
    assert MARIADB.parse(answer_of(MARIADB.other_login(variables))).applied


def test_mysql_position_rises_across_binary_logs(server):
    query = MYSQL.command(server.variables())
    before = MYSQL.parse(answer_of(query)).applied
    server.sql("create database a; create database b")
    written = MYSQL.parse(answer_of(query)).applied
    server.sql("flush binary logs")
    rotated = MYSQL.parse(answer_of(query)).applied
    assert MYSQL.compare(before, written) is MYSQL.compare(written, rotated) is Order.BEHIND
