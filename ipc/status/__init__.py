"""What the daemon and its clients tell an operator about the cluster. This package does no I/O.

health      the records of the health model, and the verdict on the whole cluster
advice      an operator's next steps, and their wording
durable     the wording of what durable state waits for
"""
