# The schema of corosync.conf, with one entry per key. aisexec.config.schema reads it.
#
# Types: u8 u16 u32 i32 u64 (optionally with min= max=), choice(...), priority, dscp, text, texts (the key
# may be repeated). Every type takes these arguments:
#   default=  the value if the key is absent (omitted: the key is required; None: computed elsewhere)
#   unit=     the unit of a number
#   change=   when a change applies. live: by reload or through cmap; reload: by reload only;
#             start: at the next start; ignored: obsolete, has no effect
#   knet=     overrides change= for transport knet
#   on=       the only transports to which the key applies
# choice also accepts the values in also=, but does not list them in messages.
# The comment above a key is its documentation. A section that holds only __many__ may be repeated.
# `___many___ = text` makes a section accept any further key.

# Obsolete compatibility level of corosync 1.x.
compatibility = text(default=None, change=ignored)

# The Totem protocol: transport, encryption and timeouts.
[totem]
# Version of the file format. Must be 2. A file without a nodelist may omit it.
version = u32(min=2, max=2, change=start)
# Name of the cluster. With transport udp, the default multicast address is derived from it.
cluster_name = text(default=None, change=start)
# Cluster identifier assigned by pcs. aisexec stores the value in cmap, and does not otherwise use it.
cluster_uuid = text(default=None, change=start)
# Version number of the configuration. A node does not join the cluster if another node's config_version is
# higher than its own. 0 disables the check.
config_version = u64(default=0, change=reload)
# Network transport. knet supports several links, udpu uses unicast, and udp uses multicast or broadcast. iba,
# also called rdma, uses InfiniBand or RoCE. Without a nodelist, the default is udp.
transport = choice('knet', 'udp', 'udpu', 'iba', 'rdma', default='knet', change=start)
# Address family for resolving host names. ipv4-6 prefers IPv4, and ipv6-4 prefers IPv6. The default is ipv4
# with transport udp, ipv4-6 with iba, and otherwise ipv6-4.
ip_version = choice('ipv4', 'ipv6', 'ipv4-6', 'ipv6-4', default=None, change=start)
# Identifier of this node in a file without a nodelist. Default: derived from its IPv4 address.
nodeid = u32(default=None, change=start)
# Clear the top bit of a nodeid that is derived from an IPv4 address.
clear_node_high_bit = choice('yes', 'no', default='no', change=start)
# Encrypt and authenticate cluster traffic. With on, crypto_cipher defaults to aes256 and crypto_hash to
# sha256. The default is off if the file has a nodelist, and on if it has none.
secauth = choice('on', 'off', also='false no 0', default=None, change=start, knet=reload)
# Encryption library, which may differ between nodes. By default, the fastest installed library is used. The
# values nss and gcrypt have the same effect as the default. pycryptodome is 30 to 200 times slower than
# openssl.
crypto_model = choice('nss', 'openssl', 'gcrypt', 'pycryptodome', default=None, change=start, knet=reload)
# Cipher that encrypts cluster traffic. A cipher requires crypto_hash. knet supports only AES. The weak
# sober128 works only with udp and udpu, and requires crypto_hash sha1.
crypto_cipher = choice('none', 'aes256', 'aes192', 'aes128', 'chacha20', 'sober128', also='aes-256-cbc aes-192-cbc aes-128-cbc aes-256-ctr aes-192-ctr aes-128-ctr aes256-ctr aes192-ctr aes128-ctr', default=None, change=start, knet=reload)
# Hash function that authenticates cluster traffic. knet always uses this hash. The other transports use it
# only if crypto_cipher is none or sober128, because their other ciphers authenticate the traffic themselves.
crypto_hash = choice('none', 'md5', 'sha1', 'sha256', 'sha384', 'sha512', default=None, change=start, knet=reload)
# Obsolete cipher setting of corosync 1.x and 2.x.
crypto_type = text(default=None, change=ignored)
# Obsolete choice of frame formats in corosync 1.x.
crypto_accept = text(default=None, change=ignored)
# Path of the file with the shared key. The default is /etc/corosync/authkey, or /etc/ais/authkey if only that
# exists. A configuration in /etc/ais prefers the key there. The environment variable
# COROSYNC_TOTEM_AUTHKEY_FILE overrides the default.
keyfile = text(default=None, change=start, knet=reload)
# The shared key, written directly in corosync.conf. Anyone who can read corosync.conf can then see the key.
# If keyfile is set, this setting is ignored.
key = text(default=None, change=start, knet=reload)
# How several links are used. passive uses the working link with the highest knet_link_priority. active uses
# all links at once, and rr uses each in turn.
link_mode = choice('passive', 'active', 'rr', default='passive', change=reload, on=knet)
# DSCP value in the IP headers: a number from 0 to 63, or a name (cs0 to cs7, af11 to af43, ef). With 0, knet
# marks its packets as low-delay traffic, and the other transports do not mark their packets.
ip_dscp = dscp(default=0, change=start)
# Obsolete setting for the redundant rings of corosync 1.x and 2.x.
rrp_mode = text(default=None, change=ignored)
# Obsolete setting for the redundant rings of corosync 1.x and 2.x.
rrp_token_expired_timeout = u32(default=None, unit=ms, change=ignored)
# Obsolete setting for the redundant rings of corosync 1.x and 2.x.
rrp_problem_count_timeout = u32(default=None, unit=ms, change=ignored)
# Obsolete setting for the redundant rings of corosync 1.x and 2.x.
rrp_problem_count_threshold = u32(default=None, change=ignored)
# Obsolete setting for the redundant rings of corosync 1.x and 2.x.
rrp_problem_count_mcast_threshold = u32(default=None, change=ignored)
# Obsolete setting for the redundant rings of corosync 1.x and 2.x.
rrp_autorecovery_check_timeout = u32(default=None, unit=ms, change=ignored)
# Obsolete setting of corosync 1.x. Use section quorum instead.
vsftype = text(default=None, change=ignored)
# Obsolete number of sending threads in corosync 1.x.
threads = u32(default=None, change=ignored)
# Maximum packet size. With udp and udpu, use more than 1500 only if the network carries larger or fragmented
# packets. With iba, the default is 1024 and the maximum is 4096.
netmtu = u32(default=None, unit=bytes, change=start)
# Time without the token after which the nodes assume a failure. token_coefficient is added for each node
# beyond two. 0 selects the default.
token = u32(default=3000, unit=ms, change=live)
# Log a warning when the token has been missing for this share of the token timeout. 0 disables the warning.
token_warning = u32(default=75, unit='percent of token', change=live)
# Time added to the token timeout for each node in the nodelist beyond two.
token_coefficient = u32(default=650, unit=ms, change=live)
# Time after which the token is retransmitted. Default: token / (token_retransmits_before_loss_const + 0.2).
token_retransmit = u32(default=None, unit=ms, change=live)
# Number of token retransmissions before the token counts as lost.
token_retransmits_before_loss_const = u32(default=4, change=live)
# Time for which a node keeps the token while no node has anything to send. Default: 0.8 * token_retransmit -
# 10.
hold = u32(default=None, unit=ms, change=live)
# Interval between join messages while a membership is being formed.
join = u32(default=50, unit=ms, change=live)
# Longest random delay before a node sends a join message.
send_join = u32(default=0, unit=ms, change=live)
# Timeout for agreeing on a new membership. It must not be less than join. Default: 1.2 * token.
consensus = u32(default=None, unit=ms, change=live)
# A shorter token timeout, of at least 500 ms. It applies only while all members run aisexec and have the same
# early_token. A node that does not respond is then removed from the ring 200 ms after this timeout, without
# waiting for the consensus timeout. 0 disables the shorter timeout.
early_token = u32(default=0, unit=ms, change=live)
# Time for which a disconnected node keeps its services and locks. If this key is set, the node is not fenced
# during that time. 0 selects the minimum, which is token + consensus + 1000.
lease = u32(default=0, unit=ms, change=live)
# Time without traffic after which the nodes look for other partitions of the cluster to merge with.
merge = u32(default=200, unit=ms, change=live)
# Interval between checks of a network interface that is down.
downcheck = u32(default=1000, unit=ms, change=live)
# If a node is still missing a message after this many token rotations, a new membership is formed.
fail_recv_const = u32(default=2500, unit=rotations, change=live)
# The ring counts as idle after this many token rotations without messages. A node then keeps the token for
# the time set by totem.hold. If seqno_unchanged_const is unset and all nodes run aisexec, the ring is idle as
# soon as no node needs the token.
seqno_unchanged_const = u32(default=30, unit=rotations, change=live)
# Turns on heartbeat detection, which notices a lost token before the token timeout does. The token counts as
# lost after this number * token_retransmit + max_network_delay. 0 disables heartbeat detection.
heartbeat_failures_allowed = u32(default=0, change=live)
# Time that heartbeat detection allows for network delay. See heartbeat_failures_allowed.
max_network_delay = u32(default=50, unit=ms, change=live)
# Maximum number of messages that all nodes together send per token rotation. If neither this key nor
# max_messages is set and all nodes run aisexec, the nodes may send more than the default number as long as no
# packet is lost.
window_size = u32(default=50, unit=messages, change=live)
# Maximum number of messages that a node sends in one batch while it has the token. A node may send several
# batches before it passes the token on. The limit for their total is window_size minus max_messages, which is
# 33 by default.
max_messages = u32(default=17, unit=messages, change=live)
# Number of messages that a node may send just after it has passed the token on. With 0, a node sends all its
# messages before it passes the token on.
accelerated_window = u32(default=0, unit=messages, change=live)
# A node that is missing a message asks for its retransmission only after the token has come by this many
# times.
miss_count_const = u32(default=5, unit='token visits', change=live)
# Drop packets from addresses that are not in the nodelist. Transports knet and iba always drop such packets.
# On knet, setting this key to no only turns off the log message about the dropped packets.
block_unlisted_ips = choice('yes', 'no', default='yes', change=live)
# With yes, an idle node passes the token on at once while messages are being retransmitted, instead of
# keeping it for the time set by totem.hold.
cancel_token_hold_on_retransmit = choice('yes', 'no', default='no', change=live)
# Interval between path MTU discoveries.
knet_pmtud_interval = u32(default=30, unit=s, change=live, on=knet)
# Fixed MTU. With 0, the MTU is discovered automatically.
knet_mtu = u32(default=0, unit=bytes, change=live, on=knet)
# Compression algorithm. lz4, lz4hc, lzo2 and zstd need their library (liblz4, liblzo2 or libzstd) on every
# node.
knet_compression_model = choice('none', 'zlib', 'lz4', 'lz4hc', 'lzo2', 'lzma', 'bzip2', 'zstd', default='none', change=live, on=knet)
# Minimum size of a packet that is compressed.
knet_compression_threshold = u32(default=0, unit=bytes, change=live, on=knet)
# Compression level.
knet_compression_level = i32(default=0, change=live, on=knet)

