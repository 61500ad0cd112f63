# cython: language_level=3, boundscheck=False, wraparound=False, cdivision=True
"""Sends and receives single frames over working links (see _single_frames.pyi)."""

from aisexec.net._transport cimport FrameCounts, FrameTransport
from aisexec.net.knet._counts cimport CryptCounts, SentCounts, TimeCounts
from aisexec.net.knet._incoming cimport Receiver
from aisexec.net.knet._outgoing cimport Outgoing
from aisexec.net.knet._seal cimport Seal

from aisexec.net._datagrams import send_batches
from aisexec.net.knet.limits import PING_EVERY_FRAMES, TIMER_SLACK
from aisexec.net.knet.wire import DATA, SEQ_MAX

cdef int _ping_every = PING_EVERY_FRAMES
cdef int _seq_max = SEQ_MAX
cdef double _timer_slack = TIMER_SLACK
cdef long long _head_size = DATA.size


cdef class SingleFrames(FrameTransport):
    cdef readonly object core
    cdef public object clock
    cdef public object only_socket
    cdef public bytearray buffer
    cdef public dict routes
    cdef public double timer_at
    cdef public FrameCounts stats
    # The parts of the core that never change. Looking them up for each frame would be slow with cold caches.
    cdef object topology, keys, control, stopwatch
    cdef Receiver receiver
    cdef Outgoing outgoing
    cdef CryptCounts crypt_counts

    def use_core(self, core):
        self.core, self.topology, self.keys, self.control = core, core.topology, core.keys, core.control
        self.receiver, self.outgoing = core.receiver, core.outgoing
        self.stopwatch, self.crypt_counts = core.stopwatch, core.stats

    # Receiving.

    cpdef list receive(self, bint until_token=False, bint wait=False):
        cdef object core = self.core
        cdef object keys = self.keys
        cdef Receiver receiver = self.receiver
        cdef list frames
        cdef list others = []
        cdef long long count, elapsed
        if self.only_socket is None:
            return self.receive_any(until_token, wait)
        number, source = <tuple>self.only_socket
        count, elapsed = receiver.count, receiver.elapsed
        frames = receiver.receive(source, self.buffer, number, keys.opening, others, until_token=until_token, wait=wait)
        self.stats.received_frames, self.stats.received_bytes = receiver.count, receiver.size
        if receiver.errnum:
            self.stats.receive_errors += 1
        if receiver.count == count and wait:
            return frames
        if others:
            frames += core.received(number, others, self.clock())
        elif receiver.count > count:
            core.opened = receiver.count, receiver.elapsed
            if keys.crypto is not None:
                add_time(self.crypt_counts.rx_crypt, receiver.elapsed - elapsed, receiver.count - count)
                self.crypt_counts.rx_crypt_packets += receiver.count - count
        self.flush_if_due()
        return frames + self.take_own() if self.own_frames else frames

    # Sending.

    cpdef object broadcast(self, list frames):
        if len(frames) != 1 or not self.send(<bytes?>frames[0], 0, None):
            self.broadcast_any(frames)

    cpdef object unicast(self, nodeid, list frames):
        if len(frames) != 1 or not self.send(None, nodeid, <bytes?>frames[0]):
            self.unicast_any(nodeid, frames)

    cpdef object broadcast_and_pass(self, list frames, nodeid, bytes token):
        if len(frames) != 1 or token is None or not self.send(<bytes?>frames[0], nodeid, token):
            self.broadcast_and_pass_any(frames, nodeid, token)

    cdef bint send(self, bytes message, nodeid, bytes token) except -1:
        """Broadcast `message` and unicast `token`, of which one may be None. False means that nothing was done."""
        cdef object core = self.core
        cdef object topology = self.topology
        cdef Outgoing outgoing = self.outgoing
        cdef list carriers = topology.carriers if message is not None else []
        cdef list to_all = []
        cdef tuple last = (nodeid, [token])
        cdef object target = None
        cdef long long count = 0
        cdef long long size = 0
        if outgoing.seq % _ping_every + 2 >= _ping_every or outgoing.seq + 2 > _seq_max:
            return False
        if token is not None:
            host = topology.hosts.get(nodeid)
            if host is None or len(<list>host.active) != 1 or last == core.last_unicast:
                return False
            target = (<list>host.active)[0]
            if target not in self.routes:
                return False
        for link in carriers:
            if link not in self.routes:
                return False
        if <double>self.clock() >= <double>self.control.early:
            return False
        # This test comes last, because it takes note of a new frame.
        if message is not None and (not carriers or core.retransmissions.find([message])):
            return False

        if message is not None:
            count, size = outgoing.count, outgoing.size
            to_all = self.seal(message, 0)
            count, size = outgoing.count - count, outgoing.size - size
            for link in carriers:
                count_sent(link.stats, count, size)
        if token is not None:
            count, size = outgoing.count, outgoing.size
            to_target = to_all + self.seal(token, nodeid)
            count_sent(target.stats, outgoing.count - count, outgoing.size - size)
            core.last_unicast = last
            self.send_over(target, to_target)
        for link in carriers:
            if link is not target:
                self.send_over(link, to_all)
        self.flush_if_due()
        return True

    cdef list seal(self, bytes frame, nodeid):
        cdef object keys = self.keys
        cdef Outgoing outgoing = self.outgoing
        cdef CryptCounts stats = self.crypt_counts
        cdef long long count = outgoing.count
        cdef long long size = outgoing.size
        cdef long long began
        cdef list batches
        if keys.crypto is None:
            return outgoing.batches([frame], nodeid, self.topology.payload, <Seal?>keys.sealing)
        began = self.stopwatch()
        batches = outgoing.batches([frame], nodeid, self.topology.payload, <Seal?>keys.sealing)
        count = outgoing.count - count
        add_time(stats.tx_crypt, <long long>self.stopwatch() - began, count)
        stats.tx_crypt_packets += count
        stats.tx_crypt_byte_overhead += outgoing.size - size - count * _head_size - len(frame)
        return batches

    cdef int send_over(self, link, list batches) except -1:
        cdef long long count, size
        cdef int done, errnum
        fd, address = <tuple?>self.routes[link]
        done, count, size, errnum = <tuple>send_batches(fd, batches, address)
        if done:
            self.stats.sent_bytes += size
            self.stats.sent_frames += count
            self.stats.continuous_send_failures = 0
        if errnum:
            self.send_rest(link, batches[done:])
        return 0

    cdef int flush_if_due(self) except -1:
        cdef object core = self.core
        cdef double early = self.timer_at - <double>self.control.next_timer
        if core.packets or core.notes or not -_timer_slack < early <= 0:
            self.flush()
        return 0


cdef int count_sent(SentCounts stats, long long count, long long size) except -1:
    stats.tx_data_packets += count
    stats.tx_data_bytes += size
    return 0


cdef int add_time(TimeCounts times, long long elapsed, long long packets) except -1:
    """Do what `Times.add` does."""
    cdef unsigned long long each = elapsed // packets
    times.least = min(times.least, each)
    times.most = max(times.most, each)
    times.total += elapsed
    times.packets += packets
    return 0
