"""The manual's commands work as written on fresh Debian machines.

Each test continues with the cluster that the previous tests left. With -rP, the tests also print the commands
that they skip, and why.
"""

from __future__ import annotations

import re
from collections.abc import Iterator
from pathlib import Path

import pytest

from tests.drop_in import debian
from tests.drop_in.deb import package_for
from tests.drop_in.readers import Site
from tests.harness.pages import PAGES, ROOT, blocks
from tests.harness.reader import CONFIG, TIMEOUT, Page, commands, init_cluster

pytestmark = [pytest.mark.timeout(3000)]
"""The timeout includes building the package."""

SERVERS = "alpha beta gamma"
SLEEPER = "service db {\n    run = sleep 1000000\n}\n"
THREE = "Nodes:            3"
YES = "y\n"

ELSEWHERE = {
    "coming-from-keepalived": "tests/drop_in/test_keepalived.py",
    "coming-from-pacemaker": "tests/drop_in/test_agents.py and tests/unit/tools/test_amf_import.py",
    "etcd-gateway": "tests/cluster/test_pages.py",
    "drbd": "tests/vm/test_drbd.py",
    "mariadb": "tests/drop_in/test_recipes.py and test_mariadb_recipe.py",
    "gfs2": "tests/vm/test_gfs2.py",
    "kubernetes": "tests/drop_in/test_kubernetes.py",
    "maintenance": "tests/cluster/test_deployment.py",
    "moving-from-corosync": "tests/drop_in/test_debian.py, test_pcs.py and test_crmsh.py",
    "patroni": "tests/drop_in/test_database_guides.py and test_patroni_*.py",
    "postgresql": "tests/drop_in/test_database_guides.py, test_replica.py and test_paf.py",
    "programming/application": "tests/cluster/test_example_application.py",
    "programming/c": "tests/cluster/test_quick_start.py",
    "programming/python": "tests/cluster/test_first_program.py",
    "programming/testing": "tests/cluster/test_dev.py",
    "programming/work-queues": "tests/cluster/test_job_delays.py",
    "rdma": "tests/vm/test_rdma.py",
    "upgrading": "tests/drop_in/test_upgrades.py",
    "virtual-ip": "tests/drop_in/test_virtual_ip.py",
}
"""Pages whose commands other tests run."""


@pytest.fixture(scope="module", params=["12", "13"])
def site(request: pytest.FixtureRequest, tmp_path_factory: pytest.TempPathFactory) -> Iterator[Site]:
    if reason := debian.missing():
        pytest.skip(reason)
    names = [*SERVERS.split(), "witness"]
    site = Site(request.param, tmp_path_factory.mktemp("site"), names, package_for(request.param))
    yield site
    site.close()


def on(site: Site, names: str, script: str, keys: str = "") -> None:
    """Run a script that is not on the page, on each of the named machines."""
    for name in names.split():
        status, output = site.machines[name].call(script, TIMEOUT, keys)
        assert status == 0, f"{script} on {name}: {status}\n{output}"


def pair_of(site: Site) -> dict[str, debian.DebianMachine]:
    return {name: site.machines[name] for name in ("alpha", "beta")}


def test_installation(site: Site) -> None:
    page = Page("installation", site)
    page.type_at_once("apt-get install ./aisexec", SERVERS, keys=YES)

    page.type_with("aisctl init", "alpha", {"192.0.2.2": "192.0.2.2 gamma=192.0.2.3 --name example"})
    page.type("scp -p", "alpha")
    page.type_with("scp -p", "alpha", {"192.0.2.2": "192.0.2.3"})
    page.type("systemctl enable --now corosync", SERVERS)
    page.type("corosync-quorumtool", SERVERS, see=THREE)
    page.type("aisexec-top", "alpha", never_exits=True)

    for command in ("python3 -m venv", "/opt/aisexec/bin/pip install"):
        page.skip(command, "needs a checkout: tests/drop_in/test_wheels.py installs with pip")
    for command in ("make install", "systemctl daemon-reload"):
        page.skip(command, "needs a checkout: tests/drop_in/test_install.py")
    page.end()


