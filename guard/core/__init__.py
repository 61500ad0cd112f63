"""The guard's core: a state machine without I/O. It takes events and the time, and returns effects.

Each kind of resource has one table of states by events. A missing entry is counted and logged, and no
simulated run reaches one. <!-- promise: guard-tables -->

    resource              is identified by                   when the lease expires
    processes             descent from their shim            they get SIGKILL
    systemd unit          its members' names and cgroups     its cgroups are killed until it is inactive
    virtual IP            interface index and address        it is removed
    agent, stop command   command and environment            it is stopped
    disk                  mount id, device and root          its users are killed, and it is unmounted
    other mount           mount id, device and root          it is detached lazily

A unit's triggers, and a unit whose work outlasts its processes, are also stopped. A mount that is no disk is
also detached by force, unless it was mounted before or has another mount.

A command that starts nothing and needs no lease, such as a probe or `validate-all`, is only killed. Neither
this guard nor the next waits for it before reporting that nothing runs.
"""
