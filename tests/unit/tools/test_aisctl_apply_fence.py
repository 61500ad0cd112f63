"""`aisctl config apply` tests the fence devices that it has changed."""

from types import SimpleNamespace

from aisexec_tools.aisctl import changing
from aisexec_tools.common.amf import fence_commands


def test_apply_reports_the_test_of_a_changed_device(tmp_path, monkeypatch):
    agent = tmp_path / "fence_mock"
    agent.write_text("#!/bin/sh\ngrep -q ip=good || { echo unreachable; exit 1; }\n")
    agent.chmod(0o755)
    warnings = []
    monkeypatch.setattr(fence_commands, "_members", lambda: {"n1", "n2"})
    monkeypatch.setattr(changing.output, "warn", warnings.append)

    def conf(address):
        nodes = "".join(
            f"node {{\nnodeid: {n}\nname: n{n}\nring0_addr: 127.0.0.{n}\nfence: ip={ip}\n}}\n"
            for n, ip in ((1, "good1"), (2, address))
        )
        return f"totem {{\nversion: 2\n}}\nnodelist {{\n{nodes}}}\namf {{\nfence: {agent}\n}}\n"

    def apply(address):
        files = [("corosync.conf", conf("good2"))]
        state = SimpleNamespace(path=str(tmp_path / "corosync.conf"), files=files)
        proposal = changing.Proposal(state, {"corosync.conf": conf(address)})
        document, text = changing.with_fence_test(proposal, {}, "Applied.")
        return [(one["node"], one["outcome"]) for one in document["fence_tests"]], text

    assert apply("good2") == ([], "Applied.")
    assert apply("good3")[0] == [("n2", "on")]
    assert not warnings
    tests, text = apply("bad")
    assert tests == [("n2", "failed")]
    assert "unreachable" in text
    assert "the test has failed for n2" in warnings[0]
