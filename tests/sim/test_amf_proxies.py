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


def crash(cluster, handle):
    """End the process of a proxy, and wait for longer than any timeout."""
    handle.exit()
    handle.proxy.exit()
    cluster.pass_time(70)


@pytest.mark.tier("all")
@pytest.mark.parametrize("more", ["", "saAmfCompCapability = non_preinstantiable"])
def test_standby_takes_over_only_after_a_new_proxy_has_cleaned_up(more):
    cluster = started(f"{more}\nsaAmfCompRecoveryOnError = component_failover")
    alpha, beta = behind_a_proxy(cluster, "alpha"), behind_a_proxy(cluster, "beta")
    cluster.pass_time(12)
    crash(cluster, alpha)
    assert "ACTIVE" not in beta.take_callbacks()
    assert "has lost its proxy" in "".join(cluster.why("db"))
    alpha = behind_a_proxy(cluster, "alpha", hangs=True)
    cluster.pass_time(1)
    assert (alpha.take_callbacks(), beta.take_callbacks()) == (["PROXIED_CLEANUP"], [])
    alpha.finish_answer()
    cluster.pass_time(1)
    assert beta.take_callbacks() == ["ACTIVE"]


def test_new_proxy_restarts_the_component_in_place_by_default(pair):
    cluster, alpha, beta = pair
    crash(cluster, alpha)
    alpha = behind_a_proxy(cluster, "alpha")
    cluster.pass_time(2)
    assert alpha.take_callbacks() == ["PROXIED_CLEANUP", "PROXIED_INSTANTIATE", "ACTIVE"]
    assert beta.take_callbacks() == []


@pytest.mark.tier("all")
@pytest.mark.parametrize("is_first", [False, True], ids=["during the move", "before the move"])
def test_move_waits_for_the_component_of_a_crashed_proxy(pair, is_first):
    cluster, alpha, beta = pair
    alpha.hangs = True
    if is_first:
        crash(cluster, alpha)
    assert cluster.order(Operation.LOCK, "db/alpha") == "OK"
    cluster.pass_time(1)
    crash(cluster, alpha)
    assert beta.take_callbacks() == []
    alpha = behind_a_proxy(cluster, "alpha")
    cluster.pass_time(2)
    assert (alpha.take_callbacks()[0], beta.take_callbacks()) == ("PROXIED_CLEANUP", ["ACTIVE"])


@pytest.mark.tier("all")
def test_node_whose_proxy_has_crashed_can_shut_down(pair):
    cluster, alpha, beta = pair
    crash(cluster, alpha)
    cluster.node("alpha").leave()
    cluster.pass_time(2)
    assert (cluster.node("alpha").up, beta.take_callbacks()) == (False, ["ACTIVE"])
    assert any("stop it by hand" in line for line in cluster.log(1))


def test_standby_takes_over_when_the_proxy_unregisters_the_component(pair):
    cluster, alpha, beta = pair
    assert alpha.unregister() is CsError.OK
    cluster.pass_time(1)
    assert beta.take_callbacks() == ["ACTIVE"]


ONE_UNIT = """
safAmfCluster = c {{
    safApp = db {{
        safSg = db {{
            saAmfCompRecoveryOnError = component_failover
            safSu = alpha {{
                saAmfSUHostedByNode = alpha
                {}
                {}
            }}
        }}
    }}
}}
"""
STEPS = [
    "safComp = proxy {\nsaAmfCompInstantiateCmd = /bin/proxy\n}",
    "safComp = one {\nsaAmfCompCategory = proxied\n}",
]


@pytest.mark.parametrize("steps", [STEPS, STEPS[::-1]], ids=["proxy first", "proxy last"])
def test_proxy_in_the_unit_of_its_component_is_restarted_for_the_cleanup(steps):
    cluster = Failover(ONE_UNIT.format(*steps)).start()

    def connect():
        assert cluster.wait(lambda: cluster.running("db", "proxy"), 20)
        proxy = cluster.component(name("db", "alpha").replace("one", "proxy"), "alpha")
        handle = cluster.admit(cluster.node("alpha"), proxy.pid, SERVICE_NAME, Component)
        handle.name, handle.proxy = name("db", "alpha"), proxy
        assert handle.register(ASKED, proxy=proxy.name) is CsError.OK
        cluster.pass_time(12)
        return handle

    first = connect()
    assert first.take_callbacks()[-1] == "ACTIVE"
    first.exit()
    first.proxy.exit()
    cluster.pass_time(2)
    assert connect().take_callbacks()[0] == "PROXIED_CLEANUP"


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


@pytest.mark.tier("all")
def test_reload_is_finished_by_the_next_proxy(pair):
    cluster, alpha, beta = pair
    alpha.hangs = True
    cluster.reload(CONF.replace("MORE", CHANGED))
    cluster.pass_time(1)
    crash(cluster, alpha)
    assert "ACTIVE" not in beta.take_callbacks()
    alpha = behind_a_proxy(cluster, "alpha")
    cluster.pass_time(3)
    assert alpha.take_callbacks() == ["PROXIED_CLEANUP", "PROXIED_INSTANTIATE", "ACTIVE"]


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
