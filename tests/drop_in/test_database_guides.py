"""Each PostgreSQL guide, followed as written, ends with a client that writes rows before and after a move.

The site provides the machines, a Debian mirror, a shared disk and stand-ins for the fence agents. Every other
step must come from the page. The client is gamma, which is no node. To save time, machines of a kind other
than `fresh` have the page's packages already, with their default files.
"""

import re
from contextlib import ExitStack

import pytest

from tests.drop_in import debian
from tests.drop_in.deb import package_for
from tests.drop_in.readers import add_mirror
from tests.drop_in.replicated import at_once
from tests.drop_in.shared_disks import attach_disk
from tests.drop_in.year import fence_devices
from tests.drop_in.year.patroni_recipe import CONFIG as PATRONI_CONFIG
from tests.drop_in.year.patroni_recipe import PATRONICTL
from tests.drop_in.year.servers import PAIR, SPARE, TIMEOUT, Servers
from tests.harness.reader import CONFIG, Page
from tests.harness.shared.drop_in.shared_disk import see
from tests.harness.wait import wait_until

pytestmark = pytest.mark.timeout(3000)
"""The timeout includes building the package."""

BOTH = " ".join(PAIR)
PASSWORD = "CHANGE-ME"
YES = "y\n"
DATA = "/srv/pg/data"


@pytest.fixture
def undo():
    if reason := debian.missing():
        pytest.skip(reason)
    with ExitStack() as stack:
        yield stack


def servers_with_aisexec(directory, undo, kind, release="12", links=1):
    servers = Servers(directory, package_for(release), kind, undo, links, release)
    Page("installation", servers).type_at_once("apt-get install ./aisexec", BOTH, keys=YES)
    return servers


def create_cluster(servers, init, devices, before_the_test=lambda: None):
    """Follow "Create the cluster" in virtual-ip.md, with this `aisctl init` and this section `amf`."""
    page = Page("virtual-ip", servers)
    for name in PAIR:
        fence_devices.install(servers[name])
        servers[name].run("rm /etc/corosync/ipmi /etc/corosync/pdu")  # The pages create them.
    servers["alpha"].run(init)
    page.type("install -m 700", "alpha")
    page.write("#!/bin/sh", "/etc/corosync/ipmi", "alpha")
    append(servers["alpha"], CONFIG, devices)
    page.type("scp -p", "alpha")
    before_the_test()
    page.type("aisctl node fence-test", BOTH)
    page.type_at_once("systemctl enable --now corosync", BOTH)
    page.type("aisctl status --wait", "alpha")


def configure_cluster_with_fencing(servers):
    page = Page("two-servers", servers)
    page.skip("apt-get install fence-agents", "the machines get a stand-in for the fence agent")
    create_cluster(servers, page.command("aisctl init --name"), Page("virtual-ip", servers).block("amf {"))


def append(machine, path, text):
    with machine.path(path).open("a") as file:
        file.write(text)


def version(servers):
    """Return the value of the pages' placeholder."""
    return {"VERSION": servers["alpha"].run("ls /usr/lib/postgresql").strip()}


def apply(page, services):
    page.site["alpha"].path("/root/amf.conf").write_text(services)
    page.type_with("aisctl config apply amf.conf", "alpha", {"apply": "apply --yes"})


def write_row(servers, count, address="192.0.2.10", user="shop"):
    """Once the status is healthy, the client of two-servers.md must add row `count` at its first attempt."""
    see(servers["alpha"], "aisctl status")
    (holder,) = (name for name in PAIR if f" {address}/" in servers[name].host.ip("address"))
    command = Page("two-servers", servers).block("psql -h").replace("192.0.2.10", address)
    output = servers[SPARE].run(f"PGPASSWORD={PASSWORD} {command.replace('shop', user)}")
    assert f"({count} row" in output
    return holder


def check_move_and_reboot(servers, command):
    """Write through the virtual IP of a replicated database, before and after `command` and a reboot."""
    old = write_row(servers, 1, "192.0.2.11", "postgres")
    (new,) = set(PAIR) - {old}
    servers[old].run(command.replace("NODE", new), TIMEOUT)
    wait_until(lambda: " 192.0.2.11/" in servers[new].host.ip("address"), TIMEOUT, f"{new} has the address")
    assert write_row(servers, 2, "192.0.2.11", "postgres") == new

    servers.shut_down(new)
    wait_until(lambda: " 192.0.2.11/" in servers[old].host.ip("address"), TIMEOUT, f"{old} has the address")
    assert not servers.is_outlet_off(new)
    servers.switch_on(new)
    servers[new].run("systemctl start corosync", TIMEOUT)  # With PAF, no node rejoins at boot.
    assert write_row(servers, 3, "192.0.2.11", "postgres") == old
    assert servers.fenced == []