# The settings of one network path. With transport udp, the section describes the network interface. With
# knet, it describes one link.
[[interface]]
[[[__many__]]]
# Number of the link. Only knet supports numbers other than 0.
linknumber = u8(default=None, change=start, knet=reload)
# Old name of linknumber, from corosync 1.x and 2.x.
ringnumber = u8(default=None, change=start, knet=reload)
# Address of this node or of its network, for a file without a nodelist. Such a file may also set bindnetaddr,
# mcastaddr and mcastport directly in section totem.
bindnetaddr = text(default=None, change=start)
# Send to the broadcast address instead of a multicast group.
broadcast = choice('yes', 'no', default='no', change=start, on=udp)
# Multicast address. If it is unset, udp derives an address from cluster_name, and iba sends to each node
# separately.
mcastaddr = text(default=None, change=start, on='udp iba')
# UDP port. The default is 5405 plus the link number. Transport udp also sends from this port minus 1, such as
# 5404. With iba, this is the port of the RDMA connection manager.
mcastport = u16(default=None, change=start, knet=reload)
# Time to live of multicast packets.
ttl = u8(default=1, change=start, on=udp)
# Priority of the link with link_mode passive. Among links of equal priority, the lowest link number is used.
knet_link_priority = u8(default=1, change=reload, on=knet)
# Interval between pings on the link. Set it only together with knet_ping_timeout.
knet_ping_interval = u32(default=None, unit=ms, change=reload, on=knet)
# Time without a ping reply after which the link counts as down. The default is half the token timeout. Set it
# only together with knet_ping_interval.
knet_ping_timeout = u32(default=None, unit=ms, change=reload, on=knet)
# Number of pings over which the latency is averaged.
knet_ping_precision = u32(default=2048, change=reload, on=knet)
# Number of ping replies needed before the link counts as up.
knet_pong_count = u32(default=2, change=reload, on=knet)
# IP protocol of the link. sctp is not supported.
knet_transport = choice('udp', 'sctp', default='udp', change=reload, on=knet)

