"""The differences of an amf.conf show no secrets, and enough of the rest."""

from types import SimpleNamespace

import pytest

from aisexec_tools.aisctl.changing import Proposal

pytestmark = pytest.mark.tier("test")


def diff(old, new):
    return Proposal(SimpleNamespace(files=[("amf.conf", old)]), {"amf.conf": new}).diff()


@pytest.mark.parametrize(
    "text",
    [
        "environment = A=1 PGPASSWORD=Canary B=2",
        "environment = API_TOKEN='two Canary words'",
        'environment = "API_TOKEN=two Canary words"',
        "environment = API_TOKEN='open Canary",
        "environment = DATABASE=postgresql://app:Can@Canary@db",
        "agent = ocf:heartbeat:mysql replication_passwd=Canary",
        "run = /bin/app --password Canary",
        "run = /bin/app --password \\\n    Canary --port 1",
        "run = /bin/app --password \\ # a comment\n    Canary",
        "run = /bin/app --requirepass=Canary",
        "run = /bin/sh -c 'PGPASSWORD=Canary psql'",
        """run = /bin/app '{"secret":"Canary"}'""",
        "check = /bin/mysqladmin -pCanary ping",
        "check = /bin/redis-cli -h db -a Canary ping",
        "check = /bin/curl -u app:Canary localhost",
        "check = /bin/curl -H 'Authorization: Bearer Canary' localhost",
        "check = http://app:Canary@localhost/health",
        "check = http://localhost/health?token=Canary",
        "check = http://localhost/health?k=Canary",
        "run = http://localhost?Canary",
        "check = http://Canary@localhost/health",
        "run = /bin/curl https://hooks.example/Canary",
        "service web { environment = SECRET=Canary }",
        "# environment = SECRET=Canary",
        "run = /bin/app # the password is Canary",
        "alert = https://Canary.example",
        "alert = /bin/notify Canary",
        "# alert = /bin/notify Canary",
        "alert a {\nwebhook = https://Canary.example\nheader = X-Id: Canary\n}",
        "alert a {\nrun = /bin/notify \\\n Canary\nrecipient = Canary\nenvironment = TO=Canary\nCanary\n}",
        "service open {\nalert a { run = /bin/notify Canary }",
    ],
)
def test_secret_is_hidden_in_added_removed_and_unchanged_lines(text):
    for old, new in ("", text), (text, ""), (f"{text}\n# 1", f"{text}\n# 2"), (f"# 1\n{text}", text):
        assert "Canary" not in diff(old, new)


def test_harmless_lines_are_shown():
    text = """\
service web {
    run = /usr/sbin/nginx -c /etc/nginx/nginx.conf -p /srv -g 'daemon off;'  # in the foreground
    run = /bin/app -p 8080 --password-file /etc/app/password
    environment = LANG=C.UTF-8
    check = http://localhost:8080/health
}
alert mail {
    run = /usr/local/bin/notify
    timeout = 5s
}"""
    assert diff("", text).splitlines()[3:] == [f"+{line}" for line in text.splitlines()]


def test_changed_secret_appears_as_a_changed_line():
    old, new = ("# 1\n" * 5 + f"environment = A=1 SECRET={word} B=2\n# 2\n" for word in ("old", "new"))
    shown = "environment = A=1 SECRET=(not shown) B=2"
    assert diff(old, new).splitlines()[3:] == [" # 1", " # 1", f"-{shown}", f"+{shown}", " # 2"]
