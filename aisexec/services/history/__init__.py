"""The cluster's history of services, nodes and operators' commands.

Entries name services and units by DN, so that copies merge in any order and under any amf.conf. Every node
derives the entries of kind `state` from AMF's delivered messages. Any other entry is multicast by the node
that has made it. In a new ring that has not merely lost nodes, the members send all their entries, and skip
those that another member has sent meanwhile.

The only message, function 0, is a JSON array of two arrays: entries, and the sender's running actions, which
replace those of its previous message. A node sends at most ten messages a second, except while it shuts down.
The file `history` is a JSON array of the format, which is 2, and the entries. entries.py lists the fields.
"""
