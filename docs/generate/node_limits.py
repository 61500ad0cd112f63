"""The limits of the cluster, of the daemon and of the tools, for docs/reference/limits.md."""

from __future__ import annotations

from typing import Final

from aisexec import limits as daemon
from aisexec.config import limits as config
from aisexec.config import live_logging
from aisexec.config.amf import alerts as alert_config
from aisexec.config.amf.url_checks import URL_MAX
from aisexec.diagnostics import blackbox, log_outputs, recorder
from aisexec.host import realtime
from aisexec.journal import limits as journal
from aisexec.loop import reconfiguring
from aisexec.net import limits as net
from aisexec.net.knet import limits as knet
from aisexec.net.rdma import limits as rdma
from aisexec.services.configuration.distribution import limits as distribution
from aisexec.services.failover.alerts import limits as alerts
from aisexec.services.failover.amf import limits as amf
from aisexec.services.failover.amf.table import admin_state
from aisexec.services.fencing import messages as fencing
from aisexec.services.history import limits as events
from aisexec.services.ledger import changes
from aisexec.totem import limits as totem
from aisexec.turn import slow_readers
from aisexec_guard import protocol as guard
from aisexec_guard import url_checker
from aisexec_guard.kernel import bus, system_log, watches
from aisexec_ipc import limits as ipc
from aisexec_ipc.layouts import cmap, sa, votequorum
from aisexec_tools.aisctl import report
from aisexec_tools.importing import reading
from aisexec_tools.importing.keepalived import lines, scripts, statements, translation
from aisexec_tools.importing.pacemaker_forms import tree
from aisexec_tools.importing.translation import constraints, settings
from aisexec_tools.monitoring.exporter import history, metrics, reader, server
from aisexec_tools.monitoring.top import services, state, timeline
from aisexec_tools.sim.rehearsal import model as rehearsal
from docs.generate.cells import Limit, count, returns, seconds, setting, size

DISCONNECTED: Final = "The client is disconnected."
NO_RESOURCES: Final = returns("NO_RESOURCES")
REFUSED: Final = "The connection is refused with `EMFILE`."
REJECTED: Final = "The file is rejected."

CLUSTER: Final = (
    Limit("Nodes", count(totem.PROCESSOR_COUNT_MAX), "The configuration is rejected."),
    Limit(
        "Node addresses that a node learns from the network, if there is no `nodelist`",
        count(totem.LEARNED_NODES_MAX),
        "Further nodes cannot join until the daemon restarts.",
    ),
    Limit("knet links between two nodes", count(config.LINKS_MAX), "The configuration is rejected."),
    Limit(
        "Socket buffer that the daemon requests",
        f"{size(knet.SOCKET_BUFFER)} per knet link, {size(net.UDPU_BUFFER_SIZE)} with udpu,"
        f" {size(net.UDP_BUFFER_SIZE)} with udp",
        "The kernel drops packets, and the ring retransmits them.",
    ),
    Limit("Size of a received datagram", size(net.RECEIVE_SIZE_MAX), "The datagram is dropped."),
    Limit(
        "Size of an RDMA datagram",
        f"{size(rdma.DATAGRAM_MAX)}, or less if `netmtu` or a port's MTU is lower",
        "The frame is sent in fragments.",
    ),
    Limit(
        "Messages that a node resends after a membership change",
        count(totem.RECOVERY_QUEUE_SIZE),
        "Only the newest messages are resent.",
    ),
    Limit("Name of a quorum device", size(votequorum.QDEVICE_NAME_SIZE - 1), returns("INVALID_PARAM")),
    Limit("Extra information of a quorum device", size(votequorum.EXTRA_INFO_MAX), returns("INVALID_PARAM")),
    Limit(
        "Changes of votes, timeouts or maintenance mode that the nodes have not yet committed to disk",
        count(changes.CHARTERS_MAX),
        "A further change does not take effect.",
    ),
    Limit(
        "Removed nodes that the cluster remembers as off",
        count(changes.REMOVED_MAX),
        "The lowest id is forgotten. A node that has missed its removal may then ask for `confirm-off`.",
    ),
    Limit(
        "Durable changes that wait to be written while the disk hangs",
        f"{size(journal.BACKLOG_BYTES_MAX)} more than the durable state",
        "The node rewrites its whole journal when the disk recovers.",
    ),
    Limit(
        "Size of a journal file",
        f"{size(journal.SEGMENT_BYTES_MIN)} to {size(journal.SEGMENT_BYTES_MAX)}, depending on the size of"
        " the durable state",
        f"A new file is started. All files together take about {journal.SEGMENT_ROOM} times the size of"
        " the durable state.",
    ),
)

