"""The service definitions as cluster state, and the comparison of configurations before a reload.

The definitions are the parsed amf.conf in its canonical form (aisexec.config.types.canonical), encoded as
JSON and compressed. Their *fingerprint* is the BLAKE2b hash of the JSON, and their *generation* is the time
at which the cluster agreed on them. Each node stores those that it uses in the file `amf_definitions`, and
starts from them.

During synchronisation, every member sends `Announce`, and the highest generation wins. Among equals, a node
that is already serving with quorum wins, then the commonest fingerprint, then the lowest node id. If a member
has those definitions neither in use nor in its file, the winner sends them as `Part`s of up to 32 KiB, but
only on an authenticated ring. All members switch at the barrier, before AMF exchanges its table.

Afterwards, a member sends `Vote` whenever its file or its opinion changes. Only this message needs safe
delivery. When all members that have a file are in favour of the same one, each switches to its own copy on
delivery of the last vote. Definitions of generation 0 get their first generation from the first vote in their
favour.

A node without definitions announces generation 0 and does not compete, unless the cluster has voted to remove
all services. It then announces the generation of that vote. After such a removal, a member is in favour of
its file only after a reload, or if all nodes have a file.

A node stores a removal together with the addresses of the nodelist, and discards it if they differ at its
start. A stored removal is *unconfirmed* until a ring with quorum has used it. An unconfirmed removal loses
against definitions that a member is serving with quorum.

Before a reload, each verdict of configuration/reload.py is followed by a summary of the sender's settings.
Each line has a name, a value and a position, separated by tabs. The fence command and the lines of amf.conf
appear only as 16-bit checksums. The text of a verdict without errors holds the sender's warnings.
"""
