"""Without a quorum provider, as in the example files of OpenAIS, errors say what durable state needs."""

from __future__ import annotations

import sys

import pytest

from tests.harness.config_file import Settings

PROGRAM = """
import libais

with libais.connect() as cluster:
    cluster.settings("volatile", durable=False)["key"] = b"works"
    try:
        cluster.settings("durable")
    except libais.errors.NotSupportedError as error:
        print(error)
"""


@pytest.mark.tier("ci")
def test_settings_name_the_missing_quorum_provider(new_cluster):
    nodes = new_cluster("a", Settings(quorum={"provider": None}))
    nodes[1].start()
    assert "quorum provider" in nodes[1].run([sys.executable, "-c", PROGRAM])