CONFIGURATION: Final = (
    Limit("Size of a configuration file", size(config.FILE_SIZE_MAX), REJECTED),
    Limit("Length of a line in `corosync.conf`", size(config.LINE_LENGTH_MAX), REJECTED),
    Limit(
        "Total size of the files that `aisctl config apply` distributes and of their previous versions",
        f"{size(distribution.PACKED_FILES_BYTES_MAX)} compressed",
        "The change is refused. Copy the file to all nodes and reload instead.",
    ),
    Limit(
        "Time that the nodes get for each phase of `aisctl config apply` (checking the file, and writing it)",
        seconds(distribution.APPLY_TIMEOUT),
        "The command names the slow nodes. If the change was already committed, the nodes still complete it.",
    ),
    Limit(
        "Errors, warnings and changed keys that a node lists when it checks a file",
        f"{distribution.REPORT_LINES_MAX} each",
        "The rest are only counted.",
    ),
    Limit(
        "Time for all nodes to check their files in a reload",
        seconds(daemon.RELOAD_CHECK_TIMEOUT),
        "The reload is cancelled with `TIMEOUT`.",
    ),
    Limit(
        "Time to deliver a reload command",
        seconds(daemon.RELOAD_CHECK_TIMEOUT),
        "The call returns `TIMEOUT`. A command that was already sent still takes effect.",
    ),
    Limit("Clients that wait for a reload", count(daemon.RELOAD_REQUESTS_MAX), returns("TRY_AGAIN")),
)

