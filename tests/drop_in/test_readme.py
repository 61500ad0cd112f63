"""The README's commands work as written, on two Debian machines with systemd and Debian's nginx.

nginx is installed only in the machines, which have a network of their own.
"""

from __future__ import annotations

import json
import re
import shlex
from collections.abc import Iterator
from pathlib import Path

import pytest

from tests.drop_in.debian import DebianMachine
from tests.drop_in.readers import Site
from tests.drop_in.web_site import reboot, wait_for_answer, web_site
from tests.harness.pages import ROOT, blocks
from tests.harness.reader import TIMEOUT, Page, init_cluster
from tests.harness.wait import wait_until

pytestmark = [pytest.mark.timeout(3000)]
"""The timeout includes building the package."""

YES = "y\n"
FOREIGN = "service other {\n    address = 198.51.100.10/24\n}\n"
THIRD_VOTE = """\
quorum {
    provider: corosync_votequorum
    device {
        model: net
        votes: 1
        timeout: 5000
        net {
            host: witness
            algorithm: ffsplit
        }
    }
}
"""


def block(start: str, page: Path = ROOT / "README.md") -> str:
    return next(one.text for one in blocks([page]) if one.text.startswith(start))


def commands(page: Path = ROOT / "README.md") -> list[str]:
    return [line.partition("#")[0].strip() for line in block("aisctl init", page).splitlines()]


@pytest.fixture
def site(tmp_path: Path) -> Iterator[Site]:
    with web_site(tmp_path, ["alpha", "beta"]) as site:
        yield site


def wait_for(machine: DebianMachine, command: str, pattern: str) -> None:
    def explain() -> str:
        return machine.call(f"{command} || true; aisctl status || true; journalctl -n 60 --no-pager")[1]

    wait_until(lambda: re.search(pattern, machine.call(command, TIMEOUT)[1]), TIMEOUT, explain, poll=1.0)


def type_as_a_reader(alpha: DebianMachine, lines: list[str]) -> None:
    """Run each command once in a terminal, with no pause. The editor writes the README's file."""
    for line in lines:
        if line.startswith("editor "):
            alpha.path(f"/root/{line.split()[1]}").write_text(block("service web"))
        else:
            in_terminal = shlex.join(["script", "--quiet", "--return", "--command", line, "/dev/null"])
            status, output = alpha.call(f"cd /root\n{in_terminal}", TIMEOUT, YES)
            assert status == 0, f"{line}: {status}\n{output}"


def refusal(machine: DebianMachine, text: str) -> str:
    """Return the error for an amf.conf, which `check`, `diff` and `apply` must agree on."""
    machine.path("/root/draft").write_text(text)
    (status, output), *others = (
        machine.call(f"aisctl config {command} /root/draft", TIMEOUT, YES)
        for command in ("check", "diff", "apply")
    )
    assert status == 1, output
    assert others == [(status, output)] * 2
    return output


def test_quick_start(site: Site) -> None:
    alpha, beta, _ = site.machines.values()
    for machine in (alpha, beta):
        wait_for(machine, "systemctl is-active nginx", "^active")
    type_as_a_reader(alpha, commands())
    wait_for(alpha, "aisctl status", r"web +healthy +alpha +beta")
    wait_for_answer(site, "alpha")
    assert "nginx" not in beta.run("ps -e -o comm")

    # A node other than the one on which the command runs has the unit enabled.
    beta.run("systemctl enable nginx")
    output = refusal(alpha, block("service web"))
    found = re.search(r"^\W*beta: /root/draft:3: run: nginx.service is enabled.*`(.*)`", output, re.M)
    assert found, output
    beta.run("systemctl restart corosync")
    wait_for(alpha, "aisctl status", r"healthy \(2 of 2")
    beta.run(found[1])

    output = refusal(alpha, block("service web") + FOREIGN)
    found = re.search(r"alpha, beta: /root/draft:6: .* as in (address = .*)", output)
    assert found, output
    alpha.path("/root/draft").write_text(block("service web") + f"service other {{\n{found[1]}\n}}\n")
    alpha.run("aisctl config apply --yes /root/draft", TIMEOUT)
    wait_for(alpha, "aisctl status", r"other +healthy")

    installed = alpha.path("/etc/corosync/corosync.conf").read_text()
    alpha.path("/root/draft").write_text(re.sub(r"(?ms)^quorum \{.*?^\}\n", THIRD_VOTE, installed))
    output = alpha.call("aisctl config diff /root/draft", TIMEOUT)[1]
    assert "host: witness" in output
    assert "no effect" not in output

    alpha.run("systemctl stop corosync", TIMEOUT)
    wait_for(beta, "aisctl status", r"web +\w+ +beta")
    wait_for_answer(site, "beta")
    alpha.run("systemctl start corosync; aisctl status --wait", TIMEOUT)
    reboot(site, "beta", "alpha")


def test_first_service_of_the_manual(site: Site) -> None:
    page = Page("amf", site)
    init_cluster({name: site.machines[name] for name in ("alpha", "beta")})
    Page("installation", site).type_at_once("systemctl enable --now corosync", "alpha beta")
    page.type("systemctl disable --now nginx", "alpha beta")
    page.write("service web", "/root/amf.conf", "alpha")
    page.type_with("aisctl config apply", "alpha", {"apply": "apply --yes"})
    wait_for_answer(site, "alpha")
    page.type("aisctl service move web", "alpha")
    wait_for_answer(site, "beta")
    reboot(site, "beta", "alpha")


def test_printed_steps_add_a_node_that_lacks_the_directory_of_the_key(site: Site) -> None:
    alpha, beta, _ = site.machines.values()
    alpha.run(f"aisctl init alpha={alpha.host.address}")
    alpha.run("mkdir -m 700 /etc/ais; mv /etc/corosync/authkey /etc/ais/; systemctl start corosync")
    wait_for(alpha, "aisctl status", r"\(1 of 1")
    added = alpha.run(f"aisctl node add --yes --json beta={beta.host.address} 2>/dev/null", TIMEOUT)
    *copies, start = json.loads(added)["next_steps"]
    type_as_a_reader(alpha, copies)
    assert beta.run("stat --format=%a /etc/ais") == "700\n"
    beta.run(start)
    wait_for(beta, "aisctl status", r"\(2 of 2")


def test_the_manual_has_the_same_commands() -> None:
    installation, guide = (ROOT / "docs/operating" / name for name in ("installation.md", "virtual-ip.md"))
    assert commands(installation) == commands()[:2]
    in_guide = {line for one in blocks([guide]) for line in one.text.splitlines()}
    in_readme = {line.removeprefix("ssh root@192.0.2.2 ") for line in commands()[2:]}
    assert in_readme - in_guide == {"editor amf.conf"}
    assert block("service web", guide) == block("service web")
