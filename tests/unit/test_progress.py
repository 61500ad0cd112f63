"""The progress and the summary of skips that a run of the tests prints."""

from unittest.mock import Mock

from tests.harness.progress import REASONS_SHOWN, WEIGHTS, Progress, describe_skips


def test_one_test_with_real_nodes_counts_as_many_unit_tests():
    config = Mock()
    lines = config.pluginmanager.get_plugin.return_value.write_line
    ids = ["tests/cluster/test_a.py::test", *["tests/unit/test_b.py::test"] * WEIGHTS["tests/cluster/"]]
    progress = Progress(config)
    progress.pytest_xdist_node_collection_finished(ids)
    progress.pytest_runtest_logfinish(ids[0])
    # The collection counts 20, this test 40, and the unit tests 40.
    assert lines.call_args.args[0].startswith(" 60 %")
    for nodeid in ids[1:]:
        progress.pytest_runtest_logfinish(nodeid)
    assert lines.call_args.args[0].startswith("100 %")


def test_rare_reasons_for_skips_share_a_line():
    lines = describe_skips(["common"] * 9 + [f"rare {number}" for number in range(REASONS_SHOWN + 2)])
    assert (len(lines), lines[0]) == (REASONS_SHOWN + 1, "Skipped 9: common")
    assert lines[-1].startswith("Skipped 3 for 3 other reasons")
