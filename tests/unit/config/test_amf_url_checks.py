"""Checks that are URLs, in a step and in a node check."""

import pytest

from aisexec.config.amf.grammar import parse
from aisexec.config.amf.load import build_cluster
from aisexec.config.model import Node
from aisexec.config.problems import Problems
from aisexec.config.types.canonical import key_of
from aisexec.config.types.prerequisites import list_prerequisites
from aisexec.config.types.wrappers import url_of
from aisexec.services.base.messages import LEVEL_2_1_0, LEVEL_2_2_0
from aisexec.services.base.programs import Command
from aisexec.services.configuration.definitions.document import document_of, unpack_document
from aisexec.services.configuration.distribution.refusals import refuse_new_checks
from aisexec.services.failover.amf.drivers.url_checks import with_url_checker

STEP = "service web {\n run = /bin/web\n check = TEST\n}\n"
NODE = "node_check c {\n run = TEST\n}\nservice web {\n run = /bin/web\n node_checks = c\n}\n"


def build(text, test):
    problems = Problems()
    root = parse(text.replace("TEST", test).encode(), "amf.conf", problems)
    return build_cluster(root, [Node(1, "192.0.2.1", "alpha")], problems), problems


def check_in(cluster):
    (check,) = cluster.groups[0].node_checks or [cluster.units[0].components[0].check]
    return check


def url_in(cluster):
    return url_of(check_in(cluster).argv)


@pytest.mark.parametrize("text", [STEP, NODE], ids=["step", "node"])
@pytest.mark.parametrize(
    ("written", "meant"),
    [
        ("http://localhost/", ""),
        ("http://ann:p@s:s%2F@[::1]:8080/a%20b;c?d=$e&f=/g", ""),
        ("https://ann:hush@localhost?key=hush", "https://ann:hush@localhost/?key=hush"),
        ("tcp://db_1.example.:5432", ""),
        ("tcp://[::1]:1/", "tcp://[::1]:1"),
        ("HTTP://localhost  # a comment", "http://localhost/"),
        ('"http://localhost?full"', "http://localhost/?full"),
    ],
)
def test_url_is_a_check(text, written, meant):
    cluster, problems = build(text, written)
    assert not problems.found
    assert url_in(cluster) == (meant or written)


@pytest.mark.parametrize("text", [STEP, NODE], ids=["step", "node"])
@pytest.mark.parametrize(
    ("written", "problem"),
    [
        ("redis://:hush@localhost", "cannot use redis://"),
        ("tcp://localhost", "needs a host and a port"),
        ("tcp://ann:hush@localhost:1", "needs a host and a port"),
        ("tcp://localhost:1/hush", "needs a host and a port"),
        ("http://ann:hush@localhost/ 200", "other words"),
        ('"http://ann:hush@localhost/" 200', "other words"),
        ("http://ann:hush@localhost/\u00e4", "not ASCII"),
        ("http://ann:hush@localhost/" + "x" * 2048, "longer than 2048"),
        ('"http://ann:hush@localhost/', "not valid"),
        ("http://ann:1/hush@localhost/", "not valid"),
        ("http://ann:hush#@localhost/", "not valid"),
        ("http://ann:hush%@localhost/", "not valid"),
        ("http://", "not valid"),
        ("http://::1/", "not valid"),
        ("http://[1:2]/", "not valid"),
        ("http://localhost:0/", "not valid"),
        ("http://localhost:65536/", "not valid"),
    ],
)
def test_error_does_not_quote_the_password(text, written, problem):
    (error,) = map(str, build(text, written)[1].found)
    assert problem in error
    assert "hush" not in error


@pytest.mark.parametrize(
    ("text", "problem"),
    [
        (STEP.replace("check =", "check:"), "'check' has no '='"),
        (NODE.replace("run = TEST", "run: TEST"), "unknown key 'run: http'"),
        (STEP.replace("/bin/web", "TEST"), "a URL is not a program"),
    ],
)
def test_misplaced_url_is_not_quoted(text, problem):
    errors = str(list(map(str, build(text, "http://ann:hush@localhost/")[1].errors)))
    assert problem in errors
    assert "hush" not in errors


def with_line(text, line):
    return text.replace("TEST\n", f"TEST\n {line}\n")


NAMED_STEP, NAMED_NODE = with_line(STEP, "check_host = example.org"), with_line(NODE, "host = example.org")
REPORTING = with_line(STEP, "if_check_fails = report")


