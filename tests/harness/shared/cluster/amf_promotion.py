"""What tests/cluster/test_amf_promotion.py shares with other tests."""

from __future__ import annotations

from pathlib import Path

AGENT = Path("/usr/lib/ocf/resource.d/pacemaker/Stateful")

TIMEOUT = 40.0

SERVICE = """
service db {
    agent = ocf:pacemaker:Stateful state=/run/state envfile=/run/environment
    every = 500ms
    stop = 4s
    standby = all
}
"""
