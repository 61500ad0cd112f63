"""The import of keepalived.conf accounts for every keyword, and comments out what would be unsafe."""

from __future__ import annotations

import functools
import os
import re
import shlex
import subprocess
from pathlib import Path

import pytest
from hypothesis import given, settings
from hypothesis import strategies as st

from aisexec.config.amf.grammar import parse
from aisexec.config.amf.load import build_cluster
from aisexec.config.machine import Machine
from aisexec.config.model import Node
from aisexec.config.problems import Problems
from aisexec_tools.importing.accounting import Outcome, Result, Verdict
from aisexec_tools.importing.keepalived import import_keepalived, keywords, lines, scripts
from aisexec_tools.importing.reading import UnreadableError

pytestmark = pytest.mark.tier("test")

FILES = Path(__file__).parent / "keepalived_files"
ADDRESS = "address = 192.0.2.10/24 eth0"
LINK = {"node_check link-eth0": ["link = eth0", "if_all_fail = stop"]}

EVERYTHING = """\
global_defs {
    router_id alpha
    script_user nobody nogroup
    vrrp_garp_master_delay 5
}
vrrp_script proxy {
    script "/usr/bin/killall -0 haproxy"
    interval 2
    timeout 5
    fall 3
    rise 2
    weight 20
    user daemon
}
vrrp_script unused {
    script /bin/true
}
track_file drain {
    file /etc/keepalived/drain
    weight 0
    init_file
}
vrrp_track_process web {
    process nginx
    delay 2
}
vrrp_sync_group both {
    group {
        outside
        inside
    }
    track_script {
        proxy
    }
    notify "/usr/local/bin/log group" root adm
}
vrrp_instance outside {
    state BACKUP
    interface eth0
    virtual_router_id 1
    priority 101
    preempt_delay 30
    authentication {
        auth_type PASS
        auth_pass s3cret
    }
    unicast_peer {
        192.0.2.2
    }
    virtual_ipaddress {
        192.0.2.10/25
        192.0.2.11 dev eth3 label eth3:1
    }
    track_file {
        drain
    }
    track_process {
        web
    }
    notify_master /usr/local/bin/up
}
vrrp_instance inside {
    interface eth1
    virtual_ipaddress_excluded {
        2001:db8::1/64
    }
    track_interface {
        eth2
    }
}
"""


@pytest.fixture(autouse=True, scope="module")
def no_default_user():
    with pytest.MonkeyPatch.context() as patch:
        patch.setattr(scripts, "has_default_user", lambda: False)
        yield


def imported(text: str, file: str | Path = "k.conf") -> Result:
    """Import a text, and assert that the daemon accepts the result."""
    result = import_keepalived(text, str(file))
    problems = Problems()
    nodes = [Node(number, f"192.0.2.{number}", f"node{number}") for number in (1, 2, 3)]
    build_cluster(parse(result.amf.encode(), "amf.conf", problems), nodes, problems)
    assert not problems.errors
    return result


def blocks(result: Result) -> dict[str, list[str]]:
    """Return the lines of each block that the daemon reads."""
    root = parse(result.amf.encode(), "amf.conf", Problems())
    assert not root.items
    return {
        f"{block.word} {block.name}": [f"{item.key} = {item.value}" for item in block.items]
        for block in root.blocks
    }


def command(result: Result, block: str, key: str) -> list[str]:
    (line,) = [line for line in blocks(result)[block] if line.startswith(f"{key} = ")]
    return shlex.split(line.partition(" = ")[2])


def report(result: Result) -> str:
    return "\n".join(map(str, result.remarks))


def instance(inside: str = "", before: str = "", name: str = "web") -> str:
    body = f"interface eth0\nvirtual_ipaddress {{ 192.0.2.10/24 }}\n{inside}"
    return f"{before}\nvrrp_instance {name} {{\n{body}\n}}\n"


def tracking(body: str, entry: str = "", kind: str = "script", before: str = "") -> str:
    keyword = {"script": "vrrp_script", "file": "track_file", "process": "vrrp_track_process"}[kind]
    return instance(f"track_{kind} {{ it {entry} }}", f"{before}\n{keyword} it {{\n{body}\n}}")


