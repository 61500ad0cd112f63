"""The guard supervises the processes, virtual IPs and mounts of services, and commands run under a lock.

It is the part of aisexec that acts on the machine as root. It enforces the lease, also while the daemon hangs
or restarts. It follows five rules, and a case that fits none of them is a failed stop:

1. IDENTITY. The guard acts only on what it has acquired, and on the users and mounts that hold a disk that it
   has mounted. It finds them by the identity that the kernel gave, and reports what it cannot attribute.
   <!-- promise: guard-identity -->
2. OBSERVE. A resource is released when the machine shows that it is gone. <!-- promise: guard-observe -->
3. EXPIRE. When the lease expires, the guard ends processes, units and addresses by its own system calls. That
   needs no fork, D-Bus or disk. The guard locks its memory and has the daemon's priority.
   <!-- promise: guard-expire -->
4. PROOF. Nothing else is promised to end with the lease. The other nodes wait for its stop timeout, or for
   proof in the case of a disk.
5. ALONE. Stops that take time keep the order of their own service and of `after`. Nothing else delays them.
   <!-- promise: guard-alone -->

core/ decides, kernel/ acts on the machine, and driver.py joins the two. The simulator runs the core on a fake
kernel, and tests/unit/guard/test_both_kernels.py runs one set of scripts on that and on the real one.

The guard saves its record under /run before it acquires anything. If it dies, each shim kills its own
processes. The next guard waits for those shims, and releases what the record lists.
"""
