"""Checks that pickles of the library's values and exceptions do not depend on its private layout."""

from __future__ import annotations

import pickle
import typing

import pytest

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
