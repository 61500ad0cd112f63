"""Proxied components, which a proxy starts and stops at AMF's request."""

import pytest

from aisexec_ipc.errors import CsError
from aisexec_ipc.layouts.amf import SERVICE_NAME, Callbacks, Invoked, Operation
from tests.harness.failover import NEEDED, Component, Failover

UNIT = """
            safSu = {0} {{
                saAmfSUHostedByNode = {0}
                safComp = one {{
                    safHealthcheckKey = alive {{
                        saAmfHealthcheckPeriod = 1s
                        saAmfHealthcheckMaxDuration = 500ms
                    }}
                }}
            }}
"""
UNITS = UNIT.format("alpha") + UNIT.format("beta")
CONF = f"""
safAmfCluster = c {{
    safApp = proxy {{
        safSg = proxy {{
            saAmfSGRedundancyModel = nwayactive
            {UNITS}
        }}
    }}
    safApp = db {{
        safSg = db {{
            saAmfCompCategory = proxied
            MORE
            {UNITS}
        }}
    }}
}}
"""
ASKED = NEEDED | Callbacks.HEALTHCHECK | Callbacks.PROXIED_INSTANTIATE | Callbacks.PROXIED_CLEANUP


def name(application, node):
    return f"safComp=one,safSu={node},safSg={application},safApp={application}"


def behind_a_proxy(cluster, node, *, hangs=False):
    """Register a proxy, and return its second handle, through which it registers the database."""
    proxy = cluster.component(name("proxy", node), node)
    handle = cluster.admit(cluster.node(node), proxy.pid, SERVICE_NAME, Component)
    handle.name, handle.hangs, handle.proxy = name("db", node), hangs, proxy
    assert handle.register(ASKED, proxy=proxy.name) is CsError.OK
    return handle


def started(more=""):
    cluster = Failover(CONF.replace("MORE", more)).start()
    cluster.pass_time(2)
    return cluster


@pytest.fixture
def pair():
    cluster = started()
    alpha, beta = behind_a_proxy(cluster, "alpha"), behind_a_proxy(cluster, "beta")
    cluster.pass_time(12)
    assert alpha.take_callbacks() == ["PROXIED_INSTANTIATE", "ACTIVE"]
    assert beta.take_callbacks() == ["PROXIED_INSTANTIATE", "STANDBY"]
    return cluster, alpha, beta


def test_failed_proxied_component_is_cleaned_up_and_restarted(pair):
    cluster, alpha, beta = pair
    assert alpha.healthcheck("alive", Invoked.BY_AMF) is CsError.OK
    assert alpha.report_error() is CsError.OK
    cluster.pass_time(2)
    assert (alpha.take_callbacks(), beta.take_callbacks()) == (
        ["PROXIED_CLEANUP", "PROXIED_INSTANTIATE", "ACTIVE"],
        [],
    )
    assert alpha.healthcheck("alive", Invoked.BY_AMF) is CsError.OK, "the old healthcheck has been stopped"


def test_failover_waits_for_the_cleanup(pair):
    cluster, alpha, beta = pair
    alpha.hangs = True
    assert alpha.report_error(recovery=3) is CsError.OK
    cluster.pass_time(20)
    assert (alpha.take_callbacks(), beta.take_callbacks()) == (["PROXIED_CLEANUP"], [])
    alpha.hangs = False
    alpha.finish_answer()
    cluster.pass_time(1)
    assert beta.take_callbacks() == ["ACTIVE"]


def test_instantiation_lock_stops_a_proxied_component_and_unlock_starts_it(pair):
    cluster, alpha, beta = pair
    for operation in (Operation.LOCK, Operation.LOCK_INSTANTIATION):
        assert cluster.order(operation, "db/alpha") == "OK"
        cluster.pass_time(1)
    assert (alpha.take_callbacks(), beta.take_callbacks()) == (
        ["QUIESCED", "CSI_REMOVE", "TERMINATE"],
        ["ACTIVE"],
    )
    assert cluster.order(Operation.UNLOCK_INSTANTIATION, "db/alpha") == "OK"
    cluster.pass_time(1)
    assert alpha.take_callbacks() == ["PROXIED_INSTANTIATE"]


def test_proxied_component_is_terminated_before_its_node_leaves(pair):
    cluster, alpha, beta = pair
    cluster.node("alpha").leave()
    cluster.pass_time(1)
    assert (alpha.take_callbacks(), beta.take_callbacks()) == (["TERMINATE"], ["ACTIVE"])


def test_standby_takes_over_when_the_proxy_exits(pair):
    cluster, alpha, beta = pair
    alpha.exit()
    cluster.pass_time(1)
    assert beta.take_callbacks() == ["ACTIVE"]


