# cython: language_level=3
"""A call in which each request has one answer. See _exchange.pyi."""

cimport cython

from aisexec_ipc import kv
from aisexec_tools.gateway import limits
from aisexec_tools.gateway.errors import TOO_MANY_REQUESTS, CallError

cdef object Failure = kv.Failure


@cython.final
cdef class Exchange:
    cdef object translate, statuses, store, client
    cdef Py_ssize_t unanswered
    cdef bint has_all_requests, is_closed

    def __cinit__(self, translate, statuses, store, client):
        self.translate, self.statuses, self.store, self.client = translate, statuses, store, client

    def on_request(self, request):
        if self.unanswered >= <Py_ssize_t>limits.STREAM_REQUESTS_MAX:
            raise CallError(TOO_MANY_REQUESTS)
        cdef Callback callback = Callback.__new__(Callback)
        callback.exchange = self
        asked, callback.respond = self.translate(request)
        self.store.call(asked, callback, is_local=self.client.is_local)
        self.unanswered += 1

    def on_last_request(self):
        self.has_all_requests = True
        if not self.unanswered:
            self.client.end()

    def close(self):
        self.is_closed = True

    cdef on_answer(self, respond, answer):
        self.unanswered -= 1
        if self.is_closed:
            return
        result = answer.result
        if type(result) is Failure:
            self.client.end(self.statuses[result.error])
        else:
            self.client.send(respond(result), answer.header, self.has_all_requests and not self.unanswered)


@cython.final
@cython.internal
cdef class Callback:
    """Takes the store's answer to one request."""

    cdef Exchange exchange
    cdef object respond

    def __call__(self, answer):
        self.exchange.on_answer(self.respond, answer)
