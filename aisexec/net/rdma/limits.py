"""Named limits of the RDMA transport."""

from typing import Final

DATAGRAM_MIN: Final = 256
"""The smallest MTU of an RDMA port, in bytes."""

DATAGRAM_MAX: Final = 4096
"""The largest MTU of an RDMA port, in bytes.

Every receive buffer has this size, because a datagram that overflows its buffer can disable the queue pair.
"""

DATAGRAM_DEFAULT: Final = 1024
"""The default netmtu. It is the MTU of a RoCE port on Ethernet without jumbo frames."""

RECEIVE_SLOTS: Final = 1024
"""The number of datagrams that can wait to be read. The device drops further ones."""

SEND_SLOTS: Final = 1024
"""The number of datagrams that can wait for the device to send them."""

EVENTS_MAX: Final = 256
"""The maximum number of the connection manager's events that are handled in one turn of the event loop."""

PARTIAL_FRAMES_MAX: Final = 4
"""The number of incomplete frames that are kept for each sender."""

TICK: Final = 1.0
"""The seconds between pings to a node, and between attempts to look up a node or to reopen the port."""

LOOKUP_TICKS: Final = 3
"""A lookup is abandoned after this many ticks. The kernel would retry for a minute, and only every 4 s."""

PINGS_MISSED: Final = 3
"""A node is looked up again after this many pings without an answer."""

PINGS_MISSED_WARNED: Final = 10
"""After this many pings without an answer, the log warns about a node whose lookups succeed."""

HELD_FRAMES_MAX: Final = 64
"""The number of frames to one node that are kept during a lookup, to be sent to its new address."""
