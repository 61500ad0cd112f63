"""Follows docs/operating/virtual-ip.md from two bare servers to a failover after a crash."""

import platform
import re
import subprocess
from contextlib import ExitStack

import pytest

from tests.drop_in import debian
from tests.drop_in.deb import package_for
from tests.drop_in.start_checks import assert_stays_healthy
from tests.drop_in.web_site import wait_for_answer, web_site
from tests.drop_in.year import fence_devices
from tests.drop_in.year.servers import PAIR, SPARE, TIMEOUT, Servers
from tests.harness.reader import CONFIG, NUMBERS, Page
from tests.harness.wait import wait_until

BOTH = " ".join(PAIR)
PASSWORD_SCRIPT = "/etc/corosync/ipmi"


def wait_for_nginx_on(servers, name):
    """Wait until a client gets the page from the virtual IP, and check that only this server has both."""

    def is_served():
        output = servers[SPARE].call("curl --silent --max-time 2 http://192.0.2.10/")[1]
        return "Welcome to nginx" in output and "192.0.2.10/" in servers[name].run("ip address")

    wait_until(is_served, TIMEOUT, lambda: servers[name].call("aisctl status")[1], poll=0.5)
    for other in set(PAIR) & set(servers.running()) - {name}:
        assert "192.0.2.10/" not in servers[other].run("ip address")
        assert "nginx" not in servers[other].run("ps -e -o comm")


def install(page, servers):
    page.type_at_once("apt-get install ./aisexec", BOTH, keys="y\n")
    page.skip("apt-get install nginx", "the machines have nginx, and get a stand-in for the fence agent")
    for name in PAIR:
        fence_devices.install(servers[name])
        servers[name].path(PASSWORD_SCRIPT).unlink()  # The page creates it.
    page.type("systemctl disable --now nginx", BOTH)


def create_cluster(page, servers):
    page.type("aisctl init", "alpha")
    page.skip("aisctl init", "another test creates the cluster of three servers")
    page.type("install -m 700", "alpha")
    page.write("#!/bin/sh", PASSWORD_SCRIPT, "alpha")
    with servers["alpha"].path(CONFIG).open("a") as file:
        file.write(page.block("amf {"))
    page.type("scp -p", "alpha")
    assert servers["beta"].run(f"stat --format=%a {PASSWORD_SCRIPT}; {PASSWORD_SCRIPT}") == "700\nPASSWORD\n"
    for name in PAIR:
        assert "on" in page.type("aisctl node fence-test", name).split()
    page.type("systemctl enable --now corosync", BOTH)
    page.type("aisctl status --wait", "alpha")


def add_takeover_check(page, servers):
    """The check restarts nothing, finds a typo on the standby, and has the limit that the page states."""
    alpha = servers["alpha"]
    process = alpha.run("cat /run/nginx.pid")
    page.write("node_check nginx {", "/root/amf.conf", "alpha")
    page.type_with("aisctl config apply", "alpha", {"apply": "apply --yes"})
    site = servers["beta"].path("/etc/nginx/sites-available/default")
    for line in ("lisen 80", page.command("listen 192.0.2.10")):
        site.write_text(f"server {{ {line}; }}")
        assert "web      degraded" in page.type("aisctl status", "alpha", see="nginx.conf test failed")
        assert alpha.call("aisctl service move web beta")[0] != 0
        site.write_text(f"server {{ {page.command('listen 80')}; }}")
        page.type("aisctl status", "alpha", see="web      healthy  alpha   beta")
    assert alpha.run("cat /run/nginx.pid") == process


def test_packages_have_the_program_that_the_real_fence_agent_calls(tmp_path):
    """The stand-in needs no program, so this test reads the real agent."""
    if platform.freedesktop_os_release().get("VERSION_CODENAME") != debian.RELEASES["12"]:
        pytest.skip("needs the packages of Debian 12")
    guide = (debian.ROOT / "docs/operating/virtual-ip.md").read_text()
    packages = re.search(r"apt-get install nginx (.*)", guide)[1].split()
    subprocess.run(["apt-get", "download", *packages], cwd=tmp_path, check=True)
    for package in tmp_path.glob("*.deb"):
        subprocess.run(["dpkg-deb", "--extract", package, tmp_path / "root"], check=True)
    agent = tmp_path / "root/usr/sbin" / re.search(r"agent: (fence_\w+)", guide)[1]
    (program,) = re.findall(r'"default" *: *"/(usr/s?bin/\w+)"', agent.read_text())
    assert (tmp_path / "root" / program).exists()


@pytest.mark.timeout(3000)  # This includes building the package.
def test_virtual_ip_survives_a_crash(tmp_path):
    if reason := debian.missing():
        pytest.skip(reason)
    with ExitStack() as undo:
        servers = Servers(tmp_path, package_for("12"), "nginx", undo)
        page = Page("virtual-ip", servers)
        install(page, servers)
        create_cluster(page, servers)

        page.write("service web {", "/root/amf.conf", "alpha")
        page.type_with("aisctl config apply", "alpha", {"apply": "apply --yes"})
        headline = page.block("$ aisctl status").splitlines()[1]
        assert headline in page.type("aisctl status", "alpha", see="web      healthy  alpha   beta")
        wait_for_nginx_on(servers, "alpha")
        assert_stays_healthy(servers["alpha"], servers["beta"])

        page.type("aisctl service move", "alpha")
        wait_for_nginx_on(servers, "beta")
        assert_stays_healthy(servers["alpha"], servers["beta"])
        process = servers["beta"].run("cat /run/nginx.pid")
        page.type("systemctl restart corosync", "beta")
        page.type("aisctl status --wait", "alpha")
        assert servers["beta"].run("cat /run/nginx.pid") == process
        assert not servers.is_outlet_off("beta")

        # The page's crash would stop the host's kernel. As after a crash, the board still reports "on".
        servers.cut_power("beta")
        wait_for_nginx_on(servers, "alpha")
        assert servers.is_outlet_off("beta")
        page.type("aisctl service history", "alpha", see="board")

        servers.switch_on("beta")
        page.type("aisctl status", "alpha", see="web      healthy  alpha   beta")
        wait_for_nginx_on(servers, "alpha")
        assert_stays_healthy(servers["alpha"], servers["beta"])

        add_takeover_check(page, servers)

        servers.shut_down("alpha")
        wait_for_nginx_on(servers, "beta")
        assert not servers.is_outlet_off("alpha")
        servers.switch_on("alpha")
        assert_stays_healthy(servers["alpha"], servers["beta"])
        assert servers.fenced == [], "no running server was powered off"
        page.end()


@pytest.mark.timeout(3000)  # This includes building the package.
def test_three_servers_answer_after_the_active_one_is_unplugged(tmp_path):
    nodes = (*PAIR, SPARE)
    with web_site(tmp_path, nodes) as site:
        page = Page("virtual-ip", site)
        page.type("systemctl disable --now nginx", " ".join(nodes))
        output = page.type("aisctl init --name shop alpha=192.0.2.1 beta=192.0.2.2 gamma", "alpha")
        site.machines["alpha"].run("\n".join(re.findall("scp .*", output)))
        page.type_at_once("systemctl enable --now corosync", " ".join(nodes))
        page.type("aisctl status --wait", "alpha")
        page.write("service web {", "/root/amf.conf", "alpha")
        page.type_with("aisctl config apply", "alpha", {"apply": "apply --yes"})
        wait_for_answer(site, "alpha")
        site.network.unplug(NUMBERS["alpha"])
        wait_for_answer(site, "beta", "gamma")
