"""The plain-Python twin of aisexec/services/data/msg/_message_list.pyx. Its .pyi documents the interface."""

import struct
from itertools import takewhile

from aisexec.services.data.msg.items import ABSENT, HEAD, IDENT_SIZE, content_of, cut, head_of, size_of
from aisexec.services.data.msg.limits import MSG_BLOCK_BYTES, MSG_HEADS_MAX


def mix(value):
    value = (value ^ value >> 30) * 0xBF58476D1CE4E5B9 % 2**64
    value = (value ^ value >> 27) * 0x94D049BB133111EB % 2**64
    return value ^ value >> 31


class MessageList(list):
    def popleft(self):
        return self.pop(0)

    def between(self, start, stop):
        return self[max(start, 0) : max(stop, 0)]

    def heads(self, start, stop):
        return b"".join(map(head_of, self.between(start, stop)))

    def split(self, start, stop):
        items = self.between(start, stop)
        complete = list(filter(content_of, items))
        return complete, [item for item in items if not content_of(item)], sum(map(size_of, complete))

    def find(self, idents, start, stop):
        found = {}
        for index, item in enumerate(self.between(start, stop), max(start, 0)):
            if (ident := head_of(item)[:IDENT_SIZE]) in idents:
                found.setdefault(ident, index)
        return found

    def count_identical(self, other, start, stop):
        pairs = zip(self.between(start, stop), other.between(start, stop), strict=False)
        return len(list(takewhile(lambda pair: pair[0] is pair[1], pairs)))

    def block(self, start, seed):
        items = self[max(start, 0) :][:MSG_HEADS_MAX]
        if not items:
            return None
        if placeholders := list(takewhile(lambda item: not content_of(item), items)):
            return 0, len(placeholders), 0
        digest, count, used = mix(seed), 0, 0
        for item in takewhile(content_of, items):
            for word in struct.unpack_from("<6Q", item):
                digest = mix(digest ^ word)
            count, used = count + 1, used + size_of(item)
            if mix(HEAD.unpack(head_of(item))[0]) % MSG_BLOCK_BYTES < len(item):
                break
        return digest, count, used


def split_heads(heads):
    present = [head for head in cut(heads) if not HEAD.unpack(head)[2] & ABSENT]
    return present, [head for head in cut(heads) if HEAD.unpack(head)[2] & ABSENT], sum(map(size_of, present))
