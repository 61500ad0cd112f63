"""The keywords of keepalived that have no equivalent in amf.conf, and what their loss means.

The lists follow keepalived 2.2.7. A keyword that is neither here nor read by another module is not converted,
and comments out the services that it could concern.
"""

from __future__ import annotations

import ipaddress
from collections.abc import Mapping
from enum import Enum, auto
from typing import Final, NamedTuple

from aisexec_tools.importing.keepalived.statements import Statement


class Loss(Enum):
    """What it means that a keyword has no equivalent."""

    NOTHING = auto()
    DIFFERENCE = auto()
    FEATURE = auto()
    """Something else must do this job, but the services are safe without it."""
    SAFETY = auto()
    """The services must not run without it."""


class Rule(NamedTuple):
    loss: Loss
    reason: str
    arguments: int
    """The most arguments that the keyword takes."""


Rules = Mapping[str, Rule]


def _rules(loss: Loss, reason: str, keywords: str) -> Rules:
    """Make a rule for each keyword. A keyword takes one argument, or N if it is written as KEYWORD/N."""
    parts = (word.partition("/") for word in keywords.split())
    return {keyword: Rule(loss, reason, int(count or 1)) for keyword, _, count in parts}


_PROTOCOL: Final = "it concerns the VRRP protocol; corosync.conf says how the nodes communicate"
_ANNOUNCING: Final = "aisexec announces addresses by its own schedule"
_PROCESS: Final = "it concerns keepalived's own processes"
_MAIL: Final = "aisexec sends no mail itself; write an alert in amf.conf"
_IPVS: Final = "aisexec does no load balancing; keepalived can keep doing it, without its VRRP instances"
_REFRESH: Final = "the address is announced when it moves and when a partition heals, but not periodically"
_VMAC: Final = "there is no virtual MAC address; the address is on the interface itself, with the node's own"
STRICT: Final = "the node accepts packets for the virtual IP, which keepalived drops in strict mode"

TOP: Final[Rules] = {
    **_rules(
        Loss.NOTHING, _PROCESS,
        "use_pid_dir/0 instance child_wait_time namespace_with_ipsets/0 linkbeat_use_polling/0",
    ),
    **_rules(Loss.FEATURE, _IPVS, "virtual_server/2 virtual_server_group SSL/0 net_namespace_ipvs"),
    **_rules(
        Loss.FEATURE, "it does not fail over; move it to the node's network configuration",
        "static_ipaddress/0 static_routes/0 static_rules/0",
    ),
    **_rules(Loss.FEATURE, _ANNOUNCING, "garp_group/0"),
    **_rules(Loss.FEATURE, "aisexec does not speak BFD", "bfd_instance"),
    **_rules(Loss.SAFETY, "aisexec manages addresses only in its own network namespace", "net_namespace"),
    **_rules(
        Loss.SAFETY, "write a node_check with a link, fall and rise",
        "track_group interface_up_down_delays/0 linkbeat_interfaces/0",
    ),
}  # fmt: skip