# With transport udpu, a file without a nodelist lists the cluster's nodes in these sections.
[[[[member]]]]
[[[[[__many__]]]]]
# Address of a node.
memberaddr = texts(default=None, change=reload, on=udpu)

# Timeouts in OpenAIS syntax. Each key sets the corresponding key in section totem.
[[timeout]]
token = u32(default=None, unit=ms, change=reload)
token_retransmit = u32(default=None, unit=ms, change=reload)
# The same as token_retransmit.
retransmit = u32(default=None, unit=ms, change=reload)
hold = u32(default=None, unit=ms, change=reload)
# The same as token_retransmits_before_loss_const.
retransmits_before_loss = u32(default=None, change=reload)
join = u32(default=None, unit=ms, change=reload)
consensus = u32(default=None, unit=ms, change=reload)
merge = u32(default=None, unit=ms, change=reload)
downcheck = u32(default=None, unit=ms, change=reload)
fail_recv_const = u32(default=None, unit=rotations, change=reload)

# The same keys as in totem.timeout. OpenAIS had this section at the top level of the file.
[timeout]
token = u32(default=None, unit=ms, change=reload)
token_retransmit = u32(default=None, unit=ms, change=reload)
# The same as token_retransmit.
retransmit = u32(default=None, unit=ms, change=reload)
hold = u32(default=None, unit=ms, change=reload)
# The same as token_retransmits_before_loss_const.
retransmits_before_loss = u32(default=None, change=reload)
join = u32(default=None, unit=ms, change=reload)
consensus = u32(default=None, unit=ms, change=reload)
merge = u32(default=None, unit=ms, change=reload)
downcheck = u32(default=None, unit=ms, change=reload)
fail_recv_const = u32(default=None, unit=rotations, change=reload)

