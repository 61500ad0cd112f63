"""Every public method either can be postponed for a finalizer, or is listed here as one that cannot."""

import array
import ctypes
import functools
import gc
import importlib
import inspect
import pkgutil
from enum import Enum

import libais
from aisexec_ipc import kv
from aisexec_ipc._cleanup import Diverted
from libais._common.handle import ServiceHandle
from libais._common.postponed_call import Kind
from libais._common.process_bound import ProcessBound
from libais._common.snapshot import snapshot

SPECIAL = {"__exit__", "__setitem__", "__delitem__"}

NOT_POSTPONED = {
    # The caller needs the result.
    "result": """
        _common.ContextHandle: context_get
        _common.ServiceHandle: fileno fd_get dispatch events
        amf.Component: roles
        amf_admin.Handle: entities health history full_history what_if standby_plan restart_plan why order
        cfg.Handle: local_get ring_status_get node_status_get get_node_addrs get_node_addrs_text
        ckpt.Attributes: pack
        ckpt.Checkpoint: status_get section_create sections read read_parts changes
        ckpt.Dictionary: snapshot items values pop popitem
        ckpt.Handle: open mapping
        ckpt.Mapping: setdefault snapshot changes
        clm.Handle: members cluster_track cluster_node_get
        cmap.Handle: get get_entry get_int8 get_uint8 get_int16 get_uint16 get_int32 get_uint32 get_int64
        cmap.Handle: get_uint64 get_float get_double get_string get_binary iteration mapping track_add
        connection.AsyncConnection: lock leader queue settings events group
        connection.Connection: lock leader who_leads queue settings events group members nodeid has_quorum
        connection.Connection: lead
        connection.Group: members
        connection.Job: keep
        connection.KeyValue: call watch lease awatch alease
        connection.Lease: wait_lost
        connection.Lock: wait_lost
        connection.Queue: requeue counts get serve
        connection.Settings: setdefault snapshot changes
        connection.Source: get
        connection.Subscription: get
        connection.Watch: get
        cpg.Handle: membership_get local_get iteration max_atomic_msgsize_get flow_control_state_get
        cpg.Handle: zcb_alloc
        evs.Handle: membership_get
        evt.Channel: subscribe
        evt.Handle: open dispatch
        kv.Handle: call
        kv.Operations: call get list compare_and_swap transaction
        lck.Handle: exclusive shared aexclusive ashared lease_left leader aleader who_leads taken
        lck.Lock: fileno
        msg.Handle: ask open work_queue purge status browse queues limit group_track groups
        msg.Job: keep
        msg.Message: reply
        msg.Queue: get get_many thresholds_get
        msg.WorkQueue: requeue counts get
        quorum.Handle: getquorate
        sam.Handle: register data_restore data_getsize
        votequorum.Handle: getinfo qdevice_extra_info
    """,
    # These return None, but the caller relies on their effect or their error at once, or they store no data.
    "immediate": """
        _common.ContextHandle: context_set
        amf.Component: serve report_error
        amf.Handle: respond register start_healthcheck report_error
        cfg.Handle: reload_config reopen_log_files kill_node ring_reenable try_shutdown replyto_shutdown
        cfg.Handle: trackstart trackstop
        ckpt.Checkpoint: retention_duration_set active_replica_set synchronize synchronize_async
        ckpt.Checkpoint: section_expiration_time_set
        ckpt.Handle: open_async unlink
        clm.Handle: cluster_track_stop cluster_node_get_async
        connection.Job: extend
        connection.Leadership: say
        connection.Lease: check on_refused renew tick
        connection.Lock: check
        connection.Watch: on_refused tick
        cpg.Handle: join zcb_free zcb_mcast_joined
        cpg.ZeroCopyBuffer: write_head finish_allocation
        evs.Handle: join
        evt.Channel: retention_time_clear
        evt.Handle: open_async unlink
        lck.Handle: forget free purge
        lck.Leadership: say
        lck.Lock: check
        msg.Handle: unlink group_create group_insert group_remove group_delete group_track_stop
        msg.Job: extend
        msg.Queue: cancel retention_time_set thresholds_set
        quorum.Handle: trackstart trackstop
        sam.Handle: start stop hc_send hc_callback_register mark_failed warn_signal_set data_store
        votequorum.Handle: setexpected setvotes trackstart trackstop qdevice_register qdevice_unregister
        votequorum.Handle: qdevice_update qdevice_poll qdevice_master_wins set_qdevice_extra_info
    """,
    # It reaches the daemon only through methods that are marked.
    "indirect": """
        msg.Settling: __exit__
    """,
}
"""In a finalizer that has interrupted the library, these raise RuntimeError if they need the daemon."""