GLOBAL: Final[Rules] = {
    **_rules(
        Loss.NOTHING, _PROTOCOL,
        """router_id lvs_id vrrp_mcast_group4 vrrp_mcast_group6 vrrp_version vrrp_down_timer_adverts
        vrrp_lower_prio_no_advert vrrp_higher_prio_send_advert vrrp_check_unicast_src/0
        vrrp_skip_check_adv_addr/0 log_unknown_vrids/0 disable_local_igmp/0 vmac_prefix vmac_addr_prefix
        vrrp_iptables/2 vrrp_ipsets/5 nftables nftables_priority nftables_ifindex/0 nftables_counters/0""",
    ),
    **_rules(
        Loss.NOTHING, _ANNOUNCING,
        """vrrp_garp_master_delay vrrp_garp_master_repeat vrrp_garp_master_refresh_repeat vrrp_min_garp
        vrrp_garp_lower_prio_delay vrrp_garp_lower_prio_repeat vrrp_garp_interval vrrp_gna_interval""",
    ),
    **_rules(
        Loss.NOTHING, _PROCESS,
        """process_names/0 process_name vrrp_process_name checker_process_name lvs_process_name
        bfd_process_name max_auto_priority min_auto_priority_delay dynamic_interfaces random_seed
        vrrp_priority vrrp_no_swap/0 vrrp_rt_priority vrrp_cpu_affinity/1024 vrrp_rlimit_rttime
        vrrp_rlimit_rtime checker_priority checker_no_swap/0 checker_rt_priority checker_cpu_affinity/1024
        checker_rlimit_rttime checker_rlimit_rtime bfd_priority bfd_no_swap/0 bfd_rt_priority
        bfd_cpu_affinity/1024 bfd_rlimit_rttime bfd_rlimit_rtime vrrp_netlink_cmd_rcv_bufs
        vrrp_netlink_cmd_rcv_bufs_force vrrp_netlink_monitor_rcv_bufs vrrp_netlink_monitor_rcv_bufs_force
        process_monitor_rcv_bufs process_monitor_rcv_bufs_force lvs_netlink_cmd_rcv_bufs
        lvs_netlink_cmd_rcv_bufs_force lvs_netlink_monitor_rcv_bufs lvs_netlink_monitor_rcv_bufs_force
        vrrp_rx_bufs_policy/2 vrrp_rx_bufs_multiplier reload_check_config reload_time_file reload_repeat/0
        reload_file include_check/4 config_save_dir tmp_config_directory data_use_instance
        startup_script_timeout shutdown_script_timeout snmp_socket dbus_service_name
        fifo_write_vrrp_states_on_reload/0 vrrp_notify_priority_changes""",
    ),
    **_rules(
        Loss.NOTHING, "it only says how to send mail",
        """notification_email_from smtp_server/2 smtp_helo_name smtp_connect_timeout no_email_faults/0
        no_checker_emails/0""",
    ),
    **_rules(
        Loss.DIFFERENCE, _REFRESH, "vrrp_garp_master_refresh vrrp_garp_extra_if/2 vrrp_vmac_garp_intvl/2"
    ),
    **_rules(Loss.DIFFERENCE, "a node may take a service as soon as it has joined", "vrrp_startup_delay"),
    **_rules(Loss.FEATURE, _MAIL, "notification_email/0 smtp_alert smtp_alert_vrrp smtp_alert_checker"),
    **_rules(
        Loss.FEATURE, _IPVS,
        """lvs_timeouts/6 lvs_flush/0 lvs_flush_on_stop lvs_flush_onstop lvs_sync_daemon/13 lvs_notify_fifo/3
        lvs_notify_fifo_script/3 nftables_ipvs nftables_ipvs_priority nftables_ipvs_start_fwmark
        checker_log_all_failures rs_init_notifies""",
    ),
    **_rules(
        Loss.FEATURE, "aisexec has no SNMP agent or D-Bus service; use its alerts and metrics",
        """enable_traps/0 enable_snmp_vrrp/0 enable_snmp_keepalived/0 enable_snmp_rfc/0 enable_snmp_rfcv2/0
        enable_snmp_rfcv3/0 enable_snmp_checker/0 enable_dbus/0""",
    ),
    **_rules(
        Loss.SAFETY, "no FIFO is written, so its reader would miss the failovers; write an on_change hook",
        "notify_fifo/3 notify_fifo_script/3 vrrp_notify_fifo/3 vrrp_notify_fifo_script/3",
    ),
    **_rules(Loss.FEATURE, "run it from a systemd unit", "startup_script/3 shutdown_script/3"),
    **_rules(Loss.FEATURE, "set the umask in the scripts that create files", "umask"),
}  # fmt: skip

_INSTANCE_OR_GROUP: Final[Rules] = {
    **_rules(Loss.NOTHING, _PROCESS, "notify_priority_changes"),
    **_rules(Loss.FEATURE, _MAIL, "smtp_alert"),
    **_rules(Loss.SAFETY, "aisexec does not speak BFD; write a node_check with a ping", "track_bfd/0"),
}

