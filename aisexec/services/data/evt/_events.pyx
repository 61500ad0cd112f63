# cython: language_level=3, boundscheck=False, wraparound=False, cdivision=True
"""The compiled fast path of events without retention, from publisher to subscriber (see _events.pyi)."""

from cpython.bytes cimport (
    PyBytes_AS_STRING,
    PyBytes_CheckExact,
    PyBytes_FromStringAndSize,
    PyBytes_GET_SIZE,
)
from cpython.object cimport PyObject
from libc.stdint cimport int32_t, int64_t, uint8_t, uint16_t, uint32_t, uint64_t
from libc.string cimport memcmp, memcpy, memset

from aisexec.services.data.evt.events import Event
from aisexec.services.data.evt.codec import Function
from aisexec.services.data.evt.messages import SERVICE
from aisexec.services.data.evt.connections import AVAILABLE, TAKEN_BYTES_MAX
from aisexec.services.data.evt.queue import ENTRY_SIZE, EVENT_SIZE, Waiting
from aisexec.services.base.messages import exec_id
from aisexec_ipc.errors import CsError
from aisexec_ipc.layouts import evt as evt_layouts


cdef extern from "Python.h":
    void PyObject_GC_UnTrack(void *object)

cdef packed struct Head:  # aisexec_ipc.layouts.evt.EVT_EVENT
    uint64_t event_id
    int64_t publish_time
    int64_t retention_time
    uint32_t publisher_node
    uint32_t patterns
    uint32_t pattern_bytes
    uint32_t data_size
    uint16_t publisher_size
    uint8_t priority
    char[5] pad

cdef packed struct Request:  # aisexec_ipc.layouts.evt.EVT_PUBLISH_REQUEST
    int64_t id
    int64_t size
    uint64_t channel
    Head event

cdef packed struct Response:  # aisexec_ipc.layouts.evt.EVT_PUBLISH_RESPONSE
    int64_t id
    int64_t size
    int64_t error
    uint64_t event_id
    uint32_t reserved
    uint32_t pad

cdef packed struct Publish:  # aisexec.services.data.evt.codec.EVT_PUBLISH
    int32_t id
    int32_t pad1
    int32_t size
    int32_t pad2
    uint32_t generation
    uint16_t name_size
    uint16_t pad3
    Head event

cdef packed struct Take:  # aisexec_ipc.layouts.evt.EVT_TAKE_REQUEST
    int64_t id
    int64_t size
    uint32_t events
    uint32_t bytes

cdef packed struct Taken:  # aisexec_ipc.layouts.evt.EVT_TAKE_RESPONSE
    int64_t id
    int64_t size
    int64_t error
    uint32_t events
    uint32_t pad

cdef packed struct Delivery:  # aisexec_ipc.layouts.evt.EVT_DELIVERY
    uint64_t channel
    uint32_t subscription
    uint32_t size

cdef enum:
    LANES = 8

cdef int32_t PUBLISH_ID = exec_id(SERVICE, Function.PUBLISH)
cdef int32_t ANSWERED = int(evt_layouts.EvtRequest.PUBLISH)
cdef int32_t EVENTS_TAKE = int(evt_layouts.EvtRequest.EVENTS_TAKE)
cdef int32_t OK = int(CsError.OK)
cdef int32_t TRY_AGAIN = int(CsError.TRY_AGAIN)
cdef long PUBLISHER = int(evt_layouts.EvtOpenFlag.PUBLISHER)
cdef uint32_t PATTERNS_MAX = evt_layouts.PATTERNS_MAX
cdef uint32_t PATTERN_BYTES_MAX = evt_layouts.PATTERN_BYTES_MAX
cdef uint32_t DATA_MAX = evt_layouts.EVENT_DATA_MAX
cdef uint32_t NAME_MAX = evt_layouts.NAME_MAX
cdef uint64_t LOST = evt_layouts.EVENT_ID_LOST
cdef uint8_t LOWEST = int(evt_layouts.EvtPriority.LOWEST)
cdef int PREFIX = int(evt_layouts.EvtFilterType.PREFIX)
cdef int SUFFIX = int(evt_layouts.EvtFilterType.SUFFIX)
cdef int EXACT = int(evt_layouts.EvtFilterType.EXACT)
cdef Py_ssize_t ENTRY = ENTRY_SIZE
cdef Py_ssize_t EVENT = EVENT_SIZE
cdef Py_ssize_t TAKEN_MAX = TAKEN_BYTES_MAX
cdef bytes NOTICE = AVAILABLE
cdef object new_event = Event.__new__
cdef object new_tuple = tuple.__new__

