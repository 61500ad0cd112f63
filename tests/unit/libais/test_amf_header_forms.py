"""The forms of saAmf.h differ as c.md says."""

import subprocess

import pytest

from libais import linking
from tests.conftest import need
from tests.harness.pages import ROOT

pytestmark = pytest.mark.tier("ci")


@pytest.mark.parametrize("header", ["saAmf.h", "openais/saAmf.h", "corosync/saAmf.h"])
def test_amf_example_matches_only_the_standard_header(header):
    need("gcc")
    source = (ROOT / "libais/examples/sessions.c").read_text().replace("<saAmf.h>", f"<{header}>")
    command = ["gcc", "-x", "c", "-", "-fsyntax-only", *linking.cflags()]
    result = subprocess.run(command, input=source, text=True, capture_output=True, check=False)
    assert ("incompatible-pointer-types" in result.stderr) == (header != "saAmf.h"), result.stderr