FAILOVER: Final = (
    Limit(
        "Services in `amf.conf`, as tested with one step each on three nodes",
        count(config.SERVICES_TESTED),
        "`aisctl config check` warns. A reload or a failover may delay the token.",
    ),
    Limit(
        "Services in `amf.conf` with `early_token: 700`, as `aisctl init` writes it",
        count(700_000 // config.TOKEN_US_PER_SERVICE),
        "`aisctl config check` warns, and names the timeout that a reload needs.",
    ),
    Limit(
        "Virtual IPs in `amf.conf`",
        count(config.ADDRESSES_TESTED),
        "`aisctl config check` warns. A reload or a failover may delay the token.",
    ),
    Limit(
        "Time by which a systemd unit can extend its start timeout",
        seconds(amf.START_EXTENSION_MAX),
        "The start fails.",
    ),
    Limit("Size of a command with its environment", size(guard.LINE_MAX), "The command is not started."),
    Limit("URL of a check", f"{count(URL_MAX)} characters", "The file is refused."),
    Limit("Headers of the answer to a URL check", size(url_checker.HEADERS_MAX), "The check fails."),
    Limit("Body that a URL check reads", size(url_checker.BODY_MAX), "The rest is left unread."),
    Limit("Addresses that a URL check tries", count(url_checker.ADDRESSES_MAX), "Further ones are ignored."),
    Limit(
        "Lines of a program's output that go to the system log",
        f"{count(system_log.BURST_LINES)} at once, then {system_log.LINES_PER_SECOND} per second",
        "Further lines are dropped and counted in the log, and the program is slowed down.",
    ),
    Limit("Program output kept for `aisctl status`", size(guard.OUTPUT_MAX), "Only the end is kept."),
    Limit(
        "Output of a failed start or `prepare` command in the daemon's log",
        f"{count(amf.LOGGED_LINES_MAX)} lines, or {size(guard.OUTPUT_MAX)}",
        "Only the end is logged.",
    ),
    Limit(
        "Processes that one `saAmfPmStart` call monitors, including child processes",
        count(watches.WATCHED_MAX),
        "Further processes are not monitored.",
    ),
    Limit(
        "Resources that the watchdog monitors",
        count(daemon.WATCHED_RESOURCES_MAX),
        "Further resources are not monitored.",
    ),
    Limit(
        "Node attributes, of which a replicated service takes 2, and 3 more for each replica",
        f"{count(amf.ATTRIBUTES_MAX)}, of {size(amf.ATTRIBUTE_BYTES_MAX)} each",
        "The agent's command fails.",
    ),
    Limit(
        "Actions of one OCF resource that are waiting to run",
        count(amf.AGENT_ACTIONS_MAX),
        "Further `notify` actions are skipped.",
    ),
    Limit(
        "Starts and health checks that run at a time on one node",
        f"{count(amf.SLOTS_MAX)}; each counts for at most {amf.SLOT_TIME:g} s",
        "Further ones wait, and their timeouts begin when they run. Stops do not wait.",
    ),
    Limit(
        "Time for which a program's health check or SAM heartbeat is excused while the ring is stalled",
        f"{ipc.STANDSTILL_MAX:g} s",
        "The program counts as hung.",
    ),
    Limit(
        "Unanswered D-Bus calls to systemd",
        count(bus.OPEN_CALLS_MAX),
        "Further calls wait, and stops go first.",
    ),
    Limit(
        "Probes for copies of services that run at a time on one node",
        count(amf.PROBES_AT_ONCE_MAX),
        "Further probes wait, so a copy may be noticed later.",
    ),
    Limit(
        "Changed or removed steps that one node reports as still running",
        count(amf.REPORT_ENTRIES_MAX),
        "All new steps wait for that node, and its removed services stop even in maintenance mode.",
    ),
    Limit(
        "Reports about the mount units of absent nodes that a member passes on",
        count(amf.MOUNT_SOURCES_MAX),
        "A node that has missed a further report goes by the other reports and its own unit.",
    ),
    Limit(
        "Size of the file that saves administrative state, such as which services an operator has stopped",
        size(admin_state.ADMIN_STATE_BYTES_MAX),
        "The node logs a warning, and does not restore that state when it starts.",
    ),
    Limit(
        "[History](../operating/health.md#the-history)",
        f"{count(events.HISTORY_MAX)} events and {fencing.FENCE_HISTORY_MAX} fence actions;"
        f" {events.HISTORY_SERIES_MAX} events of one kind for a service on a node;"
        f" {events.HISTORY_TEXT_MAX} characters of output",
        "The oldest entry is dropped.",
    ),
    Limit(
        "Failed fence tests that a node reports",
        count(fencing.FENCE_FAILURES_MAX),
        "Further failures are only logged.",
    ),
    Limit("Alert recipients in `amf.conf`", count(alert_config.DESTINATIONS_MAX), REJECTED),
    Limit("Size of the settings of one alert", size(alert_config.ALERT_TEXT_MAX), REJECTED),
    Limit(
        "Events not yet sent to one alert recipient",
        count(alerts.ALERTS_QUEUED_MAX),
        "The oldest event is dropped.",
    ),
    Limit("Text of an alert", count(alerts.EVENT_TEXT_MAX, "characters"), "The text is truncated."),
    Limit("Hooks that run on a node at once", count(alerts.HOOKS_RUNNING_MAX), "Further hooks wait."),
    Limit(
        "Hooks of one service that are waiting to run",
        count(alerts.HOOKS_QUEUED_MAX),
        "The oldest hook is dropped.",
    ),
)

CLIENTS: Final = (
    Limit(
        "Connections",
        f"{count(ipc.CLIENTS_MAX)} per node, {count(ipc.CLIENTS_PER_PROCESS_MAX)} per process",
        REFUSED,
    ),
    Limit(
        "Reserve that [applications](configuration.md#who-may-connect) cannot use",
        f"{count(ipc.CLIENTS_RESERVED)} further connections, and the last {size(ipc.RING_BYTES_RESERVED)} of"
        f" `/dev/shm`, but at most {100 * ipc.RING_SHARE_RESERVED:.0f} % of it",
        "The daemon also refuses root and the etcd gateway.",
    ),
    Limit(
        "[Backlogs](../programming/c.md#when-a-program-ends) of disconnected clients",
        f"{count(ipc.BACKLOGS_MAX)} each for CPG, EVS and events, each within its request ring",
        "New connections to that service get `TRY_AGAIN`. No backlog is dropped.",
    ),
    Limit("File descriptors of the daemon", count(realtime.OPEN_FILES_WANTED), REFUSED),
    Limit(
        "Unfinished handshakes",
        f"{ipc.HANDSHAKES_MAX}, for {seconds(ipc.HANDSHAKE_TIMEOUT)} each",
        "The oldest handshake is dropped.",
    ),
    Limit(
        "Message size that a client asks for when it connects",
        size(ipc.MESSAGE_SIZE_MAX),
        "The connection is refused with `EMSGSIZE`.",
    ),
    Limit(
        "Size of one request, with its headers",
        size(totem.EXECUTIVE_MESSAGE_MAX),
        "The call returns `INVALID_PARAM`, or `TOO_BIG` if the library notices it first. If it is a call that"
        " never gets a reply, the client is disconnected instead.",
    ),
    Limit("Name of a checkpoint, channel, lock or queue", size(sa.NAME_MAX), returns("INVALID_PARAM")),
    Limit("Send queue of a node", size(totem.SEND_QUEUE_BYTES), returns("TRY_AGAIN")),
    Limit(
        "Unread events of all clients on a node",
        size(slow_readers.BEHIND),
        "The node slows the ring down, so that its clients can catch up.",
    ),
    Limit(
        "Unread events of one client",
        size(ipc.UNREAD_MAX),
        f"The client may send only as much as it reads. Above {size(ipc.UNREAD_FAR)}, sending returns"
        " `TRY_AGAIN`.",
    ),
    Limit(
        "Backlog (unread events and replies) of one client",
        f"{size(ipc.EVENT_QUEUE_BYTES_MAX)} of events, {size(ipc.RESPONSE_QUEUE_BYTES_MAX)} of replies",
        DISCONNECTED,
    ),
    Limit(
        "Backlog of all clients",
        size(ipc.QUEUES_TOTAL_BYTES_MAX),
        "The client with the largest backlog is disconnected.",
    ),
    Limit(
        "Zero-copy buffers of one client",
        f"{count(ipc.BUFFERS_PER_CLIENT_MAX)} buffers or {size(ipc.BUFFER_BYTES_PER_CLIENT_MAX)}",
        DISCONNECTED,
    ),
    Limit("Zero-copy buffers of all clients", count(ipc.BUFFERS_MAX), DISCONNECTED),
)

CMAP: Final = (
    Limit("Length of a key", size(cmap.KEY_MAX), returns("NAME_TOO_LONG")),
    Limit("Size of a value", size(cmap.VALUE_MAX), returns("INVALID_PARAM")),
    Limit("Size of the map", size(daemon.MAP_BYTES_MAX), returns("NO_MEMORY", "Adding a key")),
    Limit(
        "Keys that clients add below `logging`, `totem`, `quorum` and `nozzle`",
        count(daemon.MAP_CLIENT_CONFIGURED_MAX),
        returns("NO_MEMORY", "Adding a key"),
    ),
    Limit("`logging` keys that the daemon reads", count(live_logging.KEYS_MAX), "Further keys are ignored."),
    Limit(
        "Changes of `totem` keys",
        f"{reconfiguring.TOTEM_KEYS_MAX} in {seconds(reconfiguring.TOTEM_KEYS_PERIOD)}",
        "Further changes are delayed.",
    ),
    Limit(
        "Open iterations (listings of keys) per client",
        count(daemon.CMAP_ITERATIONS_PER_CLIENT_MAX),
        NO_RESOURCES,
    ),
    Limit(
        "Tracks (subscriptions to changes of keys)",
        f"{daemon.CMAP_TRACKS_PER_CLIENT_MAX} per client, {count(daemon.CMAP_TRACKS_MAX)} per node",
        NO_RESOURCES,
    ),
    Limit("Tracks that subscribe to statistics", count(daemon.STATS_TRACKS_MAX), NO_RESOURCES),
)

LOGGING: Final = (
    Limit("Length of a log line", size(log_outputs.LINE_MAX), "The line is truncated."),
    Limit(
        "Lines that wait for a log file",
        count(log_outputs.FILE_QUEUE_MAX),
        "Further lines are dropped, and the file records the loss.",
    ),
    setting("Size of the flight recorder", "logging.blackbox_size", "The oldest records are overwritten."),
    Limit("Saved flight recordings", count(recorder.DUMPS_MAX), "The oldest recording is deleted."),
    Limit(
        "Requests to save a flight recording",
        f"{blackbox.REQUEST_BURST} at once, then one every {seconds(blackbox.REQUEST_INTERVAL)}",
        "Further requests are combined and delayed.",
    ),
)

TOOLS: Final = (
    Limit("Nodes in `aisctl rehearse`", count(rehearsal.NODES_MAX), "The configuration is rejected."),
    Limit(
        "Logs in `aisctl report`",
        f"{size(report.REPORT_LOG_BYTES_MAX)} per file, {count(report.REPORT_JOURNAL_LINES_MAX)} lines"
        " of the system journal",
        "Only the end is included.",
    ),
    Limit(
        "Connections that `aisexec-top` and the exporter examine",
        count(state.CLIENTS_MAX),
        "The rest are only counted.",
    ),
    Limit(
        "Locks and queues in `aisexec-top` and the exporter",
        f"{count(services.EXAMINED_MAX)} examined, {services.SHOWN_MAX} shown",
        "The rest are not shown.",
    ),
    Limit("Events that `aisexec-top` keeps", count(timeline.EVENTS_MAX), "The oldest event is dropped."),
    Limit("Size of the exporter's history", size(history.BYTES_MAX), "The older half is deleted."),
    Limit("Connections to the exporter", count(server.CONNECTIONS_MAX), "Further connections are closed."),
    Limit("Statistics that the exporter reads", count(reader.FIGURES_MAX), "Further statistics are omitted."),
    Limit(
        "Program names in the labels of metrics",
        count(metrics.PROGRAMS_MAX),
        "Further programs share the label `(others)`.",
    ),
)

IMPORTS: Final = (
    Limit("Size of the input", size(reading.SIZE_MAX), REJECTED),
    Limit(
        "Pacemaker's XML",
        f"{count(tree.ITEMS_MAX)} elements and attributes, in {tree.DEPTH_MAX} levels",
        REJECTED,
    ),
    Limit(
        "Output of pcs or crmsh",
        f"{count(tree.LINES_MAX)} lines, {count(tree.WORDS_MAX)} words, {count(tree.UNKNOWN_MAX)}"
        " words that the importer does not understand",
        REJECTED,
    ),
    Limit("One statement of pcs or crmsh", count(tree.STATEMENT_MAX, "characters"), REJECTED),
    Limit(
        "Pacemaker's settings",
        f"{count(settings.SETTINGS_MAX)} per resource or node, {count(settings.READS_MAX)} in total",
        REJECTED,
    ),
    Limit(
        "Entries that Pacemaker's constraints expand to (one per resource or pair of resources)",
        count(constraints.PAIRS_MAX),
        REJECTED,
    ),
    Limit(
        "keepalived's files",
        f"{count(lines.INCLUDED_FILES_MAX)} included files, {count(lines.LINES_MAX)} lines,"
        f" {count(lines.LINE_LENGTH_MAX)} characters per line",
        REJECTED,
    ),
    Limit(
        "keepalived's configuration",
        f"{count(statements.STATEMENTS_MAX)} keywords, {count(translation.INSTANCES_MAX)} instances",
        REJECTED,
    ),
    Limit(
        "Nesting in keepalived's files",
        f"{statements.BLOCK_DEPTH_MAX} levels of blocks, {lines.EXPANSION_DEPTH_MAX} levels of includes"
        " and parameters",
        REJECTED,
    ),
    Limit(
        "Size of a keepalived check script that the importer reads",
        size(scripts.SCRIPT_SIZE_MAX),
        "The rest of the script is not examined.",
    ),
)

TABLES: Final[dict[str, tuple[Limit, ...]]] = {
    "cluster": CLUSTER,
    "configuration": CONFIGURATION,
    "failover": FAILOVER,
    "clients": CLIENTS,
    "cmap": CMAP,
    "logging": LOGGING,
    "tools": TOOLS,
    "imports": IMPORTS,
}