def case(name: str) -> Result:
    return imported((FILES / f"{name}.keepalived").read_text())


@pytest.mark.parametrize(
    ("entry", "outcome"),
    [
        ("192.0.2.9/24 preferred_lft forever dev eth1", None),
        ("2001:db8::9/64 preferred_lft 0 -nodad dev eth1", None),
        ("2001:db8::9/64 preferred_lft forever dev eth1", Outcome.DIFFERENT),
        ("192.0.2.9/24 preferred_lft 60 dev eth1", Outcome.NOT_CONVERTED),
    ],
)
def test_address_option_comments_a_service_out_only_if_it_is_needed(entry, outcome):
    result = imported(instance(f"virtual_ipaddress {{\n{entry}\n}}"))
    address = entry.split()[0]
    assert [one.outcome for one in result.remarks if address in str(one)][:1] == [outcome] * bool(outcome)
    lines = blocks(result).get("service web", [])
    assert (f"address = {address} eth1" in lines) == (outcome is not Outcome.NOT_CONVERTED)


def test_weighted_script_keeps_fall_and_rise_and_never_stops_the_address():
    assert blocks(case("weight")) == {
        **LINK,
        "node_check api_alive": [
            "run = /usr/bin/test -e /run/api-ok", "every = 2s", "timeout = 2s", "fall = 10", "rise = 2",
            "user = root", "weight = 2",
        ],
        "service api": [ADDRESS, "failback = yes", "node_checks = link-eth0 api_alive"],
    }  # fmt: skip


def test_sync_group_keeps_its_check_interface_and_scripts():
    result = case("group-script")
    assert blocks(result) == {
        **{f"node_check link-eth{n}": [f"link = eth{n}", "if_all_fail = stop"] for n in range(3)},
        "node_check proxy_alive": [
            "run = /usr/bin/pgrep -x haproxy", "every = 2s", "timeout = 2s", "user = root",
            "if_all_fail = stop",
        ],
        "service both": [
            "address = 192.0.2.10/25 eth0", "address = 192.0.2.140/25 eth1",
            "failback = yes",
            "on_active = /usr/local/bin/become-primary", "on_active_user = root",
            "on_standby = /usr/local/bin/become-backup", "on_standby_user = root",
            "on_stopped = /bin/sh -c 'case $AISEXEC_STOP_CAUSE in fault) ;;"
            " operator) /usr/local/bin/become-backup;; *) ;; esac' notify", "on_stopped_user = root",
            "node_checks = link-eth0 link-eth1 link-eth2 proxy_alive",
        ],
    }  # fmt: skip
    assert result.services == {"outside": "both", "inside": "both"}


def test_instance_without_an_address_runs_its_script_and_gets_no_address():
    assert blocks(case("cloud")) == {
        **LINK,
        "service web": [
            "run = sleep infinity", "failback = yes",
            "on_active = /usr/local/bin/route-address-here", "on_active_user = root",
            "node_checks = link-eth0",
        ],
    }  # fmt: skip


def test_every_convertible_keyword():
    result = imported(EVERYTHING)
    found = blocks(result)
    assert found["service both"] == [
        "address = 192.0.2.10/25 eth0", "address = 192.0.2.11/32 eth3", "address = 2001:db8::1/64 eth1",
        "failback = 30s",
        "on_active = /usr/local/bin/up", "on_active_user = nobody:nogroup",
        "on_change = /bin/sh -c 'case $AISEXEC_STOP_CAUSE in fault) state=FAULT;; operator) state=BACKUP;;"
        " *) state=$3;; esac; /usr/local/bin/log group GROUP both \"$state\" 0' notify",
        "on_change_user = root:adm", "node_checks = link-eth0 link-eth3 link-eth1 proxy drain web link-eth2",
    ]  # fmt: skip
    assert found["node_check proxy"][1:] == [
        "every = 2s", "timeout = 5s", "fall = 3", "rise = 2", "user = daemon", "weight = 20",
    ]  # fmt: skip
    assert found["node_check web"] == [
        "run = pgrep -x -- nginx", "every = 1s", "fall = 3", "rise = 3", "if_all_fail = stop",
    ]  # fmt: skip
    assert result.verdict is Verdict.DIFFERENT
    with_keyword = {number for number, line in enumerate(EVERYTHING.splitlines(), 1) if line.strip() != "}"}
    assert sorted(one.line for one in result.findings) == sorted(with_keyword)
    assert "s3cret" not in str(result.as_json())