def test_two_servers(tmp_path, undo):
    disks = undo.enter_context(ExitStack())  # The machines stop before their disk is detached.
    servers = servers_with_aisexec(tmp_path, undo, "fresh")
    packages = debian.downloaded("12", "fresh", "postgresql")
    at_once(lambda name: add_mirror(servers[name], packages), servers.machines)
    servers[SPARE].run("apt-get install --yes postgresql-client", TIMEOUT)
    for name in PAIR:
        attach_disk(tmp_path, disks, servers[name], "/dev/disk/by-id/scsi-data")
    # Real servers differ in their system users, so the package would choose different ids.
    servers["beta"].run("adduser --system --group monitoring")
    configure_cluster_with_fencing(servers)

    page = Page("two-servers", servers)
    at_once(lambda name: page.run_block("apt-get install postgresql", name, keys=YES), PAIR)
    page.run_block("create user", "alpha")
    page.run_block("systemctl disable", BOTH)
    page.run_block("mkfs", "alpha")
    apply(page, page.block("service db {"))
    assert write_row(servers, 1) == "alpha"
    page.type("aisctl service move db beta", "alpha")
    assert write_row(servers, 2) == "beta"
    assert servers.fenced == []
    page.end()


def create_database(page, packages):
    """Follow the steps that both setups of postgresql.md share."""
    servers, values = page.site, {"resource-agents": packages}
    configure_cluster_with_fencing(servers)
    at_once(lambda name: page.run_block("apt-get install", name, values, keys=YES), PAIR)
    # Without a terminal, initdb reads the password from its standard input.
    values = {**version(servers), "runuser": "setsid --wait runuser"}
    page.run_block("initdb", "alpha", values, keys=2 * f"{PASSWORD}\n")
    file = page.command("/var/lib/postgresql/.pgpass")
    for name in PAIR:
        servers[name].run(f"install -m 600 -o postgres /dev/null {file}")
        append(servers[name], file, page.block("192.0.2.11:5432").replace("PASSWORD", PASSWORD))


def test_postgresql_with_a_replica(tmp_path, undo):
    servers = servers_with_aisexec(tmp_path, undo, "postgresql")
    page = Page("postgresql", servers)
    create_database(page, "resource-agents")
    append(servers["alpha"], f"{DATA}/postgresql.conf", page.block("listen_addresses"))
    append(servers["alpha"], f"{DATA}/pg_hba.conf", page.block("host replication,all"))
    page.run_block("tar -c", "alpha")
    apply(page, page.block("node_check disk").replace("VERSION", version(servers)["VERSION"]))
    check_move_and_reboot(servers, "aisctl service move db NODE")


def test_postgresql_with_paf(tmp_path, undo):
    servers = servers_with_aisexec(tmp_path, undo, "postgresql")
    alpha, beta = (servers[name] for name in PAIR)
    for machine in (alpha, beta):
        add_mirror(machine, debian.downloaded("12", "postgresql", "resource-agents-paf"))
    page = Page("postgresql", servers)
    create_database(page, f"resource-agents {page.command('resource-agents-paf')}")
    (settings,) = (block.text for block in page.blocks if "primary_conninfo" in block.text)
    append(alpha, f"{DATA}/postgresql.conf", settings)
    rules = alpha.path(f"{DATA}/pg_hba.conf")
    rules.write_text(page.block("host replication all") + rules.read_text())
    page.run_block("tar -c", "alpha")
    beta.run(f"touch {DATA}/{page.command('standby.signal')}")
    beta.run(f"sed -i s/application_name=alpha/application_name=beta/ {DATA}/postgresql.conf")
    page.type("systemctl disable corosync", BOTH)
    apply(page, page.block("service db {").replace("VERSION", version(servers)["VERSION"]))
    check_move_and_reboot(servers, "aisctl service move db NODE")


@pytest.mark.parametrize("release", ["12", "13"])
def test_patroni(tmp_path, undo, release):
    servers = servers_with_aisexec(tmp_path, undo, "patroni", release, links=2)
    page = Page("patroni", servers)
    page.run_block("apt-get install postgresql", BOTH)
    if release == "12":
        page.run_block("pip install", BOTH)
    init = page.command("aisctl init").replace("198.51.100", servers.network.subnets[1])
    create_cluster(servers, init, page.block("amf {"), lambda: page.run_block("scp -p", "alpha"))
    page.add_to_copy(page.block("kv {"), "alpha")
    page.type_with("aisctl config apply corosync.conf", "alpha", {"apply": "apply --yes"})
    page.type_at_once("systemctl enable --now corosync aisexec-gateway", BOTH)

    config = re.sub(r"\d+ +# with two fence levels: ", "", page.block("scope:"))
    config = config.replace("VERSION", version(servers)["VERSION"])
    for name in PAIR:
        machine = servers[name]
        machine.run(f"install -m 600 -o postgres /dev/null {PATRONI_CONFIG}")
        own = config.replace("alpha", name).replace("192.0.2.1:", f"{machine.host.address}:")
        append(machine, PATRONI_CONFIG, own)
    page.run_block("install -d", BOTH)
    apply(page, page.block("node_check public"))
    see(servers["beta"], f"{PATRONICTL} list", "Sync Standby")
    check_move_and_reboot(servers, f"{PATRONICTL} switchover --candidate NODE --force")