@pytest.mark.parametrize("text", [NAMED_STEP, NAMED_NODE], ids=["step", "node"])
def test_host_name_reaches_the_checker_with_the_url(text):
    cluster, problems = build(text, "https://ann:hush@[::1]/")
    assert not problems.found
    assert url_in(cluster) == "https://ann:hush@[::1]/"
    command = with_url_checker(Command(check_in(cluster).argv, {}), 1.0)
    assert command.input == "example.org https://ann:hush@[::1]/"
    assert "hush" not in str(command.argv)


@pytest.mark.parametrize("text", [NAMED_STEP, NAMED_NODE], ids=["step", "node"])
@pytest.mark.parametrize("test", ["tcp://localhost:1", "curl http://localhost/"])
def test_host_name_needs_an_http_check(text, test):
    (error,) = build(text, test)[1].errors
    assert "applies only to a check that is an http:// or https:// URL" in str(error)


@pytest.mark.parametrize(
    "name", ["", "a b", "a:80", ".a", "a..b", "\u00e4", "x" * 64, "a." * 127 + "a", "https://ann:hush@a/"]
)
def test_invalid_host_name_is_refused_and_not_quoted(name):
    (error,) = map(str, build(with_line(STEP, f"check_host = {name}"), "http://localhost/")[1].errors)
    assert "not a host name" in error
    assert "hush" not in error


@pytest.mark.parametrize("text", [NAMED_STEP, REPORTING])
def test_new_keys_are_stored_and_keep_the_program_running(text):
    old, new = (build(one, "http://localhost/")[0] for one in (STEP, text))
    assert new.digest != old.digest
    assert key_of(new.units[0].components[0]) == key_of(old.units[0].components[0])
    assert new.units[0].components[0].check_only_reports == (text == REPORTING)
    _, fingerprint, data = document_of(new)
    assert unpack_document(data, fingerprint).cluster == new


@pytest.mark.parametrize(
    ("lines", "problem"),
    [
        ("run = /bin/web\n check = /bin/ok\n if_check_fails = yes", "write recover or report"),
        ("run = /bin/web\n if_check_fails = report", "without a 'check'"),
        ("unit = web.service\n if_check_fails = report", "without a 'check'"),
        ("mount = /dev/sdb1 /srv\n if_check_fails = report", "without a 'check'"),
        ("agent = ocf:heartbeat:Dummy\n if_check_fails = report", "its own monitor action"),
    ],
)
def test_only_a_check_line_can_be_set_to_report(lines, problem):
    assert problem in str(build(f"service web {{\n {lines}\n}}\n", "")[1].errors[0])


@pytest.mark.parametrize(
    ("text", "test", "form"),
    [
        (STEP, "https://localhost/", "an https:// check"),
        (NODE, "https://localhost/", "an https:// check"),
        (NODE.replace("node_checks", "leader_check"), "https://localhost/", "an https:// check"),
        (NAMED_STEP, "http://localhost/", "a check with a host name"),
        (NAMED_NODE, "http://localhost/", "a check with a host name"),
        (REPORTING, "/bin/ok", "a check that only reports"),
    ],
)
def test_new_form_is_refused_beside_the_previous_release(text, test, form):
    cluster = build(text, test)[0]
    assert f"Service web has {form}" in refuse_new_checks(cluster, LEVEL_2_1_0)
    assert not refuse_new_checks(cluster, LEVEL_2_2_0)


@pytest.mark.parametrize("test", ["http://localhost/", "tcp://localhost:1", "curl -k https://localhost/"])
def test_old_form_is_accepted_beside_the_previous_release(test):
    assert not refuse_new_checks(build(STEP, test)[0], LEVEL_2_1_0)


@pytest.mark.parametrize("command", ["curl http://localhost/", "/bin/ask --url=http://localhost/", "/a://b"])
def test_command_with_a_url_stays_a_command(command):
    cluster, problems = build(STEP, command)
    assert not problems.errors
    assert not url_in(cluster)


def test_url_needs_no_program():
    ((_, listed),) = list_prerequisites(build(STEP, "http://localhost/")[0], 1)
    assert all(key != "check" for (_, key), _ in listed)


def test_digest_is_that_of_release_2_1_0():
    assert build(STEP, "http://localhost/")[0].digest == 9107566230909946159
