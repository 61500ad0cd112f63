"""What tests/unit/tools/test_stored.py shares with other tests."""

from __future__ import annotations

from tests.harness.node import ROOT

OLD = ROOT / "tests/released/state-format-1"
"""A backup that release 1.1.0 wrote on one of three nodes."""
