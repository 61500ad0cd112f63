"""Every key of the statistics map, with its description and its Prometheus metric.

`python -m aisexec_tools.monitoring.exporter.document` generates the manual's table from this one.

A placeholder in a key becomes a label of the metric. `{label:tx,rx}` matches one of the listed words.
`{label=KIND}` matches any word and appears as KIND in the manual. `{le=N}` is a histogram's bucket bound.
"""

from __future__ import annotations

import re
from collections.abc import Iterator
from functools import cached_property
from typing import Final

PREFIX: Final = "aisexec_"
"""The prefix of all metric names."""
MILLI, MICRO = 1000, 1_000_000
"""Units per second."""

PLACE: Final = re.compile(r"{(\w+)([:=])([\w,]+)}")
MARKDOWN_LINK: Final = re.compile(r"\[(.*?)\]\(.*?\)")
SMALL_UNIT: Final = re.compile(r"(?:milli|micro)seconds")
TYPE_NOTE: Final = re.compile(r" \((?:u8|i32|u32|float|str)(?:, [^)]*)?\)")


class Statistic:
    """A family of statistics keys.

    `meaning` starts with `* ` if corosync lacks the keys. `metric` is the name without PREFIX, and the suffix
    `_total` makes it a counter. It is empty if another metric covers the keys or they are useless as a time
    series. A key's value is divided by `unit` to give the metric's value.
    """

    def __init__(self, key: str, meaning: str, metric: str = "", unit: int = 1) -> None:
        self.key = key
        self.meaning = meaning
        self.metric = PREFIX + metric if metric else ""
        self.unit = unit
        self.labels = tuple(match[1] for match in PLACE.finditer(key))

    @cached_property
    def pattern(self) -> re.Pattern[str]:
        """A regular expression that matches the keys, with a named group for each label."""
        return re.compile("".join(self._pattern_parts()))

    def _pattern_parts(self) -> Iterator[str]:
        end = 0
        for place in PLACE.finditer(self.key):
            yield re.escape(self.key[end : place.start()])
            words = "[^.]+" if place[2] == "=" else place[3].replace(",", "|")
            yield f"(?P<{place[1]}>{words})"
            end = place.end()
        yield re.escape(self.key[end:])

    @property
    def is_histogram(self) -> bool:
        """True if the keys are the buckets of a histogram with power-of-two bounds."""
        return "le" in self.labels

    @property
    def written(self) -> str:
        """The key pattern as written in the manual."""
        return PLACE.sub(lambda place: place[3] if place[2] == "=" else f"{{{place[3]}}}", self.key)

    @property
    def help(self) -> str:
        """The metric's help text: the description without Markdown, followed by the key."""
        text = TYPE_NOTE.sub("", MARKDOWN_LINK.sub(r"\1", self.meaning.removeprefix("* "))).replace("`", "")
        if self.unit != 1:
            text = SMALL_UNIT.sub("seconds", text)
        return f"{text[:1].upper()}{text[1:]} ({self.written})"


LINK = "stats.knet.node{node=N}.link{link=L}."
CLIENT = "stats.ipcs.service0.PID.ID."

