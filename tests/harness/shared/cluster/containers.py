"""What tests/cluster/test_containers.py shares with other tests."""

from __future__ import annotations

USER = 54321

# The capability lets the user read an interpreter and a checkout that are in root's home directory.
AS_USER = (
    "setpriv", f"--reuid={USER}", f"--regid={USER}", "--clear-groups", "--pdeathsig=KILL",
    "--inh-caps=+dac_read_search", "--ambient-caps=+dac_read_search",
)