GROUP: Final = _INSTANCE_OR_GROUP

INSTANCE: Final[Rules] = {
    **_INSTANCE_OR_GROUP,
    **_rules(
        Loss.NOTHING, _PROTOCOL,
        """virtual_router_id advert_int version mcast_src_ip mcast_dst_ip unicast_src_ip unicast_ttl
        unicast_fault_no_peer/0 check_unicast_src/0 old_unicast_checksum native_ipv6/0 skip_check_adv_addr
        down_timer_adverts lower_prio_no_advert higher_prio_send_advert kernel_rx_buf_size vmac_xmit_base/0
        authentication/0 unicast_peer/0""",
    ),
    **_rules(
        Loss.NOTHING, _ANNOUNCING,
        """garp_master_delay garp_master_repeat garp_master_refresh_repeat garp_lower_prio_delay
        garp_lower_prio_repeat""",
    ),
    **_rules(Loss.NOTHING, _PROCESS, "debug linkbeat_use_polling/0"),
    **_rules(Loss.NOTHING, "the node always accepts packets for a virtual IP", "accept/0"),
    **_rules(Loss.DIFFERENCE, _REFRESH, "garp_master_refresh garp_extra_if/2 vmac_garp_intvl/2"),
    **_rules(Loss.DIFFERENCE, _VMAC, "use_vmac/2 use_vmac_addr/0"),
    **_rules(Loss.FEATURE, "set net.ipv4.conf.all.promote_secondaries with sysctl", "promote_secondaries/0"),
    **_rules(Loss.FEATURE, _IPVS, "lvs_sync_daemon_interface/2"),
    **_rules(Loss.FEATURE, "no hook runs for this event", "notify_deleted/3 notify_master_rx_lower_pri/3"),
    **_rules(
        Loss.SAFETY, "add a step for each, such as agent = ocf:heartbeat:Route",
        "virtual_routes/0 virtual_rules/0",
    ),
    **_rules(Loss.SAFETY, "the node would accept packets for the address; use a firewall", "no_accept/0"),
    **_rules(Loss.SAFETY, "aisexec creates and selects no such device", "use_ipvlan/3 vrf"),
    **_rules(Loss.SAFETY, "write a node_check that looks for the address", "track_src_ip/0"),
}  # fmt: skip

LISTS: Final = frozenset({
    "notification_email", "static_ipaddress", "static_routes", "static_rules", "virtual_routes",
    "virtual_rules", "track_bfd", "linkbeat_interfaces", "interface_up_down_delays",
})  # fmt: skip
"""The keywords whose block is a list. Templates often leave one empty, and nothing is lost then."""

_AUTHENTICATION: Final = _rules(Loss.NOTHING, _PROTOCOL, "auth_type auth_pass")


def apply(rules: Rules, block: Statement) -> None:
    """Record the outcome of each statement in the block that has a rule."""
    for statement in block.statements(*rules):
        loss, reason, arguments = rules[statement.tag]
        statement.limit(arguments)
        if loss is Loss.NOTHING:
            statement.ignore(reason)
        elif statement.tag in LISTS and not statement.children:
            statement.ignore("the list is empty")
        elif loss is Loss.DIFFERENCE:
            statement.differ(reason)
        else:
            for one in statement.subtree():
                one.refuse(reason if one is statement else f"it is part of {statement.tag}")
                one.is_dispensable = loss is Loss.FEATURE
        if statement.tag == "authentication":
            apply(_AUTHENTICATION, statement)
        elif statement.tag == "unicast_peer":
            for peer in filter(_is_peer, statement.statements()):
                peer.ignore(reason)


def _is_peer(entry: Statement) -> bool:
    try:
        ipaddress.ip_interface(entry.tag)  # keepalived ignores a prefix length
    except ValueError:
        return False
    options, values = entry.arguments[::2], entry.arguments[1::2]
    return set(options) <= {"min_ttl", "max_ttl"} and all(map(str.isdigit, values))
