"""The structures, constants and functions of libibverbs and librdmacm that the transport uses.

The names are those of <infiniband/verbs.h> and <rdma/rdma_cma.h>. Fields that begin with an underscore stand
for members that are not used. A structure that only the library allocates ends at its last used member.
tests/unit/net/rdma/test_abi.py compares all of this with the installed headers.
"""

from __future__ import annotations

import ctypes
from ctypes import (
    POINTER,
    Structure,
    c_char,
    c_int,
    c_size_t,
    c_uint8,
    c_uint16,
    c_uint32,
    c_uint64,
    c_void_p,
)
from functools import cache
from typing import Any, Final

IBV_ACCESS_LOCAL_WRITE: Final = 1
IBV_LINK_LAYER_ETHERNET: Final = 2
IBV_MTU_256: Final = 1
IBV_PORT_ACTIVE: Final = 4
IBV_QPT_UD: Final = 4
IBV_SEND_SIGNALED: Final = 2
IBV_TRANSPORT_IB: Final = 0
IBV_WC_SUCCESS: Final = 0
IBV_WR_SEND: Final = 2

RDMA_PS_UDP: Final = 0x111
RDMA_CM_EVENT_ADDR_RESOLVED: Final = 0
RDMA_CM_EVENT_ROUTE_RESOLVED: Final = 2
RDMA_CM_EVENT_CONNECT_REQUEST: Final = 4
RDMA_CM_EVENT_ESTABLISHED: Final = 9
RDMA_CM_EVENT_MULTICAST_JOIN: Final = 12

GRH_SIZE: Final = 40
"""The size of `struct ibv_grh`, for which the device leaves room in front of every received datagram."""


class Device(Structure):
    """struct ibv_device"""

    _fields_ = (("_ops", c_void_p * 2), ("_node", c_int), ("transport_type", c_int), ("name", c_char * 64))


class ContextOps(Structure):
    """struct ibv_context_ops, through which the header's inline functions call the device's driver"""

    _fields_ = (
        ("_first", c_void_p * 11), ("poll_cq", c_void_p), ("req_notify_cq", c_void_p),
        ("_more", c_void_p * 12), ("post_send", c_void_p), ("post_recv", c_void_p),
    )  # fmt: skip


class Context(Structure):
    """struct ibv_context"""

    _fields_ = (("device", POINTER(Device)), ("ops", ContextOps))


class PortAttr(Structure):
    """struct ibv_port_attr, with room for the members that later versions append"""

    _fields_ = (
        ("state", c_int), ("_max_mtu", c_int), ("active_mtu", c_int), ("_counts", c_uint32 * 5),
        ("_pkeys", c_uint16), ("lid", c_uint16), ("_link", c_uint8 * 10), ("link_layer", c_uint8),
        ("_later", c_uint8 * 81),
    )  # fmt: skip


class CompChannel(Structure):
    """struct ibv_comp_channel"""

    _fields_ = (("_context", c_void_p), ("fd", c_int))


class Mr(Structure):
    """struct ibv_mr"""

    _fields_ = (("_pointers", c_void_p * 3), ("_length", c_size_t), ("_handle", c_uint32), ("lkey", c_uint32))


class Qp(Structure):
    """struct ibv_qp"""

    _fields_ = (("_pointers", c_void_p * 6), ("_handle", c_uint32), ("qp_num", c_uint32))


class QpCap(Structure):
    """struct ibv_qp_cap"""

    _fields_ = (
        ("max_send_wr", c_uint32), ("max_recv_wr", c_uint32), ("max_send_sge", c_uint32),
        ("max_recv_sge", c_uint32), ("_max_inline_data", c_uint32),
    )  # fmt: skip


class QpInitAttr(Structure):
    """struct ibv_qp_init_attr"""

    _fields_ = (
        ("_context", c_void_p), ("send_cq", c_void_p), ("recv_cq", c_void_p), ("_srq", c_void_p),
        ("cap", QpCap), ("qp_type", c_int), ("_sq_sig_all", c_int),
    )  # fmt: skip


class GlobalRoute(Structure):
    """struct ibv_global_route"""

    _fields_ = (("_dgid", c_uint64 * 2), ("_path", c_uint8 * 6), ("traffic_class", c_uint8))


class AhAttr(Structure):
    """struct ibv_ah_attr"""

    _fields_ = (("grh", GlobalRoute), ("_path", c_uint8 * 7))


class Sge(Structure):
    """struct ibv_sge"""

    _fields_ = (("addr", c_uint64), ("length", c_uint32), ("lkey", c_uint32))


class SendWr(Structure):
    """struct ibv_send_wr, with the members of `wr.ud` in place of the union `wr`"""

    _fields_ = (
        ("wr_id", c_uint64), ("next", c_void_p), ("sg_list", c_void_p), ("num_sge", c_int), ("opcode", c_int),
        ("send_flags", c_uint32), ("_imm_data", c_uint32), ("ah", c_void_p), ("remote_qpn", c_uint32),
        ("remote_qkey", c_uint32), ("_other_types", c_uint64 * 9),
    )  # fmt: skip