STATISTICS: Final = (
    Statistic("stats.srp.orf_token_{direction:tx,rx}", "tokens sent and received", "totem_tokens_total"),
    Statistic(
        "stats.srp.mcast_{direction:tx,rx}",
        "message frames sent and received",
        "totem_message_frames_total",
    ),
    Statistic(
        "stats.srp.mcast_retx",
        "frames retransmitted at another node's request",
        "totem_retransmitted_frames_total",
    ),
    Statistic(
        "stats.srp.memb_join_{direction:tx,rx}", "JOIN messages sent and received", "totem_joins_total"
    ),
    Statistic(
        "stats.srp.memb_commit_token_{direction:tx,rx}",
        "commit tokens sent and received",
        "totem_commit_tokens_total",
    ),
    Statistic(
        "stats.srp.memb_merge_detect_{direction:tx,rx}",
        "MERGE DETECT messages sent and received; an idle ring sends them to find other partitions",
        "totem_merge_detects_total",
    ),
    Statistic(
        "stats.srp.token_hold_cancel_{direction:tx,rx}",
        "HOLD CANCEL messages sent and received; a node sends this message to request the token while the"
        " ring is idle",
        "totem_hold_cancels_total",
    ),
    Statistic(
        "stats.srp.{state:operational,gather,commit,recovery}_entered",
        "number of times this node entered each state of the Totem protocol",
        "totem_state_entries_total",
    ),
    Statistic(
        "stats.srp.{state:operational,gather,commit,recovery}_token_lost",
        "token timeouts in each state of the Totem protocol",
        "totem_token_losses_total",
    ),
    Statistic(
        "stats.srp.consensus_timeouts",
        "consensus timeouts, which occur when a node does not respond",
        "totem_consensus_timeouts_total",
    ),
    Statistic(
        "stats.srp.continuous_gather",
        "consecutive failed attempts to form a ring (u32)",
        "totem_failed_attempts_in_a_row",
    ),
    Statistic(
        "stats.srp.firewall_enabled_or_nic_failure",
        "1 after more than three consecutive failed attempts to form a ring (u8)",
        "totem_network_fault",
    ),
    Statistic(
        "stats.srp.continuous_sendmsg_failures",
        "consecutive frames that could not be sent (u32)",
        "totem_send_failures_in_a_row",
    ),
    Statistic(
        "stats.srp.time_since_token_last_received",
        "milliseconds since the token was last received",
        "totem_token_age_seconds",
        MILLI,
    ),
    Statistic(
        "stats.srp.time_since_standstill",
        "* milliseconds since calls last waited for the ring or for a lost node; 0 while they do",
        "totem_standstill_age_seconds",
        MILLI,
    ),
    Statistic(
        "stats.srp.mtt_rx_token",
        "mean time in milliseconds of the token's last 100 rotations (u32)",
        "totem_token_interval_seconds",
        MILLI,
    ),
    Statistic(
        "stats.srp.avg_token_workload",
        "mean time in milliseconds for which this node held the token, over the last 100 rotations (u32)",
        "totem_token_workload_seconds",
        MILLI,
    ),
    Statistic(
        "stats.srp.avg_backlog_calc",
        "mean number of frames waiting to be sent when the token arrived, over the last 100 rotations (u32)",
        "totem_backlog_frames",
    ),
    Statistic(
        "stats.srp.token_hold_us_below_{le=N}",
        "* histogram of the microseconds for which this node held the token; the time for which an idle "
        "node deliberately keeps the token is excluded",
        "totem_token_hold_seconds",
        MICRO,
    ),
    Statistic("stats.srp.token_hold_us_sum", "* sum of the token hold times"),
    Statistic(
        "stats.srp.token_hold_us_longest.{cause=KIND}",
        "* longest time in microseconds for which this node held the token, by cause; times below 1 ms are"
        " ignored",
        "totem_token_hold_longest_seconds",
        MICRO,
    ),
    Statistic(
        "stats.srp.rx_msg_dropped",
        "received frames that were dropped as unusable",
        "totem_unusable_frames_total",
    ),
    Statistic(
        "stats.srp.dropped.{reason=KIND}",
        "* frames dropped as unusable or late, by reason",
        "totem_dropped_frames_total",
    ),
    Statistic(
        "stats.srp.surveys",
        "* rings that were formed after the nodes had tested which of them can reach each other",
        "totem_surveys_total",
    ),
    Statistic(
        "stats.srp.broken_pairs.{pair=A_B}",
        "* 1 while node B receives nothing from node A",
        "totem_broken_pairs",
    ),
    Statistic(
        "stats.srp.broken_pairs_seen",
        "* number of times a broken path between two nodes was detected",
        "totem_broken_pairs_seen_total",
    ),
    Statistic(
        "stats.srp.exclusions",
        "* number of times that nodes were excluded from the ring because of broken links",
        "totem_exclusions_total",
    ),
    Statistic(
        "stats.srp.excluded",
        "* nodes currently excluded from the ring because of broken links",
        "totem_excluded_nodes",
    ),
    Statistic(
        "stats.srp.excluded_ignored",
        "* frames ignored because their sender is excluded from the ring",
        "totem_excluded_frames_total",
    ),
    Statistic(
        "stats.pg.msg_queue_avail",
        "free slots in the send queue (u32). corosync always reports 0",
        "totem_send_queue_free_frames",
    ),
    Statistic("stats.pg.msg_reserved", "frames in the send queue (u32)", "totem_send_queue_frames"),
    Statistic(
        "stats.schedmiss.0.timestamp",
        "time of the last scheduling pause (a period in which the daemon did not get to run), in"
        " milliseconds since 1970; `stats.schedmiss.1` to `stats.schedmiss.9` hold earlier pauses",
        "not_scheduled_timestamp_seconds",
        MILLI,
    ),
    Statistic(
        "stats.schedmiss.0.delay",
        "length of the last scheduling pause in milliseconds (float)",
        "not_scheduled_seconds",
        MILLI,
    ),
    Statistic(
        "stats.net.{direction:received,sent}_frames",
        "* Totem frames received and sent",
        "network_frames_total",
    ),
    Statistic(
        "stats.net.{direction:received,sent}_bytes", "* Totem bytes received and sent", "network_bytes_total"
    ),
    Statistic(
        "stats.net.{direction:send,receive}_errors",
        "* failed send and receive system calls",
        "network_errors_total",
    ),
    Statistic(
        "stats.net.send_dropped",
        "* frames lost because a send buffer or device queue was full",
        "network_send_dropped_total",
    ),
    Statistic(
        "stats.net.continuous_send_failures",
        "* failed sends since the last successful one",
        "network_send_failures_in_a_row",
    ),
    Statistic(
        "stats.net.unknown_nodes",
        "* frames addressed to members that are not in the nodelist",
        "network_unknown_nodes_total",
    ),
    Statistic(
        "stats.net.rejected_{reason:unlisted,oversized}",
        "* datagrams rejected because their source is not in the nodelist, or because they are too long",
        "network_rejected_datagrams_total",
    ),
    Statistic(
        "stats.net.refused.{reason=KIND}",
        "* datagrams that failed the `secauth` or `crypto_hash` check, by reason",
        "network_refused_datagrams_total",
    ),
    Statistic(
        "stats.net.handshakes_sent",
        "* handshake frames sent; in an encrypted cluster, a node uses them to prove that its traffic is"
        " not a replay",
        "network_handshakes_total",
    ),
    Statistic("stats.net.own_echoes", "* multicasts that this node sent and the kernel returned to it"),
    Statistic("stats.net.test_dropped", "* frames dropped on purpose by a test"),
    Statistic(f"{LINK}enabled", "1 if link L to node N is configured (u8)", "link_enabled"),
    Statistic(f"{LINK}connected", "1 while the link is up (u8)", "link_up"),
    Statistic(
        f"{LINK}mtu",
        "size in bytes of the largest frame that fits in one datagram on the link (u32)",
        "link_mtu_bytes",
    ),
    Statistic(
        f"{LINK}latency_ave",
        "mean round-trip time of the link in microseconds (u32)",
        "link_latency_seconds",
        MICRO,
    ),
    Statistic(
        f"{LINK}latency_min",
        "minimum round-trip time of the link in microseconds (u32)",
        "link_latency_min_seconds",
        MICRO,
    ),
    Statistic(
        f"{LINK}latency_max",
        "maximum round-trip time of the link in microseconds (u32)",
        "link_latency_max_seconds",
        MICRO,
    ),
    Statistic(f"{LINK}latency_samples", "number of pings from which the latency was computed (u32)"),
    Statistic(
        f"{LINK}{{state:up,down}}_count",
        "number of times the link came up and went down (u32)",
        "link_changes_total",
    ),
    Statistic(
        f"{LINK}{{direction:tx,rx}}_{{type:data,ping,pong,pmtu}}_packets",
        "packets on the link, by type; `pmtu` packets probe the path MTU",
        "link_packets_total",
    ),
    Statistic(
        f"{LINK}{{direction:tx,rx}}_total_bytes", "bytes of all packet types on the link", "link_bytes_total"
    ),
    Statistic(
        f"{LINK}{{direction:tx,rx}}_{{type:data,ping,pong,pmtu}}_bytes", "bytes on the link, by packet type"
    ),
    Statistic(f"{LINK}{{direction:tx,rx}}_total_packets", "packets of all types on the link"),
    Statistic(f"{LINK}tx_total_errors", "failed send system calls on the link", "link_errors_total"),
    Statistic(
        f"{LINK}tx_{{type:data,ping,pong,pmtu}}_{{what:errors,retries}}",
        "send errors and retries, by packet type (u32)",
    ),
    Statistic(
        f"{LINK}rx_total_retries",
        "send retries on the link; the key is named `rx` only because corosync names it so",
        "link_retries_total",
    ),
    Statistic(
        "stats.knet.handle.tx_uncompressed_packets",
        "packets sent uncompressed because compression did not make them smaller",
    ),
    Statistic(
        "stats.knet.handle.{direction:tx,rx}_compressed_{what:packets,original_bytes,size_bytes}",
        "compressed packets, and their size before and after compression",
    ),
    Statistic(
        "stats.knet.handle.{direction:tx,rx}_crypt_packets",
        "packets encrypted and decrypted",
        "link_encrypted_packets_total",
    ),
    Statistic("stats.knet.handle.tx_crypt_byte_overhead", "bytes added by encryption"),
    Statistic(
        "stats.knet.handle.{direction:tx,rx}_{what:crypt,compress}_time_{which:min,max,ave}",
        "nanoseconds to encrypt, decrypt, compress or decompress a packet",
    ),
    Statistic(
        "stats.loop.gap_us_below_{le=N}",
        "* histogram of the microseconds for which the daemon was busy between two polls of its sockets",
        "loop_gap_seconds",
        MICRO,
    ),
    Statistic("stats.loop.gap_us_sum", "* sum of the times between polls"),
    Statistic(
        "stats.loop.gap_us_longest.{cause=KIND}",
        "* longest time in microseconds for which the daemon did not poll its sockets, by cause; times"
        " below 1 ms are ignored",
        "loop_gap_longest_seconds",
        MICRO,
    ),
    Statistic(
        "stats.loop.frames_per_receive_below_{le=N}",
        "* histogram of the frames read in one batch",
        "loop_frames_per_receive",
    ),
    Statistic("stats.loop.frames_per_receive_sum", "* total frames read in batches"),
    Statistic(
        "stats.loop.waits_for_readers",
        "* number of times that this node delayed the token because local clients read too slowly",
        "loop_waits_for_readers_total",
    ),
    Statistic("stats.gc.collections", "* Python garbage collections", "gc_collections_total"),
    Statistic("stats.gc.full", "* full garbage collections", "gc_full_collections_total"),
    Statistic("stats.gc.objects", "* objects freed by garbage collection", "gc_objects_total"),
    Statistic("stats.gc.us", "* total microseconds spent in garbage collection", "gc_seconds_total", MICRO),
    Statistic(
        "stats.gc.longest_us", "* longest garbage collection in microseconds", "gc_longest_seconds", MICRO
    ),
    Statistic(
        "stats.gc.us_each_below_{le=N}",
        "* histogram of the microseconds per garbage collection",
        "gc_duration_seconds",
        MICRO,
    ),
    Statistic("stats.gc.us_each_sum", "* sum of the garbage collection times"),
    Statistic(
        "stats.gc.not_after_token",
        "* garbage collections that Python started by itself; normally the daemon starts them just after"
        " it has passed the token on",
        "gc_not_after_token_total",
    ),
    Statistic("stats.ipcs.global.active", "open client connections", "connections"),
    Statistic("stats.ipcs.global.closed", "client connections closed", "connections_closed_total"),
    Statistic("stats.ipcs.global.accepted", "* client connections accepted", "connections_accepted_total"),
    Statistic(
        "stats.ipcs.global.refused.{reason=KIND}",
        "* client connections refused, by reason",
        "connections_refused_total",
    ),
    Statistic(
        "stats.ipcs.global.cut_off.{reason=KIND}",
        "* client connections closed by the daemon, by reason",
        "connections_cut_off_total",
    ),
    Statistic(
        "stats.ipcs.global.half_open_dropped",
        "* connections dropped because they sent no setup request",
        "connections_half_open_total",
    ),
    Statistic(
        "stats.ipcs.global.put_off",
        "* requests deferred because the send queue was full",
        "requests_put_off_total",
    ),
    Statistic(
        "stats.ipcs.global.turns_cut",
        "* event loop iterations that reached their time limit before all client requests were handled",
        "loop_turns_cut_total",
    ),
    Statistic(
        "stats.ipcs.global.requests_per_turn_below_{le=N}",
        "* histogram of the requests handled in one event loop iteration",
        "loop_requests_per_turn",
    ),
    Statistic(
        "stats.ipcs.global.requests_per_turn_sum",
        "* total requests handled in all event loop iterations",
    ),
    Statistic(
        "stats.ipcs.global.events_per_notification_below_{le=N}",
        "* histogram of the events delivered each time that the daemon wakes a client",
        "loop_events_per_notification",
    ),
    Statistic(
        "stats.ipcs.global.events_per_notification_sum",
        "* total events counted in the `events_per_notification` histogram",
    ),
    Statistic(f"{CLIENT}procname", "the client's process name (str)"),
    Statistic(
        f"{CLIENT}{{what:requests,responses,dispatched}}",
        "number of requests, responses and events on the connection",
    ),
    Statistic(
        f"{CLIENT}{{what:queueing,queued,sent}}",
        "`queueing` (i32) is 1 while the client is behind in reading events. `queued` (u32) counts the"
        " waiting events, and `sent` counts the events sent from that queue",
    ),
    Statistic(
        f"{CLIENT}{{what:invalid_request,overload}}",
        "`invalid_request` counts invalid requests, and `overload` counts requests that were deferred"
        " because of overload",
    ),
    Statistic(
        f"{CLIENT}{{what:flow_control,flow_control_count}}",
        "`flow_control` (u32) is 2 while the client may not multicast, and `flow_control_count` counts how"
        " often that value changed",
    ),
    Statistic(
        f"{CLIENT}{{what:send_retries,recv_retries}}",
        "`send_retries` counts sends that were delayed because the client's buffer was full."
        " `recv_retries` counts reads that found no request",
    ),
    Statistic("stats.cfg.reloads", "* configuration reloads", "cfg_reloads_total"),
    Statistic(
        "stats.cfg.reloads_refused", "* configuration reloads that were refused", "cfg_reloads_refused_total"
    ),
    Statistic(
        "stats.cfg.reload_files_broken",
        "* reloads that found errors in this node's configuration files",
        "cfg_reload_files_broken_total",
    ),
    Statistic("stats.cpg.groups", "* process groups in the cluster", "cpg_groups"),
    Statistic("stats.cpg.processes", "* members of process groups in the cluster", "cpg_processes"),
    Statistic(
        "stats.cpg.joins_put_off",
        "* requests to join a process group that the daemon answered with TRY_AGAIN",
        "cpg_joins_put_off_total",
    ),
    Statistic(
        "stats.cpg.iterations_dropped",
        "* open listings of process groups (CPG iterations) that the daemon discarded because all listings"
        " together had too many entries",
        "cpg_iterations_dropped_total",
    ),
    Statistic(
        "stats.evs.groups", "* distinct EVS groups that clients on this node have joined", "evs_groups"
    ),
    Statistic(
        "stats.evs.joined",
        "* EVS group memberships of clients on this node; a group counts once for each client in it",
        "evs_memberships",
    ),
    Statistic("stats.evt.channels", "* event channels in the cluster", "evt_channels"),
    Statistic("stats.evt.retained_events", "* retained events in the cluster", "evt_retained_events"),
    Statistic("stats.evt.retained_bytes", "* bytes of retained events", "evt_retained_bytes"),
    Statistic(
        "stats.evt.waiting_events",
        "* events that clients on this node have not read yet",
        "evt_waiting_events",
    ),
    Statistic(
        "stats.evt.clients_bytes",
        "* bytes of unread events, limited by `evt.clients_bytes`",
        "evt_waiting_bytes",
    ),
    Statistic(
        "stats.evt.lost_events",
        "* events dropped because a client on this node read too slowly",
        "evt_lost_events_total",
    ),
    Statistic("stats.amf.services", "* services in [amf.conf](../operating/amf.md)", "amf_services"),
    Statistic(
        "stats.amf.services_without_active",
        "* services that are not active on any node, as far as this node knows",
        "amf_services_without_active",
    ),
    Statistic(
        "stats.amf.assignments",
        "* active and standby roles that are assigned to services in the cluster",
        "amf_assignments",
    ),
    Statistic(
        "stats.amf.restarts",
        "* restarts of components, such as programs, on this node",
        "amf_restarts_total",
    ),
    Statistic(
        "stats.amf.failovers",
        "* failovers in the cluster that were caused by a service failure",
        "amf_failovers_total",
    ),
    Statistic("stats.amf.switchovers", "* planned moves of services in the cluster", "amf_switchovers_total"),
    Statistic(
        "stats.amf.components",
        "* components, such as processes and virtual IPs, running on this node",
        "amf_components",
    ),
    Statistic(
        "stats.amf.units_failed",
        "* failed service units in the cluster; a unit is a service's instance on one node, and cannot"
        " become active or standby until its failure is cleared",
        "amf_failed_units",
    ),
    Statistic(
        "stats.amf.commands_failed",
        "* failed service commands on this node, including checks",
        "amf_commands_failed_total",
    ),
    Statistic(
        "stats.amf.healthchecks_late",
        "* health checks that components on this node did not answer in time",
        "amf_healthchecks_late_total",
    ),
    Statistic(
        "stats.amf.start_check_rounds",
        "* finished rounds in which this node has checked that it could start its services",
        "amf_start_check_rounds_total",
    ),
    Statistic(
        "stats.amf.takeover_ms_last",
        "* duration of the last takeover: the milliseconds for which the affected service was not active"
        " on any node",
        "amf_takeover_last_seconds",
        MILLI,
    ),
    Statistic(
        "stats.amf.takeover_ms_max",
        "* duration of the longest takeover in milliseconds",
        "amf_takeover_longest_seconds",
        MILLI,
    ),
    Statistic(
        "stats.amf.lease_ms_left",
        "* milliseconds for which this node may keep its services if it is cut off from the majority now"
        " (the remaining lease)",
        "amf_lease_seconds",
        MILLI,
    ),
    Statistic(
        "stats.lck.resources",
        "* lock resources (named locks) that programs in the cluster have open",
        "lck_resources",
    ),
    Statistic("stats.lck.locks", "* locks held in the cluster", "lck_locks"),
    Statistic("stats.lck.waiting", "* lock requests waiting in the cluster", "lck_waiting_requests"),
    Statistic("stats.lck.granted", "* locks granted to clients on this node", "lck_granted_total"),
    Statistic(
        "stats.lck.timed_out", "* lock requests of local clients that timed out", "lck_timed_out_total"
    ),
    Statistic(
        "stats.lck.deadlocks",
        "* lock requests from clients on this node that were refused because of a deadlock",
        "lck_deadlocks_total",
    ),
    Statistic("stats.lck.lost", "* locks that were taken away from clients on this node", "lck_lost_total"),
    Statistic("stats.msg.queues", "* message queues in the cluster", "msg_queues"),
    Statistic("stats.msg.groups", "* queue groups in the cluster", "msg_queue_groups"),
    Statistic("stats.msg.messages", "* messages waiting in queues", "msg_waiting_messages"),
    Statistic("stats.msg.bytes", "* bytes of messages waiting in queues", "msg_waiting_bytes"),
    Statistic(
        "stats.msg.oldest_s",
        "* age of the oldest queued message in seconds",
        "msg_oldest_message_seconds",
    ),
    Statistic(
        "stats.msg.messages_incomplete",
        "* messages still being transferred to this node",
        "msg_incomplete_messages",
    ),
    Statistic(
        "stats.msg.bytes_sent_to_joined_nodes",
        "* bytes of messages that this node has transferred to joining nodes",
        "msg_sent_to_joined_nodes_bytes_total",
    ),
    Statistic("stats.msg.sent", "* messages sent by clients on this node", "msg_sent_total"),
    Statistic(
        "stats.msg.full",
        "* messages from clients on this node that were refused because the queue was full",
        "msg_refused_full_total",
    ),
    Statistic(
        "stats.msg.dropped",
        "* asynchronous sends on this node that failed after their call had returned, without a callback",
        "msg_dropped_total",
    ),
    Statistic("stats.msg.read", "* messages read by clients on this node", "msg_read_total"),
    Statistic("stats.msg.waiting_readers", "* client calls waiting for a message", "msg_waiting_readers"),
    Statistic(
        "stats.msg.replies_too_late",
        "* replies that arrived after the requester had stopped waiting",
        "msg_replies_too_late_total",
    ),
    Statistic(
        "stats.durable.waits_for_nodes",
        "* 1 while durable state is unavailable because absent nodes may have newer data",
        "durable_waits_for_nodes",
    ),
    Statistic(
        "stats.durable.disk_failing",
        "* 1 while this node cannot write durable changes to its disk",
        "durable_disk_failing",
    ),
    Statistic(
        "stats.durable.changes_unsaved",
        "* changes to durable state that are not committed yet, and that clients are waiting for",
        "durable_unsaved_changes",
    ),
    Statistic("stats.durable.bytes", "* bytes of durable state on this node's disk", "durable_bytes"),
    Statistic("stats.kv.keys", "* keys in the key-value store", "kv_keys"),
    Statistic("stats.kv.bytes", "* bytes of all keys and values in the key-value store", "kv_bytes"),
    Statistic("stats.kv.leases", "* leases in the key-value store", "kv_leases"),
    Statistic("stats.kv.revision", "* revision of the key-value store on this node", "kv_revision"),
    Statistic(
        "stats.kv.watches",
        "* watches that clients on this node have on the key-value store",
        "kv_watches",
    ),
    Statistic("stats.ckpt.checkpoints", "* checkpoints in the cluster", "ckpt_checkpoints"),
    Statistic("stats.ckpt.sections", "* checkpoint sections in the cluster", "ckpt_sections"),
    Statistic("stats.ckpt.bytes", "* bytes in checkpoints", "ckpt_bytes"),
    Statistic(
        "stats.ckpt.checkpoints_incomplete",
        "* checkpoints still being transferred to this node",
        "ckpt_incomplete_checkpoints",
    ),
    Statistic(
        "stats.ckpt.operations_under_way",
        "* unfinished checkpoint operations of clients on this node",
        "ckpt_operations_under_way",
    ),
    Statistic(
        "stats.ckpt.operations_repeated",
        "* checkpoint operations resent after a membership change",
        "ckpt_operations_repeated_total",
    ),
    Statistic(
        "stats.ckpt.requests_put_off",
        "* requests deferred until a checkpoint transfer finished",
        "ckpt_requests_put_off_total",
    ),
    Statistic(
        "stats.ckpt.bytes_sent_to_joined_nodes",
        "* bytes of checkpoints that this node has transferred to joining nodes",
        "ckpt_sent_to_joined_nodes_bytes_total",
    ),
)
