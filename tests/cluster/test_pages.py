"""The manual's commands work on the files of `aisctl init`, and each program runs as its real user.

tests/drop_in/test_pages.py runs more pages, with the Debian package and systemd.
"""

from __future__ import annotations

import re
import shutil
import time

import pytest

from tests.conftest import need
from tests.failover.outlets import METADATA, NAME
from tests.gateway.servers import need_program
from tests.harness.installed import InstalledSite
from tests.harness.reader import CONFIG, NUMBERS, TIMEOUT, Page, init_cluster, with_fencing
from tests.harness.stalls import bound
from tests.harness.wait import wait_until

pytestmark = [pytest.mark.tier("ci"), pytest.mark.timeout(600)]

BOTH = "alpha beta"
PASSWORD = "Canary-4711"
ARCHIVE = "/root/corosync-config.tar.gz"
LEDGER = """\
from libais import ckpt
with ckpt.Handle() as handle:
    handle.mapping("shop.ledger", durable=True)["rent"] = b"700"
"""
CIB = f"""\
<cib><configuration><crm_config><cluster_property_set id="p">
<nvpair id="f" name="stonith-enabled" value="false"/></cluster_property_set></crm_config><nodes/><resources>
<primitive id="db" class="ocf" provider="heartbeat" type="mysql"><instance_attributes id="a">
<nvpair id="b" name="test_passwd" value="{PASSWORD}"/></instance_attributes></primitive>
</resources><constraints/></configuration></cib>
"""


@pytest.fixture
def site(tmp_path):
    need("aa")
    with InstalledSite(tmp_path, BOTH.split()) as site:
        yield site


def start(site, edit=str):
    """Create and start the cluster of two-servers.md."""
    page = Page("two-servers", site)
    init_cluster(site.machines, page.command("aisctl init --name"), edit)
    page.type_at_once("systemctl enable --now corosync", BOTH)
    see(site.machines["alpha"], "aisctl kv put shop/currency EUR")


def see(machine, script, text=""):
    """Repeat a script until it succeeds and prints the text."""

    def is_seen():
        status, output = machine.call(script)
        return status == 0 and text in output

    def explain():
        return "\n".join([script, *(machine.call(one)[1] for one in (script, "aisctl status", "journalctl"))])

    wait_until(is_seen, TIMEOUT / 4, explain, poll=0.5)


def apply(page, text=None):
    """Install root's copy of corosync.conf, optionally with another text. Return what the command prints."""
    if text is not None:
        page.site.machines["alpha"].write("/root/corosync.conf", text)
    command = Page("etcd-gateway", page.site).type_with
    return command("aisctl config apply", "alpha", {"apply": "apply --yes"})


def assert_secrets_are_private(site):
    """Assert that no other user can read a file with the key, the fence password or the authority's key."""
    for machine in site.machines.values():
        secrets = [machine.path("/etc/corosync/authkey").read_bytes(), PASSWORD.encode()]
        files = [*machine.path("/etc/corosync").rglob("*"), *machine.path("/root").iterdir()]
        for file in filter(lambda file: file.is_file(), files):
            if file.name == "ca.key" or any(secret in file.read_bytes() for secret in secrets):
                assert (file.name, file.stat().st_uid, file.stat().st_mode & 0o077) == (file.name, 0, 0)