@pytest.mark.tier("ci")
@settings(max_examples=60, deadline=None, derandomize=True)
@given(st.data(), st.from_regex(r"zz[a-z_]{1,12}", fullmatch=True))
def test_report_names_an_unknown_keyword_anywhere(data, word):
    text = (EVERYTHING + "virtual_server 192.0.2.10 80 {\n  real_server 192.0.2.3 80 {\n  }\n}").split("\n")
    place = data.draw(st.integers(0, len(text)))
    text.insert(place, word + data.draw(st.sampled_from(["", " 1", ' "a b"', " { inner 1 }"])))
    result = imported("\n".join(text))
    # In track_interface, any word is the name of an interface.
    if f"link = {word}" not in result.amf or text[place] != word:
        (finding,) = [one for one in result.findings if one.line == place + 1 and word in one.what]
        assert finding.outcome is Outcome.NOT_CONVERTED
        assert re.search(rf"k.conf:{place + 1}: not converted: {word}", result.amf)


@pytest.mark.tier("ci")
def test_unknown_keyword_or_argument_on_any_line_comments_the_service_out():
    text = EVERYTHING.splitlines()
    unused = text.index("vrrp_script unused {")
    for place, line in enumerate(text):
        added = [*text[:place], "unknown? 1", *text[place:]]
        longer = [*text[:place], re.sub(r"( \{)?$", r" x? y? z?\1", line, count=1), *text[place + 1 :]]
        for changed in (added,) if line.split()[0] in ("}", "process") else (added, longer):
            result = imported("\n".join(changed))
            assert place + 1 in [one.line for one in result.findings if one.outcome is Outcome.NOT_CONVERTED]
            if not unused <= place <= unused + 2:
                assert (result.left_out, blocks(result)) == (("both",), {}), changed[place]


@pytest.mark.parametrize(
    ("inside", "failback"),
    [
        ("", "yes"),
        ("nopreempt", None),
        ("state BACKUP\nnopreempt\npreempt_delay 5", None),
        ("nopreempt\npreempt", "yes"),
        ("preempt_delay 2.5", "2.5s"),
        ("state MASTER\npriority 101\nnopreempt", "yes"),
        ("state MASTER\npriority 101\npreempt_delay 5", "yes"),
        ("strict_mode\npreempt_delay 5", "yes"),
        ("strict_mode on\nstate MASTER\npriority 101\nnopreempt", None),
        ("@a state MASTER\n@b state BACKUP\n@a priority 101\n@^a priority 100", "yes"),
    ],
)
def test_preemption_becomes_failback(inside, failback):
    expected = [f"failback = {failback}"] if failback else []
    assert blocks(imported(instance(inside)))["service web"][1:-1] == expected


def test_untracked_interface_gets_no_check():
    result = imported(instance("dont_track_primary\nvirtual_ipaddress { 192.0.2.9 dev eth1 no_track }"))
    assert list(blocks(result)) == ["service web"]
    assert "dont_track_primary: the service still moves" in report(result)


@pytest.mark.parametrize(
    ("before", "own", "user"),
    [
        ("", "", "root"),
        ("", "user daemon adm", "daemon:adm"),
        ("global_defs { script_user nobody }", "", "nobody"),
        ("global_defs { script_user nobody }", "user daemon", "daemon"),
        ("global_defs { enable_script_security }", "", "keepalived_script"),
    ],
)
def test_scripts_keep_their_user(before, own, user):
    text = tracking(f"script /bin/true\n{own}", before=before)
    text = text.replace("interface eth0", f"interface eth0\nnotify_fault /bin/true {own[5:]}")
    found = blocks(imported(text))
    assert f"user = {user}" in found["node_check it"]
    assert f"on_failed_user = {user}" in found["service web"]


