"""The compiled escaping of keys and values agrees with its plain twin."""

import random
import sys
from itertools import product

from aisexec_tools.aisctl._escape import one_line
from tests.twins import escape as twin

EDGES = b"\0\t\n\r \\'\x7f\x80\x8f\x90\x9f\xa0\xbf\xc0\xc1\xc2\xdf\xe0\xed\xef\xf0\xf4\xf5\xf8\xff"


def test_characters_of_every_size_and_surrogates():
    numbers = [*range(0x3000), *range(0x3000, sys.maxunicode, 61), sys.maxunicode]
    data = "".join(map(chr, numbers)).encode("utf-8", "surrogatepass")
    assert one_line(data) == twin.one_line(data)


def test_invalid_and_truncated_sequences():
    draw = random.Random(1)
    short = (bytes(one) for size in range(3) for one in product(EDGES, repeat=size))
    for data in *short, *(bytes(draw.choices(EDGES, k=draw.randrange(3, 40))) for _ in range(5000)):
        assert one_line(data) == twin.one_line(data), data