# The nodes of the cluster.
[nodelist]
# One node of the cluster. Repeat the section for each node.
[[node]]
[[[__many__]]]
# Identifier of the node. knet requires a nodeid below 65536. With other transports, the default is derived
# from an IPv4 ring0_addr.
nodeid = u32(default=None, change=reload)
# Name of the node. The entry whose name equals the host name is the local node.
name = text(default=None, change=reload)
# The fence agent's options for this node, such as ip=192.0.2.101 or plug=3. They apply to the agent in
# amf.fence.
fence = text(default=None, change=reload)
# The fence devices to try for this node. The value has the format of amf.fence_levels, and overrides that key
# for this node.
fence_levels = text(default=None, change=reload)
# Votes of the node.
quorum_votes = u32(default=1, change=live)
# Address of the node, or a host name that all nodes resolve to the same address.
ring0_addr = text(default=None, change=reload)
# Address of the node on link 1.
ring1_addr = text(default=None, change=reload, on=knet)
# Address of the node on link 2.
ring2_addr = text(default=None, change=reload, on=knet)
# Address of the node on link 3.
ring3_addr = text(default=None, change=reload, on=knet)
# Address of the node on link 4.
ring4_addr = text(default=None, change=reload, on=knet)
# Address of the node on link 5.
ring5_addr = text(default=None, change=reload, on=knet)
# Address of the node on link 6.
ring6_addr = text(default=None, change=reload, on=knet)
# Address of the node on link 7.
ring7_addr = text(default=None, change=reload, on=knet)