def test_default_user_is_used_if_it_exists_unless_script_user_is_anywhere(monkeypatch):
    monkeypatch.setattr(scripts, "has_default_user", lambda: True)
    text = tracking("script /bin/true")
    assert "user = keepalived_script" in blocks(imported(text))["node_check it"]
    assert "user = nobody" in blocks(imported(text + "global_defs { script_user nobody }"))["node_check it"]


@pytest.mark.parametrize(
    ("written", "words"),
    [
        ("\"/bin/x 'a  b' #c !d\" # comment", ["/bin/x", "a  b", "#c", "!d"]),
        ("\"/bin/sh -c 'a | b > $x'\"", ["/bin/sh", "-c", "a | b > $x"]),
        (r'"/bin/x \"{{.State}} it\" }"', ["/bin/x", "{{.State}} it", "}"]),
        (r'"/bin/x \x41\102"', ["/bin/x", "AB"]),
        ("'/bin/x a'", ["/bin/x", "a"]),
        ('"</dev/tcp/127.0.0.1/80"', ["/bin/sh", "-c", "</dev/tcp/127.0.0.1/80"]),
    ],
)
def test_commands_keep_their_words(written, words):
    assert command(imported(tracking(f"script {written}")), "node_check it", "run") == words


def test_test_for_a_missing_file_becomes_a_drain_file():
    result = imported(tracking('script "/usr/bin/test ! -e /run/drain"'))
    assert blocks(result)["node_check it"][0] == "drain = /run/drain"


def test_reversed_script_is_inverted():
    result = imported(tracking("script /bin/false\nfall 3\nweight 5", "weight 0 reverse"))
    assert {"rise = 3", "if_all_fail = stop"} <= set(blocks(result)["node_check not-it"])
    assert subprocess.call(command(result, "node_check not-it", "run")) == 0


def test_tracked_file_fails_while_it_holds_a_number_other_than_zero(tmp_path):
    file = tmp_path / "a drain"
    for weight, effect in (("0", "if_all_fail = stop"), ("-254", "if_all_fail = stop"), ("-9", "weight = 9")):
        result = imported(tracking(f'file "{file}"', f"weight {weight}", "file"))
        assert blocks(result)["node_check it"][-1] == effect
    run = command(result, "node_check it", "run")
    assert subprocess.call(run) == 0
    for content, status in {"": 0, "0\n": 0, "off": 0, "0x0": 0, "1\n": 1, " -10": 1, "0xA": 1}.items():
        file.write_text(content)
        assert subprocess.call(run) == status, content


@pytest.mark.parametrize(
    ("body", "selection"),
    [
        ("process a.b", ["-x", "--", r"a\.b"]),
        ("process /bin/a\nfull_command", ["-f", "--", "^/bin/a( |$)"]),
        ("process /bin/a -x", ["-f", "--", "^/bin/a -x$"]),
        ("process /bin/a -x\nparam_match initial", ["-f", "--", "^/bin/a -x"]),
        ("process a\nquorum 2", ['n=$(pgrep -c "$@"); [ "$n" -ge 2 ]', "count", "-x", "--", "a"]),
    ],
)
def test_tracked_process_becomes_pgrep(body, selection):
    found = command(imported(tracking(body, kind="process")), "node_check it", "run")
    assert found[-len(selection) :] == selection


def test_weights_of_a_sync_groups_members_count_only_if_keepalived_counts_them():
    text = tracking("script /bin/true\nweight 5").replace(
        "interface eth0", "interface eth0\ntrack_interface { eth1 weight 7 }"
    )
    group = "vrrp_sync_group all {\ngroup { web }\n%s\n}"
    result = imported(text + group % "")
    assert list(blocks(result)) == [*LINK, "node_check link-eth1", "service all"]
    assert blocks(result)["node_check link-eth1"][-1] == "if_all_fail = stop"
    assert "keepalived ignores a weighted tracker" in report(result)
    found = blocks(imported(text + group % "sync_group_tracking_weight"))
    assert (found["node_check it"][-1], found["node_check link-eth1"][-1]) == ("weight = 5", "weight = 7")


