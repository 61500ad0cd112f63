"""The guard's kernel layer. It carries out the core's effects, and turns what it sees into events.

Calls that touch a file system or a device run in a helper process, which checks a mount's identity again just
before it unmounts. Each program runs below a subreaper of its own (shim.c), which inherits whatever `su`,
`setsid` or a double fork would hide.

Probing, announcing and routing a virtual IP are in this layer too, so the simulator does not run them. Its
fake kernel has no login sessions either. tests/unit/guard/test_unit_kinds.py covers those on real systemd,
but cannot start an automount or a swap unit in its container.
"""