class RecvWr(Structure):
    """struct ibv_recv_wr"""

    _fields_ = (("wr_id", c_uint64), ("next", c_void_p), ("sg_list", c_void_p), ("num_sge", c_int))


class Wc(Structure):
    """struct ibv_wc"""

    _fields_ = (
        ("wr_id", c_uint64), ("status", c_int), ("_opcode", c_int), ("_vendor_err", c_uint32),
        ("byte_len", c_uint32), ("_imm_data", c_uint32), ("_qp_num", c_uint32), ("src_qp", c_uint32),
        ("_source", c_uint32 * 3),
    )  # fmt: skip


class EventChannel(Structure):
    """struct rdma_event_channel"""

    _fields_ = (("fd", c_int),)


class CmId(Structure):
    """struct rdma_cm_id"""

    _fields_ = (
        ("verbs", POINTER(Context)), ("_channel", c_void_p), ("_context", c_void_p), ("qp", POINTER(Qp)),
        ("_addresses", c_uint64 * 37), ("_paths", c_void_p * 2), ("_ps", c_int), ("port_num", c_uint8),
        ("_queues", c_void_p * 6), ("pd", c_void_p),
    )  # fmt: skip


class ConnParam(Structure):
    """struct rdma_conn_param"""

    _fields_ = (("_private_data", c_void_p), ("_options", c_uint8 * 7), ("qp_num", c_uint32))


class UdParam(Structure):
    """struct rdma_ud_param"""

    _fields_ = (
        ("_private_data", c_void_p), ("_private_data_len", c_uint8), ("ah_attr", AhAttr),
        ("qp_num", c_uint32), ("qkey", c_uint32),
    )  # fmt: skip


class CmEvent(Structure):
    """struct rdma_cm_event, with its member `ud` in place of the union `param`"""

    _fields_ = (
        ("id", c_void_p), ("_listen_id", c_void_p), ("event", c_int), ("status", c_int), ("ud", UdParam),
    )  # fmt: skip


# These calls do not block, so they keep the GIL.
POLL_CQ: Final = ctypes.PYFUNCTYPE(c_int, c_void_p, c_int, c_void_p)
REQ_NOTIFY_CQ: Final = ctypes.PYFUNCTYPE(c_int, c_void_p, c_int)
POST: Final = ctypes.PYFUNCTYPE(c_int, c_void_p, c_void_p, c_void_p)

IBVERBS: Final = "libibverbs.so.1"
RDMACM: Final = "librdmacm.so.1"

_P: Final = c_void_p
FUNCTIONS: Final[dict[str, dict[str, tuple[Any, ...]]]] = {
    IBVERBS: {
        "ibv_get_device_list": (_P, _P),
        "ibv_free_device_list": (None, _P),
        "ibv_query_port": (c_int, _P, c_uint8, _P),
        "ibv_reg_mr": (_P, _P, _P, c_size_t, c_int),
        "ibv_dereg_mr": (c_int, _P),
        "ibv_create_comp_channel": (_P, _P),
        "ibv_destroy_comp_channel": (c_int, _P),
        "ibv_create_cq": (_P, _P, c_int, _P, _P, c_int),
        "ibv_destroy_cq": (c_int, _P),
        "ibv_get_cq_event": (c_int, _P, _P, _P),
        "ibv_ack_cq_events": (None, _P, c_uint32),
        "ibv_create_ah": (_P, _P, _P),
        "ibv_destroy_ah": (c_int, _P),
        "ibv_wc_status_str": (ctypes.c_char_p, c_int),
    },
    RDMACM: {
        "rdma_create_event_channel": (_P,),
        "rdma_destroy_event_channel": (None, _P),
        "rdma_create_id": (c_int, _P, _P, _P, c_int),
        "rdma_destroy_id": (c_int, _P),
        "rdma_bind_addr": (c_int, _P, _P),
        "rdma_listen": (c_int, _P, c_int),
        "rdma_accept": (c_int, _P, _P),
        "rdma_resolve_addr": (c_int, _P, _P, _P, c_int),
        "rdma_resolve_route": (c_int, _P, c_int),
        "rdma_connect": (c_int, _P, _P),
        "rdma_create_qp": (c_int, _P, _P, _P),
        "rdma_destroy_qp": (None, _P),
        "rdma_join_multicast": (c_int, _P, _P, _P),
        "rdma_leave_multicast": (c_int, _P, _P),
        "rdma_get_cm_event": (c_int, _P, _P),
        "rdma_ack_cm_event": (c_int, _P),
        "rdma_event_str": (ctypes.c_char_p, c_int),
    },
}
"""The result type and argument types of each function, by library."""


@cache
def library(name: str) -> Any:
    """Return the library with this soname. Raise OSError if it cannot be loaded."""
    loaded = ctypes.CDLL(name, use_errno=True)
    for function, (result, *arguments) in FUNCTIONS[name].items():
        found = getattr(loaded, function)
        found.restype, found.argtypes = result, arguments
    return loaded