def test_notify_scripts_of_a_group_and_its_member_get_keepaliveds_arguments():
    group = 'vrrp_sync_group all {\ngroup { "a b" }\nnotify "/bin/echo g"\n}\n'
    result = imported(instance("notify /bin/echo", group, '"a b"'))
    hook = [*command(result, "service all", "on_change"), "INSTANCE", "all", "MASTER", "101"]
    assert subprocess.check_output(hook, text=True) == "g GROUP all MASTER 0\nINSTANCE a b MASTER 101\n"


UNSAFE = {
    "it is not defined": instance("track_script { missing }"),
    "defined later": instance("track_script { it }") + "vrrp_script it { script /bin/true }",
    "whole command in double quotes": tracking("script /usr/bin/killall -0 haproxy"),
    "give this to a shell": tracking('script "pidof a || exit 1"'),
    "control character": tracking(r'script "/bin/x \n"'),
    "relative path": tracking("script ./check"),
    "whole number from 1": tracking("script /bin/true\nfall 1,5"),
    "contradicts line": tracking("script /bin/true\ninterval 1\ninterval 2"),
    "valid user": tracking('script /bin/true\nuser "a b"'),
    "sign is not known": tracking("file /run/x", kind="file"),
    "does not write the file": tracking("file /run/x\nweight 0\ninit_file 1", kind="file"),
    "needs full_command": tracking("process /usr/sbin/nginx", kind="process"),
    "link that is down": instance("track_interface { eth1 weight 5 reverse }"),
    "ocf:heartbeat:Route": instance("virtual_routes { 198.51.100.0/24 via 192.0.2.1 }"),
    "no option 'scope host'": instance("virtual_ipaddress { 192.0.2.9 scope host }"),
    "not an IP address": instance("virtual_ipaddress { 192.0.2.300 }"),
    "depends on the node (@a)": instance("@a nopreempt"),
    "depends on the node (@b)": instance("preempt_delay $DELAY", "@a $DELAY=1\n@b $DELAY=2"),
    "write the lines out": instance("virtual_ipaddress {\n~SEQ(N,1,3) 192.0.2.${N}\n}"),
    "own network namespace": instance(before="net_namespace blue"),
    "no file matches": instance(before="include missing/*.conf"),
    "neither an address": "vrrp_instance web",
    "different users": instance(
        "notify_stop /bin/a root", "vrrp_sync_group web {\ngroup { web }\nnotify_stop /bin/b nobody\n}"
    ),
}


@pytest.mark.parametrize("reason", UNSAFE)
def test_unsafe_service_is_commented_out(reason):
    result = imported(UNSAFE[reason])
    assert (result.left_out, blocks(result), result.exit_status) == (("web",), {}, 3)
    assert reason in report(result)


def test_loss_in_one_instance_leaves_the_other_and_mail_stops_neither():
    other = instance("track_bfd { x }", name="other").replace(".10/", ".11/")
    result = imported(instance("smtp_alert", "global_defs { notification_email { a@example.com } }") + other)
    assert (list(blocks(result)), result.left_out) == ([*LINK, "service web"], ("other",))
    assert "not converted: smtp_alert" in report(result)


@pytest.mark.parametrize("keyword", sorted(keywords.LISTS))
def test_empty_list_is_ignored(keyword):
    def with_list(entries: str) -> Result:
        block = f"{keyword} {{\n{entries}\n}}"
        if keyword in keywords.INSTANCE:
            return imported(instance(block))
        return imported(instance(before=block if keyword in keywords.TOP else f"global_defs {{\n{block}\n}}"))

    assert (with_list("# none").exit_status, with_list("# none").left_out) == (0, ())
    assert with_list("entry").exit_status == 3