assert LANES == 2 * (LOWEST + 1)


cdef bint is_valid(const Head *head, const char *tail, size_t size) noexcept:
    """Return whether an event is within all limits and its size fields are consistent."""
    cdef uint64_t together = 0
    cdef uint32_t pattern
    cdef uint32_t number
    if (head.patterns > PATTERNS_MAX or head.pattern_bytes > PATTERN_BYTES_MAX or head.data_size > DATA_MAX
            or head.publisher_size > NAME_MAX):
        return False
    if 4 * <size_t>head.patterns + head.publisher_size + head.pattern_bytes + head.data_size != size:
        return False
    for number in range(head.patterns):
        memcpy(&pattern, tail + 4 * number, 4)
        together += pattern
    return together == head.pattern_bytes


cdef class EventRequests:
    """Handles publish requests of local clients."""
    cdef object context
    cdef object connections
    cdef object fallback

    def __init__(self, context, connections, fallback):
        self.context = context
        self.connections = connections
        self.fallback = fallback

    def __call__(self, client, message):
        if not self.publish(client[0], message):
            self.fallback(client, message)

    cdef bint publish(self, client, message) except -1:
        cdef const Request *request
        cdef const char *tail
        cdef size_t size
        cdef object conn = self.connections.by_client.get(client)
        cdef object channel
        cdef bint sent
        if conn is None or not PyBytes_CheckExact(message):
            return False
        if PyBytes_GET_SIZE(message) < <Py_ssize_t>sizeof(Request):
            return False
        request = <const Request *>PyBytes_AS_STRING(message)
        tail = <const char *>request + sizeof(Request)
        size = PyBytes_GET_SIZE(message) - sizeof(Request)
        if request.event.retention_time != 0 or request.event.priority > LOWEST or not request.event.event_id:
            return False
        channel = conn.opens.get(request.channel)
        if channel is None or not <long>channel.flags & PUBLISHER or not is_valid(&request.event, tail, size):
            return False
        if not conn.ids.use(request.event.event_id):
            return False
        sent = self.context.multicast((self.packed(<tuple>channel.channel, &request.event, tail, size),))
        if request.id == ANSWERED:
            self.answer(client, request.event.event_id, OK if sent else TRY_AGAIN)
        return True

    cdef bytes packed(self, tuple key, const Head *event, const char *tail, size_t size):
        """Encode a PUBLISH message, like `codec.pack_publish`."""
        cdef bytes name = key[0]
        cdef size_t length = sizeof(Publish) + size + PyBytes_GET_SIZE(name)
        cdef bytes message = PyBytes_FromStringAndSize(NULL, length)
        cdef char *place = PyBytes_AS_STRING(message)
        cdef Publish *head = <Publish *>place
        memset(head, 0, sizeof(Publish))
        head.id = PUBLISH_ID
        head.size = <int32_t>length
        head.generation = key[1]
        head.name_size = <uint16_t>PyBytes_GET_SIZE(name)
        head.event = event[0]
        head.event.publish_time = self.context.wall_time
        head.event.publisher_node = self.context.nodeid
        memset(head.event.pad, 0, sizeof(head.event.pad))
        memcpy(place + sizeof(Publish), tail, size)
        memcpy(place + sizeof(Publish) + size, PyBytes_AS_STRING(name), PyBytes_GET_SIZE(name))
        return message

    cdef int answer(self, client, uint64_t event_id, int32_t error) except -1:
        cdef Response response
        response.id = ANSWERED
        response.size = sizeof(Response)
        response.error = error
        response.event_id = event_id
        response.reserved = response.pad = 0
        self.context.respond(client, (<char *>&response)[:sizeof(Response)])
        return 0


