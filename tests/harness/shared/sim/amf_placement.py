"""What tests/sim/test_amf_placement.py shares with other tests."""

from __future__ import annotations


def conf(**services):
    """Return an amf.conf. Each argument holds the lines of a service, separated by semicolons."""
    bodies = {name: lines.replace(";", "\n") for name, lines in services.items()}
    return "".join(f"service {name} {{\nrun = x\n{body}\n}}\n" for name, body in bodies.items())