# Log destinations and format.
[logging]
# Log to standard error.
to_stderr = choice('yes', 'no', 'on', 'off', default='yes', change=live)
# Log to the system log.
to_syslog = choice('yes', 'no', 'on', 'off', default='yes', change=live)
# Log to the file `logfile`.
to_logfile = choice('yes', 'no', 'on', 'off', default='no', change=live)
# Old name of to_logfile, from corosync 1.0.
to_file = choice('yes', 'no', 'on', 'off', default=None, change=live)
# Path of the log file.
logfile = text(default=None, change=live)
# Lowest priority that is written to the log file and to standard error.
logfile_priority = priority(default=info, change=live)
# Syslog facility.
syslog_facility = choice('auth', 'authpriv', 'cron', 'daemon', 'ftp', 'kern', 'lpr', 'mail', 'news', 'syslog', 'user', 'uucp', 'local0', 'local1', 'local2', 'local3', 'local4', 'local5', 'local6', 'local7', default='daemon', change=live)
# Lowest priority that is written to the system log.
syslog_priority = priority(default=info, change=live)
# Old name of syslog_priority, from corosync 1.0.
syslog_level = priority(default=None, change=live)
# Log debug messages. trace adds the most detailed messages.
debug = choice('on', 'off', 'trace', default='off', change=live)
# Timestamp on each line: off (none), on (seconds) or hires (milliseconds).
timestamp = choice('on', 'off', 'hires', default='hires', change=live)
# Add the source file and line number to each log line.
fileline = choice('on', 'off', default='off', change=live)
# Add the name of the logging function to each log line.
function_name = choice('on', 'off', default='off', change=live)
# Keep a flight recorder of recent log records, including trace level. Read it with corosync-blackbox(8).
blackbox = choice('on', 'off', default='on', change=start)
# Size of the flight recorder. corosync always uses 8 MB.
blackbox_size = u32(min=16384, max=67108864, default=1048576, unit=bytes, change=start)
# Where to send the log: file, stderr or syslog. Repeat the key for each destination. The key applies only if
# corosync.conf has no nodelist.
logoutput = texts(default=None, change=reload)

# Logging settings for one subsystem.
[[logger_subsys]]
[[[__many__]]]
# Name of the subsystem as in the log tags, such as QUORUM.
subsys = text(change=live)
to_stderr = choice('yes', 'no', 'on', 'off', default=None, change=live)
to_syslog = choice('yes', 'no', 'on', 'off', default=None, change=live)
to_logfile = choice('yes', 'no', 'on', 'off', default=None, change=live)
to_file = choice('yes', 'no', 'on', 'off', default=None, change=live)
logfile = text(default=None, change=live)
logfile_priority = priority(default=None, change=live)
syslog_facility = choice('auth', 'authpriv', 'cron', 'daemon', 'ftp', 'kern', 'lpr', 'mail', 'news', 'syslog', 'user', 'uucp', 'local0', 'local1', 'local2', 'local3', 'local4', 'local5', 'local6', 'local7', default=None, change=ignored)
syslog_priority = priority(default=None, change=live)
syslog_level = priority(default=None, change=live)
debug = choice('on', 'off', 'trace', default=None, change=live)
# Obsolete trace classes of corosync 1.x.
tags = text(default=None, change=ignored)

