"""A long read pins the sections that it names, as far as one request has room for their ids."""

from unittest.mock import Mock

import pytest

from aisexec_ipc.layouts.ckpt import CKPT_VECTORS_REQUEST, unpack_vectors
from libais.ckpt._long_calls import LongCalls


@pytest.mark.parametrize(("sections", "named"), [(2000, 2000), (20_000, 20_000), (40_000, 0)])
def test_pin_names_each_section_once(sections, named):
    query, keys = Mock(), [b"%d" % number for number in range(sections)]
    LongCalls(Mock(), 1, Mock(), query)._pin("read", [(key, 0, None) for key in keys * 2])
    request = b"".join(query.call_args.args[1])
    count = CKPT_VECTORS_REQUEST.unpack(request).vector_count
    assert [key for _, key in unpack_vectors(request, CKPT_VECTORS_REQUEST.size, count)[0]] == keys[:named]