ROOTS = {"Operations", "Dictionary", "WorkQueue"}
"""The classes with writes that need no `_parent`: two mixins, and one with its own connection."""


def classes():
    """Yield the classes through which a program reaches the daemon."""
    for found in pkgutil.walk_packages(libais.__path__, "libais."):
        if found.name.split(".")[1] in {"examples", "ocf", "__main__"}:
            continue
        module = importlib.import_module(found.name)
        is_public = "._" not in found.name and ".connection." not in found.name
        for name, kind in vars(module).items():
            if not (isinstance(kind, type) and kind.__module__.startswith("libais.")):
                continue
            is_exported = is_public and name in getattr(module, "__all__", ())
            if is_exported or issubclass(kind, ProcessBound) or "__exit__" in vars(kind):
                yield from (base for base in kind.__mro__ if base.__module__.startswith("libais."))


def methods():
    """Return the blocking public methods by their class and name.  A finalizer cannot await the others."""
    return {
        (kind, name): method
        for kind in set(classes())
        if not issubclass(kind, BaseException | Enum)
        for name, method in vars(kind).items()
        if inspect.isfunction(method) and (name in SPECIAL or not name.startswith("_"))
        if not (inspect.iscoroutinefunction(method) or inspect.isasyncgenfunction(inspect.unwrap(method)))
    }


def label(kind, name):
    return f"{kind.__module__.split('.')[1]}.{kind.__name__}.{name}"


def marked():
    return {key: method for key, method in methods().items() if isinstance(method, Diverted)}


def test_every_public_method_is_marked_or_listed():
    """Give a new method a mark from libais/_common/finalizers.py, or add it to NOT_POSTPONED."""
    unmarked = {label(*key) for key in methods().keys() - marked().keys()}
    listed = set()
    for line in "".join(NOT_POSTPONED.values()).splitlines():
        owner, _, names = line.strip().partition(":")
        listed |= {f"{owner}.{name}" for name in names.split()}
    assert sorted(unmarked - listed) == []
    assert sorted(listed - unmarked) == []


def kind_of(method):
    return next(one for one in gc.get_referents(method) if isinstance(one, functools.partial)).args[0]


def test_every_ack_has_a_nack_and_every_write_leads_to_its_handle():
    for (kind, name), method in marked().items():
        assert (kind_of(method) is Kind.ACK) == name.startswith("ack"), label(kind, name)
        if kind_of(method) is Kind.ACK:
            assert callable(getattr(kind, f"n{name}"))
        if kind_of(method) is not Kind.ENDING and kind.__name__ not in ROOTS:
            assert issubclass(kind, ServiceHandle) or hasattr(kind, "_parent"), label(kind, name)


def test_snapshot_keeps_the_meaning_of_each_argument():
    data, numbers = bytearray(b"data"), array.array("H", [1, 2])
    copy = snapshot([kv.Put(b"key", data), {"key": memoryview(data)}, iter([data]), numbers, 1.5, None])
    data[:], numbers[0] = b"gone", 0
    assert copy == [kv.Put(b"key", b"data"), {"key": b"data"}, [b"data"], array.array("H", [1, 2]), 1.5, None]
    assert type(copy[0]) is kv.Put


def test_snapshot_of_an_array_still_has_rows():
    rows = (ctypes.c_ubyte * 2 * 2)((1, 2), (3, 4))
    copy = snapshot(rows)
    rows[0][0] = 0
    assert [bytes(row) for row in copy] == [b"\1\2", b"\3\4"]