# Logging settings that apply only to the named daemon.
[[logging_daemon]]
[[[__many__]]]
# Name of the daemon to which the settings apply. For aisexec, the name is corosync.
name = text(change=live)
# Restrict the settings to this subsystem of the daemon.
subsys = text(default=None, change=live)
to_stderr = choice('yes', 'no', 'on', 'off', default=None, change=live)
to_syslog = choice('yes', 'no', 'on', 'off', default=None, change=live)
to_logfile = choice('yes', 'no', 'on', 'off', default=None, change=live)
to_file = choice('yes', 'no', 'on', 'off', default=None, change=live)
logfile = text(default=None, change=live)
logfile_priority = priority(default=None, change=live)
syslog_facility = choice('auth', 'authpriv', 'cron', 'daemon', 'ftp', 'kern', 'lpr', 'mail', 'news', 'syslog', 'user', 'uucp', 'local0', 'local1', 'local2', 'local3', 'local4', 'local5', 'local6', 'local7', default=None, change=live)
syslog_priority = priority(default=None, change=live)
syslog_level = priority(default=None, change=live)
debug = choice('on', 'off', 'trace', default=None, change=live)
___many___ = text

# Subsystem logging in OpenAIS 0.80.
[[logger]]
[[[__many__]]]
___many___ = text

# The votes and rules that decide which partition has quorum. See also votequorum(5).
[quorum]
# Quorum algorithm. Without this key the cluster has no quorum service.
provider = choice('corosync_votequorum', default=None, change=start)
# Total votes of the cluster. The default is the sum of the votes in the nodelist. Without a nodelist, the key
# is required.
expected_votes = u32(default=None, unit=votes, change=live)
# Votes of this node in a file without a nodelist. The value must be 1.
votes = u32(default=None, unit=votes, change=live)
# With 1, each node of a two-node cluster keeps quorum when it loses the other node. This also turns on
# wait_for_all by default.
two_node = u8(default=0, change=live)
# With 1, a starting cluster has no quorum until all nodes have joined once. The default is the value of
# two_node.
wait_for_all = u8(default=None, change=start)
# With 1, the expected votes are lowered as nodes fail one by one, so that the remaining nodes keep quorum.
last_man_standing = u8(default=0, change=start)
# Time between the loss of a node and the lowering of the expected votes by last_man_standing.
last_man_standing_window = u32(default=10000, unit=ms, change=start)
# With 1, one half keeps quorum when the cluster splits into two equal halves. It is the half that contains
# auto_tie_breaker_node.
auto_tie_breaker = u8(default=0, change=start)
# When the cluster splits evenly, the half that contains this node keeps quorum. The value is lowest (the node
# with the lowest id), highest, or a list of node ids.
auto_tie_breaker_node = text(default=None, change=start)
# With 1, the expected votes are lowered when a node leaves cleanly.
allow_downscale = u8(default=0, change=start)
# With 1, the node stores the highest expected votes that it has seen, and never lowers the expected votes
# below that number.
expected_votes_tracking = u8(default=0, change=start)
# Time to wait for a leaving node.
leaving_timeout = u32(default=None, unit=ms, change=ignored)

# A quorum device. The subsections are read by corosync-qdevice.
[[device]]
# Model of the quorum device, such as net. Without this key, the cluster has no quorum device.
model = text(default=None, change=live)
# Time after which the quorum device is considered lost if it has not voted.
timeout = u32(default=10000, unit=ms, change=live)
# Replaces quorum.device.timeout while a membership change is in progress.
sync_timeout = u32(default=30000, unit=ms, change=live)
# Number of votes that the quorum device has.
votes = u32(default=None, unit=votes, change=live)
# With 1, a partition has quorum whenever the quorum device votes for it, however few nodes it has.
master_wins = u8(default=0, change=start)
___many___ = text
# Options of the device's model.
[[[__many__]]]
___many___ = text