def test_gateway(site):
    need_program("etcdctl", "etcd-client")
    alpha, beta = site.machines.values()
    metadata = METADATA.replace('name="nodename"', 'name="password"')
    for machine in (alpha, beta):
        machine.add_program(f"/run/bin/{NAME}", f"cat <<END\n{metadata}END")
    start(site, lambda text: with_fencing(text, f"{NAME} password={PASSWORD}"))

    page = Page("etcd-gateway", site)
    page.add_to_copy(page.block("kv {").replace("aisexec-gateway", "aisexec-gateway alice"), "alpha")
    assert "gateway" not in re.sub(r"(?m)^[-+ ].*", "", apply(page)), "there is no warning"
    page.type("systemctl enable --now aisexec-gateway", BOTH)
    for machine in (alpha, beta):
        see(machine, page.command("etcdctl endpoint health"), "is healthy")
        owner = machine.shell("stat -c %U /proc/$(cat /run/units/aisexec-gateway.service)")
        assert owner == "aisexec-gateway\n"
    assert alpha.call_as("alice", "etcdctl get --print-value-only shop/currency") == (0, "EUR\n")
    assert "may not use the store" in alpha.call_as("bob", "etcdctl get shop/currency")[1]
    for key in ("amf.fence", "totem.cluster_name"):
        assert "CS_ERR_ACCESS" in alpha.call_as("aisexec-gateway", f"corosync-cmapctl -g {key}")[1]

    page.type("aisctl gateway server-cert", "alpha")
    plain = alpha.path(CONFIG).read_text()
    tls = next(block.text for block in page.blocks if "tls_key" in block.text)
    warnings = apply(page, re.sub(r"(?ms)^kv \{.*?^\}\n", tls, plain))
    assert re.search("beta: .*the gateway cannot start: there is no file .*server.key", warnings)
    page.type("tar -c", "alpha")
    assert not beta.path("/etc/corosync/gateway/ca.key").exists()
    assert "gateway" not in alpha.shell("aisctl config check")
    page.type("aisctl gateway client-cert NAME", "alpha")
    for machine in (alpha, beta):
        machine.shell("systemctl restart aisexec-gateway")
    members = page.command("etcdctl --endpoints").replace("node1", beta.address)
    see(alpha, f"cd /etc/corosync/gateway; {members}", f"alpha, https://{alpha.address}:2379")

    # A certificate that expires soon is in the status of all nodes, until the page's steps have renewed it.
    alpha.shell("aisctl gateway server-cert --yes --days 29")
    assert "server.crt expires on" in alpha.shell("aisctl config check")
    see(beta, "aisctl status", "server.crt on alpha expires on")
    alpha.shell("aisctl gateway server-cert --yes")
    page.type("tar -c", "alpha")
    gateway = beta.shell("cat /run/units/aisexec-gateway.service")
    page.type("systemctl reload aisexec-gateway", BOTH)
    served = f"openssl s_client -connect {beta.address}:2379 </dev/null 2>&1 || true"
    see(alpha, served, alpha.path("/etc/corosync/gateway/server.crt").read_text().splitlines()[1])
    assert beta.shell("cat /run/units/aisexec-gateway.service") == gateway
    wait_until(lambda: "expires" not in beta.call("aisctl status")[1], 60, "the end of the notice")
    assert_secrets_are_private(site)
    page.end()

    # A plain scp loses the key's group.
    beta.shell("chgrp root /etc/corosync/gateway/server.key")
    warnings = alpha.shell("aisctl config check")
    assert re.search("beta: .*aisexec-gateway has no access to .*server.key", warnings)

    # The daemon forgets a section that is removed, and the gateway says why it waits.
    warnings = apply(page, re.sub(r"(?ms)^rights \{.*?^\}\n", "", plain))
    assert "add aisexec-gateway to rights.store" in warnings
    assert "rights.store" not in alpha.shell("corosync-cmapctl")
    alpha.shell("systemctl restart aisexec-gateway")
    see(alpha, "journalctl", "settings from the daemon; retrying: add this user to rights.store")
    apply(page, plain)
    see(alpha, page.command("etcdctl endpoint health"), "is healthy")

    # A gateway may start before its daemon, and with a nodelist that has grown.
    alpha.shell("aisctl node add gamma=192.0.2.3 --yes")
    beta.shell("systemctl stop aisexec-gateway corosync; systemctl start aisexec-gateway corosync")
    see(beta, page.command("etcdctl endpoint health"), "is healthy")
    assert_secrets_are_private(site)


@pytest.mark.tier("all")
def test_virtual_ip_on_three_servers_fails_over_without_a_fence_device(tmp_path):
    """A program that only waits stands in for nginx."""
    need("aa")
    with InstalledSite(tmp_path, ["alpha", "beta", "gamma"]) as site:
        alpha, beta, _ = site.machines.values()
        page = Page("virtual-ip", site)
        init_cluster(site.machines, page.command("aisctl init --name shop alpha=192.0.2.1 beta=192.0.2.2 g"))
        page.type_at_once("systemctl enable --now corosync", "alpha beta gamma")
        page.type("aisctl status --wait", "alpha")
        alpha.write("/root/amf.conf", re.sub("/usr/sbin/nginx.*", "sleep 600", page.block("service web {")))
        page.type_with("aisctl config apply", "alpha", {"apply": "apply --yes"})
        see(beta, "aisctl status", "web      healthy  alpha")

        def has_address(machine):
            return "192.0.2.10/" in machine.host.ip("address")

        assert has_address(alpha)
        promised = int(re.search(r"takes over within (\d+) seconds", page.path.read_text())[1])
        site.network.unplug(NUMBERS["alpha"])
        unplugged = time.monotonic()
        wait_until(lambda: has_address(beta), TIMEOUT / 4, lambda: beta.call("aisctl status")[1])
        assert time.monotonic() - unplugged < bound(promised)
        assert not has_address(alpha)
        assert "sleep" not in alpha.shell("ps -e -o comm")
        see(beta, "ps -e -o comm", "sleep")


