"""Checks that pickles of the library's values and exceptions do not depend on its private layout."""

from __future__ import annotations

import pickle
import typing

import pytest

from aisexec_ipc.status.advice import Advice
from aisexec_ipc.status.health import ClusterHealth
from libais import ckpt, clm, cmap, cpg, evt, kv, msg

MODULES_IN_1_4_0 = {
    ckpt.Attributes: "_ckpt_types",
    clm.Node: "_clm_types",
    cmap.Value: "_cmap_types",
    cpg.Process: "_cpg_types",
    cpg.RingId: "_types",
    evt.Filter: "_evt_types",
    kv.CompactedError: "_kv_errors",
    msg.JobLostError: "_msg_work",
    msg.MessageId: "_msg_types",
}


@pytest.mark.parametrize("kind", MODULES_IN_1_4_0)
def test_class_is_pickled_by_a_public_name_and_found_by_its_old_one(kind: type) -> None:
    assert "._" not in kind.__module__
    assert pickle.loads(pickle.dumps(kind)) is kind
    assert pickle.loads(f"clibais.{MODULES_IN_1_4_0[kind]}\n{kind.__name__}\n.".encode()) is kind
    typing.get_type_hints(kind)  # this looks the names up in __module__


@pytest.mark.parametrize(("module", "kind"), [("health", ClusterHealth), ("steps", Advice)])
def test_health_is_found_by_its_name_in_release_1_6_0(module: str, kind: type) -> None:
    assert pickle.loads(f"caisexec_ipc.{module}\n{kind.__name__}\n.".encode()) is kind


class ReducedHandle(cpg.Handle):
    def __reduce__(self):
        return str, ("connects again",)


class HandleWithState(cpg.Handle):
    def __getstate__(self):
        return {"retry_for": 3.0}


@pytest.mark.parametrize("protocol", range(pickle.HIGHEST_PROTOCOL + 1))
def test_handle_is_pickled_only_if_a_subclass_says_how(protocol: int) -> None:
    def copy_of(kind):
        return pickle.loads(pickle.dumps(object.__new__(kind), protocol))

    assert copy_of(ReducedHandle) == "connects again"
    assert copy_of(HandleWithState).retry_for == 3.0
    with pytest.raises(TypeError, match="cannot pickle a libais connection"):
        copy_of(cpg.Handle)