# Scheduling, IPC and state directory of the daemon.
[system]
# How clients communicate with the daemon. Only shared memory is supported.
qb_ipc_type = choice('native', 'shm', 'socket', default='native', change=start)
# Kind of semaphore for IPC. With sysv, only aisexec's own client libraries can connect.
ipc_semaphores = choice('posix', 'sysv', default='posix', change=start)
# Use real-time round-robin scheduling at the highest priority.
sched_rr = choice('yes', 'no', default='yes', change=start)
# The daemon's scheduling priority: a nice value, max for the highest priority, or min for the lowest. The key
# applies only if sched_rr is no. Without it, the daemon keeps the nice value with which it was started, and
# that is -20 under systemd. Services, checks, hooks and agents always run with nice 0.
priority = nice(default=None, change=start)
# Move the daemon to the root cgroup. With auto, the daemon moves only if the kernel refuses real-time
# scheduling.
move_to_root_cgroup = choice('yes', 'no', 'auto', default='auto', change=start)
# Continue with small socket buffers if the kernel refuses larger ones.
allow_knet_handle_fallback = choice('yes', 'no', default='no', change=start, on=knet)
# Directory for ring ids and other persistent state. If the key is absent, the environment variable
# STATE_DIRECTORY overrides the default.
state_dir = text(default='/var/lib/corosync', change=start)

# The watchdog and the resources that it monitors.
[resources]
# Watchdog device, such as /dev/watchdog. The watchdog resets the machine if the daemon hangs for
# watchdog_timeout, or if a monitored resource fails. The value off, or no value, disables the watchdog.
# The daemon feeds the device twice in each timeout, and disarms it at a clean exit.
watchdog_device = text(default=None, change=start)
# Time after which the watchdog resets a hung node, from 2 to 120 seconds. With amf.self_fence, a new value
# takes effect only when the daemon restarts.
watchdog_timeout = u32(default=6, unit=s, change=live)
# To monitor memory use or load, add a subsection memory_used (in percent) or load_15min, and set its key max.
# In the same subsection, set recovery to the action to take when max is exceeded: none, watchdog, reboot or
# shutdown. A value that has exceeded max counts as failed, even if it drops, until you change a key in its
# subsection. Removing max stops the monitoring.
[[system]]
___many___ = text
[[[__many__]]]
# Interval between checks of a monitored system resource. Default: 3000.
poll_period = u64(default=None, unit=ms, change=live)
___many___ = text
# Processes that are monitored through SAM, the Simple Availability Manager.
[[process]]
___many___ = text
[[[__many__]]]
# Interval between checks of a monitored process.
poll_period = u64(default=None, unit=ms, change=live)
___many___ = text

# corosync's virtual network device, which tunnels traffic over knet. aisexec does not support it.
[nozzle]
# Name of corosync's virtual network device.
name = text(default=None, change=ignored)
# IP address of corosync's virtual network device.
ipaddr = text(default=None, change=ignored)
# Prefix length of the address in ipaddr.
ipprefix = text(default=None, change=ignored)
# MAC address of corosync's virtual network device.
macaddr = text(default=None, change=ignored)

# Users and groups that may connect in addition to root.
[uidgid]
[[__many__]]
# Name or id of a user who may connect.
uid = texts(default=None, change=reload)
# Name or id of a group whose members may connect.
gid = texts(default=None, change=reload)

# corosync's load generator, which sends test messages.
[pload]
# Number of test messages that the load generator sends.
count = u32(default=None, change=ignored)
# Size of each test message.
size = u32(default=None, unit=bytes, change=ignored)
___many___ = text

# The client communication setting of corosync 2.x, which is now in section system.
[qb]
# Old name of qb_ipc_type in section system.
ipc_type = choice('native', 'shm', 'socket', default=None, change=start)

# User and group of corosync 1.x.
[aisexec]
___many___ = text

# Services loaded by corosync 1.x.
[service]
[[__many__]]
___many___ = text

# Event service of OpenAIS.
[event]
___many___ = text

# Network settings of OpenAIS 0.6.
[network]
___many___ = text