def test_status_commands(site: Site) -> None:
    page = Page("reference/configuration", site)
    page.type_with("aisctl config check FILE", "alpha", {"FILE": "/etc/corosync/corosync.conf"})
    page.type("aisexec --explain", "alpha")
    page.end()

    page = Page("tuning", site)
    page.type("aisexec --explain", "alpha")
    page.end()

    page = Page("programming/cmap", site)
    for command in ("corosync-cmapctl  ", "corosync-cmapctl -g", "corosync-cmapctl -s"):
        page.type(command, "alpha")
    page.end()

    page = Page("reference/statistics", site)
    for options in ("  ", "stats.srp", "-s"):
        page.type(f"corosync-cmapctl -m stats {options}", "alpha")
    page.type_with("kill -USR2", "alpha", {"PID": "$(systemctl show --property=MainPID --value corosync)"})
    page.type("aisexec-top", "alpha", never_exits=True)
    page.end()

    page = Page("programming/queues", site)
    page.skip("cc ", "is run by test_c_examples_compile")
    page.type("aisctl queue list", "alpha")
    page.end()


def test_monitoring(site: Site) -> None:
    page = Page("alerts", site)
    page.type("systemctl enable --now aisexec-exporter", SERVERS)
    page.type("aisexec-exporter report", "alpha", see="monitoring started")
    page.skip("ssh -L", "needs a browser: tests/cluster/test_page.py")
    for command in ("aisctl config apply", "aisctl alert test"):
        page.skip(command, "is run by test_services")
    page.end()

    page = Page("quorum", site)
    page.type("corosync-quorumtool", "alpha", see="Expected votes:   3")
    page.type_with("corosync-quorumtool --what-if", "alpha", {"node2": "beta"})
    page.type("journalctl -u corosync", "alpha", see="primary component")
    page.type("aisexec-exporter report", "alpha")
    page.end()


def test_troubleshooting_a_node_with_the_wrong_key(site: Site) -> None:
    on(site, "gamma", "apt-get install --yes --no-install-recommends tcpdump")
    on(site, "gamma", "corosync-keygen; systemctl restart corosync")
    page = Page("troubleshooting", site)
    page.type("journalctl -u corosync", "alpha", see="A new membership")
    page.type("corosync-blackbox", "alpha")
    page.type("systemctl status corosync", "gamma")
    page.type("corosync-cfgtool -s", "gamma", see="disconnected")
    page.type("journalctl -u corosync", "gamma", see="Unable to decrypt packet from")
    sums = [page.site.machines[name].run("b2sum /etc/corosync/authkey") for name in SERVERS.split()]
    assert sums[0] == sums[1] != sums[2]
    page.type("b2sum", SERVERS)
    page.type("tcpdump", "gamma", never_exits=True)
    on(site, "gamma", "scp -p alpha:/etc/corosync/authkey /etc/corosync/")
    page.type("systemctl restart corosync", "gamma")
    Page("quorum", site).type("corosync-quorumtool", SERVERS, see=THREE)
    page.end()


def test_reload(site: Site) -> None:
    page = Page("changing-the-configuration", site)
    page.type("corosync-cfgtool -R", "alpha")
    page.type("corosync-keygen -k", "alpha")
    on(site, "beta gamma", "scp -p alpha:/etc/corosync/authkey.new /etc/corosync/")
    page.type("mv /etc/corosync/authkey.new", SERVERS)
    page.type("corosync-cfgtool -R", "alpha")
    Page("troubleshooting", site).type("journalctl", SERVERS, see="switched to the new key")
    Page("quorum", site).type("corosync-quorumtool", SERVERS, see=THREE)
    page.end()


def test_backup(site: Site) -> None:
    """Purge gamma, and rebuild it from the backup."""
    page = Page("backup", site)
    page.type("install -m 600", "alpha")
    page.type("tar -czf", "alpha")
    on(site, "gamma", "apt-get purge --yes aisexec; rm -rf /etc/corosync /var/lib/corosync")
    Page("installation", site).type("apt-get install ./aisexec", "gamma", keys=YES)
    on(site, "gamma", "scp alpha:corosync-config.tar.gz /root/")
    page.type("tar -xzf", "gamma")
    page.type("systemctl restart corosync", "gamma")
    page.type("corosync-quorumtool", SERVERS, see=THREE)
    while page.left:
        page.skip(page.left[0], "needs durable state: tests/cluster/test_pages.py")
    page.end()


