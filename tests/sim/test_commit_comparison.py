"""`python -m tests.traces` tells a change of behaviour from a change of structure."""

import pytest

from tests.traces import trees
from tests.traces.__main__ import main

pytestmark = pytest.mark.skipif(not (trees.ROOT / ".git").exists(), reason="needs a git checkout")

TEST_FILE = "tests/golden/failover/test_failover.py"
SELECTION = "--tests", TEST_FILE, "-k", "cold_start"


@pytest.fixture(scope="module")
def cache(tmp_path_factory):
    return tmp_path_factory.mktemp("traces")


def changed_tree(cache, files):
    """Return the checkout's tree with these texts. A file without a text is removed."""
    index = cache / "changed.index"
    trees.git("read-tree", trees.uncommitted_tree(cache), index=index)
    for path, text in files.items():
        if text is None:
            trees.git("update-index", "--force-remove", path, index=index)
        else:
            (cache / "text").write_text(text)
            blob = trees.git("hash-object", "-w", str(cache / "text"))
            trees.git("update-index", "--add", "--cacheinfo", f"100644,{blob},{path}", index=index)
    return trees.git("write-tree", index=index)


@pytest.mark.tier("all")
def test_moved_test_has_an_equal_trace_and_is_recorded_once(cache, capsys):
    text = (trees.ROOT / TEST_FILE).read_text()
    moved = changed_tree(cache, {TEST_FILE: None, "tests/sim/test_failover.py": text})
    for is_cached in False, True:
        assert main([moved, "--cache", str(cache), *SELECTION]) == 0
        output = capsys.readouterr()
        assert output.out.startswith("1 of 1 traces are equal")
        assert ("Recording" not in output.err) == is_cached


def test_planted_change_shows_as_the_first_difference(cache, capsys):
    path = "tests/golden/failover/agent.py"
    slower = (trees.ROOT / path).read_text().replace("START_SKEW = 0.03", "START_SKEW = 0.031")
    assert main([changed_tree(cache, {path: slower}), "--cache", str(cache), *SELECTION]) == 1
    name, heading, *lines = capsys.readouterr().out.splitlines()
    assert name == f"{TEST_FILE}::test_script[cold_start]"
    assert heading.startswith("The first difference is in line")
    old, new = (next(line[2:] for line in lines if line.startswith(sign)) for sign in "-+")
    assert old != new


def test_empty_selection_is_not_reported_as_equal(cache, capsys):
    tree = trees.uncommitted_tree(cache)
    assert main([tree, "--cache", str(cache), "--tests", "tests/sim/test_none.py"]) == 2
    assert "no messages or requests to compare" in capsys.readouterr().err
