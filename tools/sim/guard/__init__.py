"""A fake kernel for the guard's real core. It needs only a virtual clock, and knows nothing of clusters.

It has processes, systemd units, triggers, addresses, mounts and block devices. The history's records `runs`,
`frozen` and `ended` say what this kernel has. A request takes 5 ms to reach the guard, and effects take no
time unless a step such as `amf.effect`, `amf.bystander`, `amf.stuck` or `amf.busy` says so. Only an exclusive
disk gets the faults that outlast a lease, because only its takeover waits for proof.
"""