def test_gateway(site: Site) -> None:
    """This tests the unit's sandbox. tests/cluster/test_pages.py runs the whole page."""
    page = Page("etcd-gateway", site)
    page.add_to_copy(page.block("kv {"), "alpha")
    page.type_with("aisctl config apply", "alpha", {"apply": "apply --yes"})
    page.type("systemctl enable --now aisexec-gateway", SERVERS)
    page.type("journalctl -u aisexec-gateway", SERVERS, see="http://127.0.0.1:2379")


def test_services(site: Site) -> None:
    amf = "service web {\n    run = sleep 1000000\n    nodes = alpha beta\n}\n"
    site.machines["alpha"].path("/root/amf.conf").write_text(amf)
    page = Page("amf", site)
    page.type_with("aisctl config apply", "alpha", {"apply": "apply --yes"})
    page.type("aisctl status", "gamma", see="healthy  alpha")
    page.type("aisctl service move web beta", "gamma")
    page.type("aisctl service why web", "gamma", see="beta")
    page.end()

    page = Page("health", site)
    page.type_with("aisctl service history", "gamma", {"history": "history web"})
    page.type("aisctl node what-if alpha", "gamma")

    page = Page("aisctl", site)
    page.type("aisctl report", "gamma")
    on(site, "gamma", "echo picture >/root/logo.png")
    while not page.left[0].startswith("aisctl kv del"):
        page.type(page.left[0], "gamma", never_exits=page.left[0].startswith("aisctl kv watch"))
    page.type_with("aisctl kv del", "gamma", {"--prefix": "--prefix --yes"})
    page.type("aisctl kv status", "gamma")
    page.end()

    page = Page("alerts", site)
    site.machines["alpha"].path("/root/amf.conf").write_text(f"alert = /bin/true\n{amf}")
    page.type_with("aisctl config apply", "alpha", {"apply": "apply --yes"})
    page.type("aisctl alert test", "alpha")

    page = Page("rehearsing", site)
    page.type("aisctl rehearse", "alpha", see="scenarios simulated")
    page.end()

    page = Page("programming/locks", site)
    assert not page.left  # test_cron.py runs its crontab
    on(site, "alpha", "aisctl lock run --no-wait nightly-report -- true")


def test_c_examples_compile(site: Site) -> None:
    """tests/cluster/test_documents.py runs these examples; this test checks the compiler commands."""
    on(site, "alpha", "apt-get install --yes --no-install-recommends gcc libc6-dev pkg-config")
    for path in sorted((ROOT / "docs" / "programming").glob("*.md")):
        page = Page(f"programming/{path.stem}", site)
        source = ""
        for block in page.blocks:
            if "int main" in block.text:
                source = block.text
            for command in commands(block):
                if name := re.search(r"\w+\.c\b", command):
                    site.machines["alpha"].path(f"/root/{name[0]}").write_text(source)
                    page.type(command, "alpha")
    on(site, "alpha", "cd /root && ./counter")
    on(site, "alpha", "python3 -c 'from libais import cpg; cpg.Handle()'")


def test_quorum_device(site: Site) -> None:
    on(site, "gamma", "systemctl disable --now corosync")
    on(site, "alpha beta", "systemctl stop corosync; rm /etc/corosync/*.conf /etc/corosync/authkey")
    page = Page("quorum-device", site)
    page.type("apt-get install corosync-qnetd", "witness", keys=YES)
    page.type_at_once("apt-get install corosync-qdevice", "alpha beta", keys=YES)
    init_cluster(pair_of(site), page.command("aisctl init"))
    page.type("corosync-qdevice-net-certutil -Q", "alpha")
    page.type("systemctl enable --now corosync-qnetd", "witness")
    page.type("systemctl enable --now corosync  ", "alpha beta")
    page.type("systemctl enable --now corosync-qdevice", "alpha beta")
    output = page.type("corosync-quorumtool", "beta alpha", see="Total votes:      3")
    assert "Quorate Qdevice" in output
    assert "A,V,NMW alpha (local)" in output
    page.type("corosync-qnetd-tool -l", "witness", see='Cluster "shop"')
    page.end()


