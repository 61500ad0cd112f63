from collections.abc import Collection, Iterable, Iterator

class MessageList:
    """A first-in, first-out list of messages (see `items`). Unlike a deque, it has fast access by index.

    A range from `start` to `stop` is cut to the messages that exist.
    """

    def __init__(self, items: Iterable[bytes] = ()) -> None: ...
    def __len__(self) -> int: ...
    def __iter__(self) -> Iterator[bytes]: ...
    def __getitem__(self, index: int) -> bytes: ...
    def __setitem__(self, index: int, item: bytes) -> None: ...
    def append(self, item: bytes) -> None: ...
    def extend(self, items: Iterable[bytes]) -> None: ...
    def pop(self) -> bytes: ...
    def popleft(self) -> bytes: ...
    def between(self, start: int, stop: int) -> list[bytes]: ...
    def heads(self, start: int, stop: int) -> bytes:
        """Return the concatenated heads of a range, as a snapshot lists them."""
    def split(self, start: int, stop: int) -> tuple[list[bytes], list[bytes], int]:
        """Return the complete messages of a range, its placeholders, and the data size of the former."""
    def find(self, idents: Collection[bytes], start: int, stop: int) -> dict[bytes, int]:
        """Return the first index in a range of each of these identities that occurs there."""
    def count_identical(self, other: MessageList, start: int, stop: int) -> int:
        """Return for how many indexes in a row, from `start`, both lists have the same object."""
    def block(self, start: int, seed: int) -> tuple[int, int, int] | None:
        """Return the digest, number of messages and data size of the block at `start` (see `blocks`).

        Return None at the end of the list. A run of placeholders is a block with the digest 0.
        """

def split_heads(heads: bytes) -> tuple[list[bytes], list[bytes], int]:
    """Return the heads without the flag ABSENT, those with it, and the data size of the former."""
