"""The items of a transaction.  Only type checkers need their own classes, to learn that text is accepted."""

from __future__ import annotations

from typing import TYPE_CHECKING

if TYPE_CHECKING:
    from typing import Self, SupportsInt

    from aisexec_ipc import kv
    from libais.kv._operations import Data

    class Compare(kv.Compare):
        def __new__(
            cls, key: Data, target: kv.Target, relation: kv.Relation = ..., number: int = ...,
            value: Data = ..., end: Data = ...,
        ) -> Self: ...  # fmt: skip

    class Range(kv.Range):
        def __new__(
            cls, key: Data, end: Data = ..., limit: int = ..., revision: int = ..., keys_only: bool = ...,
            count_only: bool = ...,
        ) -> Self: ...  # fmt: skip

    class Put(kv.Put):
        def __new__(
            cls, key: Data, value: Data = ..., lease: SupportsInt = ..., wants_previous: bool = ...,
            keeps_value: bool = ..., keeps_lease: bool = ...,
        ) -> Self: ...  # fmt: skip

    class Delete(kv.Delete):
        def __new__(cls, key: Data, end: Data = ..., wants_previous: bool = ...) -> Self: ...

else:
    from aisexec_ipc.kv import Compare, Delete, Put, Range

__all__ = ["Compare", "Delete", "Put", "Range"]
