"""Follows "Configure the cluster" in docs/operating/kubernetes.md on two Debian servers, without fencing.

curl stands in for kube-apiserver as the gateway's client, and nginx as the server behind the virtual IP.
test_kubernetes.py runs the real programs, on machines without systemd.
"""

import re

import pytest

from tests.drop_in.web_site import reboot, wait_for_answer, web_site
from tests.harness.reader import Page, init_cluster

PAIR = ("alpha", "beta")


@pytest.mark.timeout(3000)  # This includes building the package.
def test_both_gateways_accept_kubeadms_files_before_and_after_a_move(tmp_path):
    with web_site(tmp_path, PAIR) as site:
        page, alpha = Page("kubernetes", site), site.machines["alpha"]
        init_cluster({name: site.machines[name] for name in PAIR})
        Page("virtual-ip", site).type_at_once("systemctl enable --now corosync", "alpha beta")
        alpha.run("aisctl status --wait")

        alpha.run(page.block("aisctl gateway"))
        page.add_to_copy(page.block("kv {"), "alpha")
        page.write("service api", "/root/amf.conf", "alpha")
        page.type_with("aisctl config apply", "alpha", {"apply": "apply --yes"})
        page.type("systemctl enable --now aisexec-gateway", "alpha beta")

        kubeadm = page.block("apiVersion")
        ca, certificate, key = re.findall(r"File: (\S+)", kubeadm)
        endpoint = re.search(r'endpoints: \["(.+)"\]', kubeadm)[1]
        curl = f"curl --fail --retry 6 --retry-connrefused --cacert {ca} --cert {certificate} --key {key}"

        def check(active):
            wait_for_answer(site, active)
            for name in PAIR:
                site.machines[name].run(f"""{curl} -d '{{"key": "YQ=="}}' {endpoint}/v3/kv/put""")

        check("alpha")
        alpha.run("aisctl service move api beta")
        check("beta")
        reboot(site, "beta", "alpha")
        check("alpha")