def test_two_servers_with_manual_fencing(site: Site) -> None:
    """test_database_guides.py follows the whole page, with a database and a fence device."""
    page = Page("two-servers", site)
    on(site, "alpha beta", "systemctl disable --now corosync-qdevice; systemctl stop corosync")
    on(site, "alpha beta", f"rm {CONFIG} /etc/corosync/authkey")
    device = Page("fencing", site).block("amf {")
    init_cluster(pair_of(site), page.command("aisctl init --name"), lambda text: text + device)
    page.write("service db {", "/etc/corosync/amf.conf", "alpha beta")
    found = site.machines["alpha"].call("aisexec -t")[1]
    assert "/dev/disk/by-id/scsi-data" in found
    assert "postgresql@15-main.service" in found
    assert "check = pg_isready" in page.block("service db {"), "a frozen PostgreSQL would be healthy"
    assert "fence_ipmilan" in found

    on(site, "alpha beta", r"sed -i -e '/fence: plug/d' -e '/^amf {/,/^}/d' /etc/corosync/corosync.conf")
    for name in ("alpha", "beta"):
        site.machines[name].path("/etc/corosync/amf.conf").write_text(SLEEPER)
    page.type("systemctl enable --now corosync", "alpha beta")
    is_active = "aisctl service list | grep -Eq '(healthy|degraded) +(alpha|beta)'"
    on(site, "alpha", f"until {is_active}; do sleep 1; done")
    page.type("aisctl service move db beta", "alpha")
    Page("troubleshooting", site).type("aisctl service why db", "alpha", see="beta")
    Page("maintenance", site).type("systemctl restart corosync", "beta")
    Page("upgrading", site).type("aisctl maintenance on", "alpha")
    on(site, "alpha", "aisctl maintenance off")

    for name in ("alpha", "beta"):
        site.machines[name].cut_power()
    site.machines["beta"].boot()
    Page("troubleshooting", site).type("aisctl service why db", "beta", see="alpha")
    Page("fencing", site).type_with("aisctl node confirm-off alpha", "beta", {"alpha": "alpha --yes"})
    on(site, "beta", "until aisctl service list | grep -q 'degraded *beta'; do sleep 1; done")


@pytest.mark.parametrize("release", ["12", "13"])
def test_cluster_setup_with_pcs(release: str, tmp_path: Path) -> None:
    """The machines have pcs preinstalled, because installing it is slow."""
    if reason := debian.missing():
        pytest.skip(reason)
    site = Site(release, tmp_path, SERVERS.split(), package_for(release), "pcs")
    try:
        page = Page("moving-from-corosync", site)
        # Undo the cluster that Debian's packages create and start.
        on(site, SERVERS, "systemctl stop pacemaker corosync")
        on(site, SERVERS, "rm -r /etc/corosync/corosync.conf /var/lib/pacemaker/cib/*")
        Page("installation", site).type_at_once("apt-get install ./aisexec", SERVERS, keys=YES)
        page.type("passwd hacluster", SERVERS, keys="secret\nsecret\n")
        page.type("pcs host auth", "alpha", keys="secret\n")
        page.type("pcs cluster setup", "alpha")
        Page("installation", site).type("corosync-quorumtool", SERVERS, see=THREE)
        Page("coming-from-pacemaker", site).type("systemctl disable --now pacemaker", SERVERS)
    finally:
        site.close()


def test_every_page_with_commands_is_tested() -> None:
    source = Path(__file__).read_text()
    pages = [page for page in PAGES if page.parent.name in ("operating", "programming", "reference")]
    left = [
        f"{page.parent.name}/{page.stem}".removeprefix("operating/")
        for page in pages
        # test_c_examples_compile covers the compiler commands of all pages.
        if any(not command.startswith("cc ") for block in blocks([page]) for command in commands(block))
    ]
    assert [name for name in left if f'Page("{name}", site)' not in source and name not in ELSEWHERE] == []
