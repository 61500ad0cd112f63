"""What the sender of reports repeats, and when."""

from aisexec.services.failover.amf.drivers.agent_notifier import AgentNotifier
from aisexec.services.failover.amf.messages import FailuresCounted, NodeIdle, NodeLeaving
from aisexec.services.failover.amf.reports import Reports


class Node:
    def __init__(self):
        self.sent, self.value = [], 1
        self.reports = Reports(self.multicast, digest=1)
        self.reports.on_new_ring()

    def multicast(self, message):
        self.sent.append(message[1])
        return bytes([len(self.sent)])

    def current(self):
        return FailuresCounted(0, self.value) if self.value else None

    def deliver(self, position):
        self.reports.on_delivered(bytes([position]))
        self.reports.send_due()


def test_changed_value_waits_for_the_one_in_flight():
    node = Node()
    for node.value in (1, 2, 3):
        node.reports.state("count", node.current)
    assert node.sent == [1]
    node.deliver(1)
    node.deliver(2)
    assert node.sent == [1, 3]


def test_value_is_repeated_while_it_is_needed():
    node = Node()
    node.reports.state("count", node.current)
    node.reports.on_reload(2)
    node.reports.send_due()
    node.deliver(1)
    assert node.reports.in_flight("count"), "the dropped copy does not count"
    node.reports.on_new_ring()
    node.value = 0
    node.reports.on_new_ring()
    assert node.sent == [1, 1, 1]


def test_event_is_repeated_only_if_no_copy_has_the_new_digest():
    node = Node()
    node.reports.post("event", node.current)
    node.reports.on_new_ring()
    node.value = 2
    node.reports.on_reload(2)
    node.reports.on_reload(1)
    node.deliver(1)
    node.reports.on_reload(3)
    assert node.sent == [1, 2]


def test_messages_with_equal_fields_differ_by_type():
    node = Node()
    for kind in (NodeIdle, NodeIdle, NodeLeaving):
        node.reports.send("node", kind(4, "reason"))
    assert len(node.sent) == 2


def test_notification_runs_once_for_each_sender_and_request():
    notifier = AgentNotifier(None, Node().reports, None)
    assert [notifier.accept(sender, 7) for sender in (1, 2, 1)] == [True, True, False]