def test_parameters_are_substituted():
    text = """\
$NET=192.0.2.${HOST}
$ONE= \\
vrrp_instance web$HOST { # a comment \\
    interface eth0 \\
    nopreempt \\
    virtual_ipaddress { ${NET}/24 } \\
}
$HOST=10
$ONE
$HOST=11
$ONE
"""
    assert blocks(imported(text)) == {
        **LINK,
        "service web10": [ADDRESS, "node_checks = link-eth0"],
        "service web11": ["address = 192.0.2.11/24 eth0", "node_checks = link-eth0"],
    }


def test_includes_are_relative_to_the_including_file_and_reported_by_their_own_lines(tmp_path):
    (tmp_path / "conf.d/empty").mkdir(parents=True)
    (tmp_path / "conf.d/a.conf").write_text("vrrp_script it { script ${_PWD}/check }\ninclude empty/*\n")
    (tmp_path / "conf.d/b.conf").write_bytes(instance("include ../{one,two}.part").encode("utf-16"))
    (tmp_path / "one.part").write_bytes("track_script\u00a0{ it\u200b }".encode())
    (tmp_path / "two.part").write_text("\n\nsmtp_alert\n")
    result = imported((FILES / "only-include.keepalived").read_text(), tmp_path / "keepalived.conf")
    assert blocks(result)["service web"] == [ADDRESS, "failback = yes", "node_checks = link-eth0 it"]
    assert command(result, "node_check it", "run") == [f"{tmp_path}/conf.d/check"]
    assert "two.part:3: not converted: smtp_alert" in report(result)


def test_bad_includes(tmp_path, monkeypatch):
    def error(text):
        with pytest.raises(UnreadableError) as caught:
            imported(text, tmp_path / "main")
        return str(caught.value.problem("main")).replace(f"{tmp_path}/", "")

    (tmp_path / "a").write_text("\ninclude b")
    (tmp_path / "b").write_text("\n\ninclude ./a")
    assert error("include a").startswith("main:1: in b:3: ./a includes itself")
    (tmp_path / "cut").write_text("\nglobal_defs {")
    assert error("\n\ninclude cut").startswith("main:3: in cut:2: block 'global_defs' is not closed")
    for number in range(40):
        (tmp_path / f"n{number}").write_text(f"include n{number + 1}\n" * 2)
    assert "nested deeper than 32" in error("include n0")
    monkeypatch.setattr(lines, "INCLUDED_FILES_MAX", 30)
    assert "more than 30 files" in error("include n25")
    assert "more than 30 files" in error("include n*/x")
    assert "more than 30 files" in error("include " + "{a,b}" * 100)
    os.mkfifo(tmp_path / "pipe")
    assert "is not a regular file" in report(imported("include pipe", tmp_path / "main"))


UNREADABLE = {
    "block 'vrrp_instance' is not closed": instance()[:-2],
    "a quote is not closed": 'vrrp_script a {\nscript "/bin/tr',
    "unexpected '}'": instance() + "}",
    "a block without a name": "{",
    "nested deeper than 16": "a {\n" * 10_000,
    "more than 100,000 lines": "\n" * 1_000_000,
    "more than 4,096 characters": "a {" * 100_000,
    "more than 50,000 keywords": ("a{}" * 1000 + "\n") * 5000,
    "more than 16 MiB": "$A=$B=" + "x" * 4000 + "\n" + "$A\n" * 5000,
    "nested deeper than 32": "$A=${A}\n$A",
    "the line has more than": "$A=" + "${A}x" * 500 + "\n$A",
    "more than 1,000 instances": "vrrp_instance a\n" * 1001,
    "unfilled placeholders ({{)": instance("priority {{ priority }}"),
    "unfilled placeholders (${PRIORITY)": instance("priority ${PRIORITY}"),
}


@pytest.mark.tier("ci", after=1)
@pytest.mark.parametrize("what", UNREADABLE)
def test_unreadable_input(what):
    with pytest.raises(UnreadableError, match=re.escape(what)):
        imported(UNREADABLE[what])


FRAGMENTS = [
    *"\"'\\#!{}=$ \t\r\v\f\x00\x1b\x85\u2028\u202e\u00e9a", "\\n", "\\x0a", "\\012", "\\cJ", "${_HASH}",
    " user = root", "} service evil {",
]  # fmt: skip
PLACES = [
    "both", "proxy", "haproxy", "daemon", "nogroup", "/drain", "nginx", "outside", "eth0", "eth2", "eth3",
    "/25", "bin/up", "log group", "alpha",
]  # fmt: skip