cdef class EventMessages:
    """Queues delivered events for local subscribers."""
    cdef object context
    cdef object channels
    cdef object connections
    cdef object fallback
    # Caches the key of the last event's channel, which the next event usually shares.
    cdef tuple last

    def __init__(self, context, channels, connections, fallback):
        self.context = context
        self.channels = channels
        self.connections = connections
        self.fallback = fallback
        self.last = (b"", 0)

    def __call__(self, nodeid, message):
        if not self.deliver(message):
            self.fallback(nodeid, message)

    cdef bint deliver(self, bytes message) except -1:
        cdef const Publish *publish = <const Publish *>PyBytes_AS_STRING(message)
        cdef const char *tail = PyBytes_AS_STRING(message) + sizeof(Publish)
        cdef size_t size = PyBytes_GET_SIZE(message)
        cdef tuple key
        cdef object listening
        cdef object event
        cdef list patterns
        if size < sizeof(Publish) or size < sizeof(Publish) + publish.name_size:
            return False
        if publish.event.retention_time > 0:
            return False
        size -= sizeof(Publish) + publish.name_size
        key = self.key(tail + size, publish.name_size, publish.generation)
        listening = self.connections.listening.get(key)
        if listening is None or key not in self.channels.table:
            return True
        if not is_valid(&publish.event, tail, size):
            return False
        event = make_event(&publish.event, tail, size)
        patterns = patterns_of(&publish.event, tail)
        event._patterns = patterns
        for channel in <dict>listening:
            self.offer(channel, event, patterns)
        event._patterns = None
        return True

    cdef tuple key(self, const char *name, Py_ssize_t size, uint32_t generation):
        cdef bytes known = self.last[0]
        if (PyBytes_GET_SIZE(known) != size or memcmp(PyBytes_AS_STRING(known), name, size) != 0
                or <uint32_t>self.last[1] != generation):
            self.last = (name[:size], generation)
        return self.last

    cdef int offer(self, channel, event, list patterns) except -1:
        """Queue an event like `Connections.offer`, and fall back to that method if any may be lost."""
        cdef object subscription = matching(<dict>channel.subscriptions, patterns)
        if subscription is None:
            return 0
        cdef object conn = channel.conn
        cdef object queue = conn.queue
        cdef object budget = queue.budget
        cdef object entry
        cdef Py_ssize_t size = PyBytes_GET_SIZE(<bytes>event.body)
        cdef Py_ssize_t events = queue.events
        cdef Py_ssize_t waiting = event.waiting
        cdef Py_ssize_t cost = budget.used + ENTRY + (0 if waiting else EVENT + size)
        cdef bint exceeds = (
            events >= <Py_ssize_t>queue.events_max or <Py_ssize_t>queue.bytes + size > <Py_ssize_t>queue.bytes_max)
        if ((channel.seen and event.id in channel.seen) or (exceeds and not conn.may_exceed)
                or cost > <Py_ssize_t>(budget.excess_limit if exceeds else budget.limit)):
            self.connections.offer(channel, event, retained=False, late=False)
            return 0
        if not events:
            conn.waiting_since = self.context.now
        budget.used = cost
        entry = new_tuple(Waiting, (channel, subscription, event))
        if exceeds:  # a long queue would prolong garbage collections; `Connection.sweep` breaks its cycles
            PyObject_GC_UnTrack(<PyObject *>entry)
        (<list>queue.lanes)[2 * <int>event.priority + 1].append(entry)
        event.waiting = waiting + 1
        queue.events = events + 1
        queue.bytes += size
        if not conn.notified:
            conn.notified = True
            self.context.event(conn.client[0], NOTICE)
        return 0


cdef object make_event(const Head *head, const char *tail, size_t size):
    """Build an Event without running its constructor. The caller sets `_patterns`."""
    cdef object event = new_event(Event)
    event.id = head.event_id
    event.priority = min(head.priority, LOWEST)
    event.body = (<const char *>head)[:sizeof(Head) + size]
    event.waiting = 0
    PyObject_GC_UnTrack(<PyObject *>event)  # it is part of no cycle
    return event


cdef list patterns_of(const Head *head, const char *tail):
    """Decode the patterns of a valid event."""
    cdef list patterns = []
    cdef const char *pattern = tail + 4 * <size_t>head.patterns + head.publisher_size
    cdef uint32_t length
    cdef uint32_t number
    for number in range(head.patterns):
        memcpy(&length, tail + 4 * number, 4)
        patterns.append(pattern[:length])
        pattern += length
    return patterns


