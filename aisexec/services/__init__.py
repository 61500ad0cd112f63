"""The services: state machines without I/O that run on every node.

A client's request that changes shared state is multicast, and every node, the sender included, applies it on
delivery. Totem delivers messages in the same order everywhere, so the replicas stay equal while the
membership is stable. Synchronisation (aisexec.node.sync, base/exchange.py) makes them equal again after it
changes.

Each package's docstring describes its protocol. Its messages.py declares the messages, and its codec.py has
their layouts. Integers are little-endian. In JSON, a named tuple is an array and a dataclass is an object.

Every message starts with the executive header (docs/protocol/totem.md 11.1), which names its service and
function. A node drops the messages of a service that it does not have. The ids 0 to 7 are corosync's. aisexec
adds these, of which those with a star take part in synchronisation:

    12   configuration.distribution    18*  data.clm        24  failover.alerts
    13*  ledger                        19*  data.ckpt       25  data.kv
    14*  configuration.definitions     20*  data.evt        26  fencing
    15*  durable                       21*  data.lck        27  disk
    16   configuration.reload          22*  data.msg        28  history
    17   data.evs                      23*  failover.amf    29  notices
"""