def test_proxied_component_that_does_not_start_gets_no_assignment():
    cluster = started("saAmfCompInstantiateTimeout = 1s")
    alpha, beta = behind_a_proxy(cluster, "alpha", hangs=True), behind_a_proxy(cluster, "beta")
    cluster.pass_time(15)
    assert alpha.take_callbacks() == ["PROXIED_INSTANTIATE", "PROXIED_CLEANUP"]
    assert beta.take_callbacks() == ["PROXIED_INSTANTIATE", "ACTIVE"]


def test_non_preinstantiable_component_is_not_started_before_its_assignment():
    cluster = started("saAmfCompCapability = non_preinstantiable")
    alpha = behind_a_proxy(cluster, "alpha")
    cluster.pass_time(12)
    assert alpha.take_callbacks() == ["ACTIVE"]
    beta = behind_a_proxy(cluster, "beta")
    cluster.pass_time(1)
    assert cluster.order(Operation.LOCK, "db/alpha") == "OK"
    cluster.pass_time(1)
    assert (alpha.take_callbacks(), beta.take_callbacks()) == (["CSI_REMOVE"], ["ACTIVE"])


def test_another_process_cannot_register_in_the_name_of_a_proxy():
    cluster = started()
    proxy, other = cluster.component(name("proxy", "alpha"), "alpha"), cluster.component("none", "alpha")
    other.name = name("db", "alpha")
    assert other.register(ASKED, proxy=proxy.name) is CsError.BAD_OPERATION


ON_DEMAND = "saAmfCompCapability = non_preinstantiable\n"
CHANGED = "saAmfCompInstantiateTimeout = 7s\n"


def test_non_preinstantiable_component_is_stopped_before_failover():
    cluster = started(ON_DEMAND + "saAmfCompRecoveryOnError = component_failover")
    alpha, beta = behind_a_proxy(cluster, "alpha"), behind_a_proxy(cluster, "beta")
    cluster.pass_time(12)
    alpha.hangs = True
    assert alpha.report_error() is CsError.OK
    cluster.pass_time(15)
    assert (alpha.take_callbacks(), beta.take_callbacks()) == (
        ["ACTIVE", "CSI_REMOVE", "PROXIED_CLEANUP"],
        [],
    )
    alpha.finish_answer()
    cluster.pass_time(1)
    assert beta.take_callbacks() == ["ACTIVE"]


def test_external_component_keeps_its_role_when_a_reload_changes_it():
    cluster = started()
    alpha = cluster.component(name("db", "alpha"), "alpha")
    cluster.pass_time(12)
    cluster.reload(CONF.replace("MORE", CHANGED))
    cluster.pass_time(2)
    assert alpha.take_callbacks() == ["ACTIVE"]
    assert cluster.engine().table.actives(1)


def test_standby_takes_over_if_the_proxy_dies_during_a_reload(pair):
    cluster, alpha, beta = pair
    alpha.hangs = True
    cluster.reload(CONF.replace("MORE", CHANGED))
    cluster.pass_time(1)
    alpha.exit()
    cluster.pass_time(3)
    assert beta.take_callbacks()[-1] == "ACTIVE"


def test_unregistering_clears_a_pending_error(pair):
    cluster, alpha, _ = pair
    assert cluster.order(Operation.MAINTENANCE_ON, "alpha") == "OK"
    cluster.pass_time(1)
    assert alpha.report_error() is alpha.unregister() is CsError.OK
    assert alpha.register(ASKED, proxy=name("proxy", "alpha")) is CsError.OK
    assert cluster.order(Operation.MAINTENANCE_OFF, "alpha") == "OK"
    cluster.pass_time(3)
    assert alpha.take_callbacks()[0] == "PROXIED_INSTANTIATE"


def test_repeated_errors_do_not_interrupt_the_cleanup(pair):
    cluster, alpha, beta = pair
    alpha.hangs = True
    for _ in range(3):
        assert alpha.report_error(recovery=3) is CsError.OK
        cluster.pass_time(0.2)
    alpha.finish_answer()
    cluster.pass_time(0.5)
    assert beta.take_callbacks() == ["ACTIVE"]


def test_shutdown_stops_proxied_components_before_their_proxy():
    conf = CONF.replace("MORE", "").replace("nwayactive", "nwayactive\nsaAmfCompInstantiateCmd = /bin/proxy")
    cluster = Failover(conf).start()
    assert cluster.wait(lambda: "alpha" in cluster.running("proxy", "one"), 20)
    alpha = behind_a_proxy(cluster, "alpha")
    cluster.pass_time(12)
    alpha.hangs = True
    cluster.node("alpha").leave()
    cluster.pass_time(2)
    assert (alpha.take_callbacks()[-1], "TERMINATE" in alpha.proxy.take_callbacks()) == ("TERMINATE", False)
    alpha.finish_answer()
    cluster.pass_time(1)
    assert alpha.proxy.take_callbacks() == ["TERMINATE"]