cdef object matching(dict subscriptions, list patterns):
    """Return the first matching subscription, like `OpenChannel.match`."""
    for subscription, filters in subscriptions.items():
        if matches(filters, patterns):
            return subscription
    return None


cdef bint matches(filters, list patterns) except -1:
    """Return whether all filters match, like `events.matches`."""
    cdef Py_ssize_t place = 0
    cdef bytes pattern
    cdef bytes wanted
    cdef int kind
    for kind, wanted in filters:
        pattern = patterns[place] if place < len(patterns) else b""
        place += 1
        if kind == EXACT:
            if pattern != wanted:
                return False
        elif kind == PREFIX:
            if not pattern.startswith(wanted):
                return False
        elif kind == SUFFIX and not pattern.endswith(wanted):
            return False
    return True


cdef class EventTaking:
    """Answers the requests of clients for their queued events."""
    cdef object context
    cdef object connections
    cdef object fallback

    def __init__(self, context, connections, fallback):
        self.context = context
        self.connections = connections
        self.fallback = fallback

    def __call__(self, client, message):
        cdef const Take *request
        cdef object conn = self.connections.by_client.get(client[0])
        cdef list taken
        if conn is None or conn.sweeping is not None or len(<bytes?>message) < <Py_ssize_t>sizeof(Take):
            self.fallback(client, message)
            return
        request = <const Take *>PyBytes_AS_STRING(message)
        conn.waiting_since = self.context.now
        taken = take(conn.queue, request.events, min(<Py_ssize_t>request.bytes, TAKEN_MAX))
        conn.notified = False
        self.connections.notify(conn)
        self.context.respond(client[0], packed(taken))


cdef list take(queue, Py_ssize_t events, Py_ssize_t size):
    """Dequeue events, like `Connection.take` and `Queue.take`."""
    cdef list taken = []
    cdef object budget = queue.budget
    cdef object lane
    cdef object event
    cdef tuple waiting
    cdef Py_ssize_t length
    cdef Py_ssize_t remaining
    cdef int number
    for number in range(LANES):
        lane = (<list>queue.lanes)[number]
        while lane and len(taken) < events:
            waiting = <tuple>lane[0]
            event = waiting[2]
            length = PyBytes_GET_SIZE(<bytes>event.body)
            size -= length
            if taken and (size < 0 or waiting[0].may_reassign(event)):
                return taken
            lane.popleft()
            remaining = event.waiting - 1
            event.waiting = remaining
            budget.used -= ENTRY + (0 if remaining else EVENT + length)
            if number % 2:
                queue.events -= 1
                queue.bytes -= length
            if <uint64_t>event.id == LOST:
                waiting[0].warned = False
            taken.append(waiting)
    return taken


cdef bytes packed(list taken):
    """Encode the EVENTS_TAKE response with these events."""
    cdef size_t size = sizeof(Taken)
    cdef tuple waiting
    cdef object one
    cdef bytes body
    cdef bytes answer
    cdef char *place
    cdef Taken *head
    cdef Delivery *delivery
    for one in taken:
        waiting = <tuple>one
        size += sizeof(Delivery) + ((PyBytes_GET_SIZE(<bytes>waiting[2].body) + 7) & ~<size_t>7)
    answer = PyBytes_FromStringAndSize(NULL, size)
    place = PyBytes_AS_STRING(answer)
    head = <Taken *>place
    head.id = EVENTS_TAKE
    head.size = size
    head.error = OK
    head.events = <uint32_t>len(taken)
    head.pad = 0
    place += sizeof(Taken)
    for one in taken:
        waiting = <tuple>one
        body = waiting[2].body
        delivery = <Delivery *>place
        delivery.channel = waiting[0].number
        delivery.subscription = waiting[1]
        delivery.size = <uint32_t>PyBytes_GET_SIZE(body)
        place += sizeof(Delivery)
        memcpy(place, PyBytes_AS_STRING(body), delivery.size)
        place += delivery.size
        memset(place, 0, -delivery.size % 8)
        place += -delivery.size % 8
    return answer
