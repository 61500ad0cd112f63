"""Adding and removing nodes changes only the lines that it has to."""

from __future__ import annotations

import pytest

from aisexec.config.editing import CorosyncFile, EditError, add_node, remove_node, without_node

PAIR = """\
# Our cluster.
nodelist {
\tnode {
\t\tname: alpha
\t\tring0_addr: 192.0.2.1
\t\tnodeid: 1
\t}
\t# In rack 2. }
\tnode {
\t\tname: beta
\t\tring0_addr: 192.0.2.2
\t\tnodeid: 5
\t\t# }
\t}
}
quorum {
  provider: corosync_votequorum
  expected_votes:   2
  two_node: 1
}"""
GAMMA = "\tnode {\n\t\tname: gamma\n\t\tring0_addr: 192.0.2.3\n\t\tnodeid: 6\n\t}\n"
TRIO = PAIR.replace("}\nquorum", GAMMA + "}\nquorum").replace("   2\n  two_node: 1", "   3")


def removed(text, name):
    file = CorosyncFile(text)
    remove_node(file, file.node(name))
    return file.text


@pytest.mark.parametrize("saved", [str, lambda text: "\ufeff" + text.replace("\n", "\r\n")])
def test_adding_and_removing_a_node_keeps_comments_layout_and_line_endings(saved):
    file = CorosyncFile(saved(PAIR))
    add_node(file, "gamma", ["192.0.2.3"])
    assert file.text == saved(TRIO)
    assert removed(file.text, "gamma") == saved(PAIR)


@pytest.mark.parametrize("other", ["auto_tie_breaker: 1", "device {\n model: net\n }"])
def test_two_node_is_not_set_beside_another_tie_breaker(other):
    assert "two_node" not in removed(TRIO.replace("   3", f"   3\n {other}"), "gamma")


def test_removed_node_leaves_the_tie_breaker_and_the_fence_devices():
    shared, own = "fence_device {\nname: pdu\nnode: beta plug=2\n", "fence_device {\nnode: gamma\n}\n"
    text = TRIO.replace("   3", "   3\nauto_tie_breaker_node: 6 1")
    result = removed(f"{text}\namf {{\n{shared}node: gamma plug=3\n}}\n{own}}}\n", "6")
    assert "auto_tie_breaker_node: 1\n" in result
    assert result.endswith(f"amf {{\n{shared}}}\n}}\n")


@pytest.mark.parametrize(
    ("name", "addresses", "problem"),
    [("beta", ["192.0.2.9"], "name beta"), ("x", ["192.0.2.1"], "ring0_addr"), ("x", ["a", "b"], "1 link")],
)
def test_node_that_does_not_fit_is_refused(name, addresses, problem):
    with pytest.raises(EditError, match=problem):
        add_node(CorosyncFile(PAIR), name, addresses)


def test_node_is_taken_out_of_the_services_lists_only():
    text = "# beta\nservice beta {\n  nodes  =  beta2 beta alpha\r\n  run = beta\n}\n"
    assert without_node(text, "beta") == text.replace("beta2 beta", "beta2")
    with pytest.raises(EditError, match="runs only on beta"):
        without_node("service db {\n nodes = beta\n}\n", "beta")
