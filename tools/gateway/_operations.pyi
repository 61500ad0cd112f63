"""Translates etcd's Range, Put, DeleteRange and Txn into the store's requests, and their results back.

A translation also returns the function that makes the answer, so that each field of a request is read once.
It may raise CallError. tests/twins/gateway_operations.py is the same in Python.
"""

from typing import Any

from aisexec_ipc import kv
from aisexec_ipc.kv_filters import Filtered
from aisexec_tools.gateway.calls import Respond
from aisexec_tools.gateway.messages import Fields

def entry_fields(entry: kv.Entry) -> Fields:
    """Return a KeyValue."""

def translate_range(request: Any) -> tuple[kv.Range | Filtered, Respond]:
    """Translate a RangeRequest."""

def translate_put(request: Any) -> tuple[kv.Put, Respond]:
    """Translate a PutRequest."""

def translate_delete(request: Any) -> tuple[kv.Delete, Respond]:
    """Translate a DeleteRangeRequest."""

def translate_txn(request: Any) -> tuple[kv.Txn | Filtered, Respond]:
    """Translate a TxnRequest."""
