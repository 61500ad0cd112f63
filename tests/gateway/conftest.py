"""A one-node daemon with a gateway, which the tests of a module share."""


import pytest

from aisexec_tools.testing import dev_node
from tests.conftest import need_nghttp2
from tests.gateway.servers import gateway


@pytest.fixture(scope="package", autouse=True)
def _needs_nghttp2():
    need_nghttp2()


@pytest.fixture(scope="module")
def node():
    with dev_node() as running:
        yield running


@pytest.fixture(scope="module")
def url(node, tmp_path_factory):
    with gateway(node, tmp_path_factory.mktemp("gateway")) as served:
        yield served
