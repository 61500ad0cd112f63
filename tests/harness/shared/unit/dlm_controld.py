"""A fake dlm_controld, and the status text that dlm_tool prints."""

from __future__ import annotations

# The first line cannot quote a space, so it names the real interpreter and not the link in the checkout.
CONTROLD = """\
#!{python} -IS
import fcntl, os, signal
file = open("{place}/pid", "w")
ready, locked = os.pipe()
if os.fork():
    os.read(ready, 1)
    os._exit(0)
os.closerange(0, 3)
fcntl.lockf(file, fcntl.LOCK_EX)
signal.signal(signal.SIGTERM, lambda *_: os._exit(os.mkdir("{place}/left") or 0))
signal.alarm(600)
os.write(locked, b".")
while True:
    signal.pause()
"""
STATUS = """\
cluster nodeid 1 quorate 1 ring seq 9 9
daemon now 105 fence_pid 0 {}
node 1 M add 98 rem 0 fail 0 fence 0 at 0 0
node 2 {} add 98 rem 0 fail 0 fence 0 at 0 0
"""
