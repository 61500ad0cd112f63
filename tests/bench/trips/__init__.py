"""The part `trips`: the rate, the CPU time, the rotations and the ordered messages of single calls.

    python -m tests.bench --only trips --seconds 0.3 --warmup 0.1 [--named TEXT...]

Each call is measured on its peer, on the previous release and on this checkout in turn. Each release has its
own client library. aisexec and corosync use encrypted knet. The clusters and the clients last for all rounds.

One client on node 1 makes one call at a time. `calls` defines the rows, and the clients define the
workloads. Redis gives a like guarantee: a change is followed by `WAIT 1` wherever aisexec waits for other
nodes, and all three servers sync each write in the durable rows.

CPU time is summed over the servers, the gateways and the clients, except for the gRPC client. Ordered
messages are the messages of all services that node 2 delivers, however many of them share a frame.
"""
