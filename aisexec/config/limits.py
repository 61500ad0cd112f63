"""Limits of the configuration reader. Each is checked where the input is read."""

from __future__ import annotations

FILE_SIZE_MAX = 1 << 20
"""Maximum size of a configuration file. 384 nodes with every key need about an eighth of it."""

LINE_LENGTH_MAX = 510
"""Maximum bytes in a line, excluding the newline. corosync has the same limit, so a file works with both."""

SECTION_DEPTH_MAX = 16
"""Maximum nesting of sections. The deepest known section is four levels down."""

KEY_PATH_MAX = 254
"""Maximum length of `section.subsection.key`, which is corosync's limit for a cmap key name."""

SERVICES_TESTED = 1000
"""The number of services with which failover is tested. More cause a warning."""

TOKEN_US_PER_SERVICE = 2800
"""The microseconds of token timeout that a reload needs for each service. Fewer cause a warning."""

ADDRESSES_TESTED = 800
"""The number of virtual IPs with which failover is tested. More cause a warning."""

SYNTAX_ERRORS_MAX = 100
"""Maximum errors reported per file, so that a wrong file, such as an executable, gives a bounded report."""

SUGGESTIONS_MAX = 500
"""After this many problems, the slow search for similar names is skipped."""

UIDGID_FILES_MAX = 1024
"""Maximum number of files read from uidgid.d."""

LINKS_MAX = 8
"""Maximum number of links: ring0_addr to ring7_addr."""

KNET_NODEID_MAX = 65535
"""The highest node id with knet, whose packets have a 16-bit field for it."""

NODES_MAX = 384
"""Maximum number of ring members (corosync's PROCESSOR_COUNT_MAX)."""

NETMTU_MIN = 256
"""Minimum netmtu. Below it, the frame headers (90 bytes, 143 with encryption) leave too little payload."""

KNET_NETMTU_MAX = 65536
"""Maximum and default netmtu with knet, which fragments large frames."""

KNET_PACKET_MAX = 59_280
"""The largest frame payload whose fragments fit in one UDP segmentation offload call, for any MTU from 1280
to 9000 and any encryption.
"""

KNET_UNCUT_PACKET = 1140
"""The largest frame payload that fits in one datagram with any encryption, if the MTU is at least 1400."""

UDP_PAYLOAD_MAX = 65507
"""The largest UDP payload over IPv4. It limits netmtu, because a full recovery frame is `netmtu` bytes long.
"""

WIDE_VISIT_BYTES = 150_000
"""Bytes sent per token visit on a loss-free ring of aisexec nodes. At 1 Gbit/s this takes a little over a
millisecond per member.
"""

WATCHDOG_TYPICAL = 60.0
"""A typical hardware watchdog timeout in seconds. A recovery that takes longer can reset the whole cluster.
"""

KEY_SIZE_MIN = 128
"""Minimum size of the shared key in bytes (corosync's TOTEM_PRIVATE_KEY_LEN_MIN)."""

KEY_SIZE_MAX = 4096
"""Maximum size of the shared key in bytes (corosync's TOTEM_PRIVATE_KEY_LEN_MAX)."""

DISTINGUISHED_NAME_MAX = 256
"""The most bytes in the name of an AMF entity that a request can carry (SA_MAX_NAME_LENGTH)."""