def test_backup(site):
    alpha, beta = site.machines.values()
    start(site)
    alpha.write("/run/ledger.py", LEDGER)
    see(alpha, "python /run/ledger.py")

    page = Page("backup", site)
    alpha.write(ARCHIVE, "an earlier backup, which all users can read")
    for command in page.blocks[0].text.splitlines():
        page.type(command, "alpha")
    (state,) = alpha.path("/root").glob("state-*")
    for file in (alpha.path(ARCHIVE), state):
        assert "Permission denied" in alpha.call_as("bob", f"cat /root/{file.name} >/dev/null")[1]
        shutil.copy2(file, beta.path("/root"))
    alpha.shell("aisctl kv put shop/currency CHF")

    # Replace a failed node.
    beta.shell("systemctl stop corosync; rm -r /etc/corosync/* /var/lib/corosync/*")
    page.type("tar -xzf", "beta")
    page.type("systemctl restart corosync", "beta")
    page.type("corosync-quorumtool", "beta", see="Nodes:            2")
    see(beta, "aisctl kv get shop/currency", "CHF")

    # Restore the whole cluster. alpha has run before, and beta is new.
    page.type("systemctl stop corosync", BOTH)
    beta.shell("rm -r /etc/corosync/* /var/lib/corosync/*")
    page.type("tar -xzf", BOTH)
    page.type("mv ", "alpha")
    page.type_with("aisctl state restore", BOTH, {"state-2026-12-22": f"{state.name} --yes"})
    page.type_at_once("systemctl start corosync", BOTH)
    for machine in (alpha, beta):
        see(machine, "aisctl kv get shop/currency", "EUR")

    page.skip("aisctl service promote", "it needs a database; tests/drop_in/test_replica.py restores one")
    page.type("aisctl state list", "beta", see="shop.ledger")
    page.type("aisctl state show shop.ledger", "beta", see="700")
    page.type("aisctl state show kv", "beta", see="EUR")
    assert_secrets_are_private(site)
    page.end()


def test_exporter_and_users_with_rights_need_no_file(site):
    alpha = site.machines["alpha"]
    start(site)
    page = Page("alerts", site)
    page.add_to_copy("rights {\n    order: alice\n    lock: alice\n}\nuidgid {\n    uid: bob\n}\n", "alpha")
    apply(page)
    page.type("systemctl enable --now aisexec-exporter", "alpha")
    fetch = "import urllib.request as r; print(r.urlopen('http://127.0.0.1:9674/metrics').read())"
    see(alpha, f'python -c "{fetch}"', "aisexec_quorate 1")
    page.type("aisexec-exporter report", "alpha", see="monitoring started")

    for user in ("alice", "bob"):
        for command in ("aisctl status", "aisexec-top --once", "corosync-quorumtool"):
            assert "beta" in alpha.call_as(user, command)[1], command
        assert alpha.call_as(user, "aisctl lock run report -- true") == (0, "")
    for command in ("config check", "node fence-test", "rehearse", "alert test", "state list", "report r"):
        status, output = alpha.call_as("bob", f"env --chdir=/tmp aisctl {command}")
        assert status != 0
        assert "as root" in output, command


def test_files_for_the_import_from_pacemaker_are_private(site):
    alpha = site.machines["alpha"]
    init_cluster(site.machines)
    alpha.add_program("/run/bin/cibadmin", f"cat <<END\n{CIB}END")
    page = Page("coming-from-pacemaker", site)
    while not page.left[0].startswith("aisctl config check"):
        page.type(page.left[0], "alpha")
    assert all(PASSWORD in alpha.path(f"/root/{name}").read_text() for name in ("cib.xml", "amf.conf"))
    assert_secrets_are_private(site)
