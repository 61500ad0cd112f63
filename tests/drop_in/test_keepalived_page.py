"""Follows docs/operating/coming-from-keepalived.md on two servers with Debian's keepalived and HAProxy."""

import shutil

import pytest

from tests.drop_in import debian
from tests.drop_in.web_site import reboot, wait_for_answer, web_site
from tests.harness.reader import TIMEOUT, Page, init_cluster

PAIR = ("alpha", "beta")
PORT = 8080
PROXY = f"listen web\n    bind :{PORT}\n    server nginx 127.0.0.1:80\n"


def run_keepalived(page, site):
    """Set up what the reader already has."""
    packages = debian.downloaded("12", "nginx", "keepalived haproxy psmisc")
    for name, priority in zip(PAIR, ("101", "100"), strict=True):
        machine = site.machines[name]
        shutil.copytree(packages, machine.path("/root/packages"))
        machine.run("dpkg --install /root/packages/*.deb", TIMEOUT)
        example = page.block("vrrp_script").replace("101", priority)
        machine.path("/etc/keepalived/keepalived.conf").write_text(example)
        machine.run(f"echo '{PROXY}' >>/etc/haproxy/haproxy.cfg; systemctl restart haproxy keepalived")


@pytest.mark.timeout(3000)  # This includes building the package.
def test_client_is_answered_through_the_switch_a_failure_and_the_rollback(tmp_path):
    with web_site(tmp_path, PAIR) as site:
        page, alpha = Page("coming-from-keepalived", site), site.machines["alpha"]
        run_keepalived(page, site)
        wait_for_answer(site, "alpha", port=PORT)

        page.type("aisctl config import /etc", "alpha")
        amf = alpha.path("/root/amf.conf")
        start = "service web {\n"
        amf.write_text(amf.read_text().replace(start, f"{start}    {page.command('nodes = ')}\n"))
        init_cluster({name: site.machines[name] for name in PAIR}, page.command("aisctl init --takeover"))
        guide = Page("virtual-ip", site)
        guide.type_at_once("systemctl enable --now corosync", "alpha beta")
        guide.type("aisctl status --wait", "alpha")
        page.type("aisctl config check", "alpha")
        page.type("systemctl disable --now keepalived", "beta alpha")
        page.type_with("aisctl config apply", "alpha", {"apply": "apply --yes"})
        wait_for_answer(site, "alpha", port=PORT)

        alpha.run("systemctl stop haproxy")
        wait_for_answer(site, "beta", port=PORT)
        alpha.run("systemctl start haproxy")
        wait_for_answer(site, "alpha", port=PORT)

        reboot(site, "alpha", "beta", PORT)
        wait_for_answer(site, "alpha", port=PORT)

        page.type_with("aisctl service stop", "alpha", {"stop": "stop web"})
        for name in PAIR:
            assert "192.0.2.10/" not in site.machines[name].run("ip address")
        for name in PAIR:
            site.machines[name].run("systemctl start keepalived")
        wait_for_answer(site, "alpha", port=PORT)
        page.end()
