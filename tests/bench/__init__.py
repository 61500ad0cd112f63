"""The benchmarks. docs/internals/speed.md has their results, and each module describes its workload.

The nodes are network namespaces on a bridge with MTU 1500, and both daemons get the same configuration file.
They use their default real-time priority. All other processes run at nice -20, so that the machine's other
work does not starve them. Each round starts a new corosync cluster, then a `--beside` cluster if requested,
and then an aisexec cluster.

Encrypted knet is measured first, on separate clusters. The remaining runs use unencrypted udpu, or the
transport given with `--transport`. Python and gRPC clients always use udpu, and `--transport knet` adds runs
on encrypted knet for them. A server that is not installed is skipped.

The gRPC calls and the parts `calls`, `everyday`, `trips`, `patroni`, `copies`, `bystanders` and `sessions`
also measure the previous release. The first run compiles it, unless AISEXEC_PREVIOUS names a checkout of it.
With `--beside`, the other checkout provides the daemons and the gateways, and this one provides the clients,
except in `calls`, `everyday` and `trips`.

A cluster is CPU-bound at every message size, so throughput reflects the CPU time that all nodes together
spend on a message. The clients' cost is the same with both daemons, and limits the ratio. If cores are idle
at full load, the daemons are waiting for the token.
"""
