"""What tests/cluster/test_dev.py shares with other tests."""

from __future__ import annotations

# The capability lets the user read an interpreter and a checkout that are in root's home directory.
AS_NOBODY = (
    "setpriv", "--reuid=65534", "--regid=65534", "--clear-groups", "--pdeathsig=KILL",
    "--inh-caps=+dac_read_search", "--ambient-caps=+dac_read_search",
)