def keys(result: Result) -> list[set[str]]:
    return [{line.partition(" = ")[0] for line in found} for found in blocks(result).values()]


@functools.cache
def usual_keys() -> list[set[str]]:
    return keys(imported(EVERYTHING))


@pytest.mark.tier("ci")
@settings(max_examples=60, deadline=None, derandomize=True)
@given(st.sampled_from(PLACES), st.lists(st.sampled_from(FRAGMENTS), min_size=1, max_size=4).map("".join))
def test_input_cannot_add_lines_or_options(place, text):
    try:
        result = imported(EVERYTHING.replace(place, place + text), f"k{text}.conf".replace("\0", ""))
    except UnreadableError:
        return
    assert all(line.isprintable() for line in result.amf.split("\n"))
    assert len(keys(result)) <= len(usual_keys())
    assert all(any(found <= one for one in usual_keys()) for found in keys(result))
    assert "user = root" not in [line for found in blocks(result).values() for line in found]


def test_example_of_the_manual():
    page = (Path(__file__).parents[3] / "docs/operating/coming-from-keepalived.md").read_text()
    source, output = re.findall(r"\n\n((?:    .*\n+)+)", page.partition("## Example")[2])[:2]
    assert imported(source).amf.endswith(re.sub("(?m)^    ", "", output).rstrip() + "\n")


def test_invalid_name_is_replaced_and_notify_still_gets_it():
    result = imported(instance("notify /bin/echo", name='"web, front=1"'))
    hook = [*command(result, "service web-front-1", "on_change"), "INSTANCE", "web-front-1", "FAULT", "100"]
    assert subprocess.check_output(hook, text=True) == "INSTANCE web, front=1 FAULT 100\n"
    assert "is named web-front-1" in report(result)


@pytest.mark.parametrize("interpreter", ["", "/bin/sh "])
@pytest.mark.parametrize(
    ("line", "warns"),
    [
        ("pidof nginx || systemctl stop keepalived.service", True),
        ("/etc/init.d/keepalived stop", True),
        ("killall -9 keepalived", True),
        ("kill $(cat /run/keepalived.pid)", True),
        ("exit 1 # systemctl stop keepalived", False),
        ("killall -0 keepalived", False),
        ("systemctl restart nginx; logger keepalived", False),
    ],
)
def test_script_that_stops_keepalived_is_reported(interpreter, line, warns, tmp_path):
    (tmp_path / "check").write_text(f"#!/bin/sh\n{line}\n")
    result = imported(tracking(f'script "{interpreter}{tmp_path}/check"'))
    assert (f"line 2 of {tmp_path}/check stops keepalived" in report(result)) == warns


@pytest.mark.parametrize(
    ("line", "warns"),
    [
        ("/usr/bin/killall -0 keepalived", True),
        ("pgrep -x keepalived", True),
        ("pidof /usr/sbin/keepalived", True),
        ("systemctl is-active --quiet keepalived.service", True),
        ("killall -0 haproxy", False),
        ("pgrep keepalived-exporter", False),
        ("pgrep -u keepalived haproxy", False),
        ("pgrep -F /etc/keepalived/haproxy.pid", False),
    ],
)
def test_check_for_keepalived_itself_is_reported(line, warns, tmp_path):
    (tmp_path / "check").write_text(f"#!/bin/sh\n{line} >/dev/null || exit 1\n")
    for script in (line, tmp_path / "check"):
        assert ("can never pass" in report(imported(tracking(f'script "{script}"')))) == warns


def test_tracked_process_keepalived_is_reported():
    definition = "vrrp_track_process own {\nprocess keepalived\n}\n"
    assert "can never pass" in report(imported(definition + instance("track_process {\nown\n}")))


def test_script_that_cannot_be_read_gets_a_note(tmp_path):
    os.mkfifo(tmp_path / "check")
    result = imported(tracking(f"script {tmp_path}/check"))
    assert "A tracked script must fail by its exit status" in result.amf


def test_tracked_script_is_warned_that_its_daemon_would_be_killed(tmp_path):
    (tmp_path / "check").write_text("#!/bin/sh\npidof nginx || /usr/sbin/nginx || exit 1\n")
    warning = "is killed after each run, so start daemons with systemctl"
    assert warning in report(imported(tracking(f"script {tmp_path}/check")))
    assert warning in report(imported(tracking(f"script {tmp_path}/only-on-the-nodes")))
    assert warning not in report(imported(tracking('script "/usr/bin/killall -0 nginx"')))


def stop_outputs(result: Result) -> list[str]:
    """Return what on_stopped prints for each cause, and under a daemon that gives none."""
    hook = command(result, "service web", "on_stopped")
    environments = [{"AISEXEC_STOP_CAUSE": cause} for cause in ("fault", "operator", "shutdown")]
    return [subprocess.check_output(hook, text=True, env=env).strip() for env in (*environments, {})]


def test_stop_runs_only_the_script_of_its_cause():
    assert stop_outputs(imported(instance("notify_fault \"/bin/echo 'a;; $b'\""))) == ["a;; $b", "", "", ""]
    assert stop_outputs(imported(instance('notify_stop "/bin/echo stop"'))) == ["", "", "stop", "stop"]


@pytest.mark.needs("other users")
def test_scripts_of_a_stop_keep_their_different_users():
    text = 'notify_fault "/usr/bin/id -un" nobody\nnotify_backup "/usr/bin/id -gn" nobody daemon\n'
    result = imported(instance(text + 'notify_stop "/usr/bin/id -un" root'))
    assert "on_stopped_user = root" in blocks(result)["service web"]
    assert stop_outputs(result) == ["nobody", "daemon", "root", "root"]


@pytest.mark.parametrize("keyword", ["notify", "notify_stop"])
@pytest.mark.parametrize("user", ["root", "nobody"])
def test_check_names_a_missing_script_inside_its_wrapper(keyword, user):
    text = f"notify_fault /bin/true root\n{keyword} \"/opt/gone 'a; /opt/argument'\" {user}"
    machine = Machine(command_problem=lambda program: "" if "bin/" in program else f"no {program}")
    problems = Problems()
    root = parse(imported(instance(text)).amf.encode(), "amf.conf", problems)
    build_cluster(root, [Node(1, "192.0.2.1", "node1")], problems, machine, 1)
    assert [one.what.partition(": ")[2] for one in problems.found if one.is_missing] == ["no /opt/gone"]


@pytest.mark.parametrize("peer", ["192.0.2.2/24", "192.0.2.2/255.255.255.0 min_ttl 255", "2001:db8::2/64"])
def test_peer_may_have_a_prefix_length(peer: str) -> None:
    with_prefix = EVERYTHING.replace(" 192.0.2.2\n", f" {peer}\n")
    assert with_prefix != EVERYTHING
    assert blocks(imported(with_prefix)) == blocks(imported(EVERYTHING))


@pytest.mark.parametrize(
    ("address", "of_server", "of_real_server", "subject"),
    [
        ("192.0.2.10 3306", "", "notify_down /usr/local/bin/stop-keepalived", "service web"),
        ("192.0.2.10 3306", "quorum_down /usr/local/bin/stop-keepalived", "", "service web"),
        ("fwmark 1", "", "notify_down /usr/local/bin/stop-keepalived", "the service"),
        ("192.0.2.10 3306", "", "", ""),
    ],
)
def test_report_names_the_lost_check_of_a_virtual_server(address, of_server, of_real_server, subject):
    real_server = f"real_server 192.0.2.1 3306 {{\n{of_real_server}\nTCP_CHECK {{\nconnect_timeout 3\n}}\n}}"
    result = imported(f"{instance()}virtual_server {address} {{\n{of_server}\n{real_server}\n}}")
    (check,) = (one for one in result.remarks if one.what == "TCP_CHECK")
    assert (f"{subject} now lacks this health check" in check.reason) == bool(subject)
    assert not result.left_out
