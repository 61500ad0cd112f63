# cython: language_level=3, boundscheck=False, wraparound=False, cdivision=True
"""The compiled fast path for section reads. See _reads.pyi."""

from cpython.buffer cimport PyBUF_SIMPLE, PyBuffer_Release, PyObject_GetBuffer
from cpython.bytes cimport (
    PyBytes_AS_STRING,
    PyBytes_CheckExact,
    PyBytes_FromStringAndSize,
    PyBytes_GET_SIZE,
)
from libc.stdint cimport int64_t, uint32_t, uint64_t
from libc.string cimport memcpy

from aisexec.services.data.ckpt._state cimport CheckpointState, SectionState

from aisexec_ipc.errors import CsError
from aisexec_ipc.layouts import ckpt as layouts
from aisexec_ipc.limits import LONG_PAYLOAD


cdef packed struct Read:  # aisexec_ipc.layouts.ckpt.CKPT_VECTORS_REQUEST + aisexec_ipc.layouts.ckpt.CKPT_VECTOR
    int64_t id
    int64_t size
    uint32_t checkpoint
    uint32_t vector_count
    uint64_t data_offset
    uint64_t data_size
    uint64_t total_size
    uint32_t section_id_size
    uint32_t pad

cdef packed struct Answer:  # aisexec_ipc.layouts.ckpt.CKPT_READ_RESPONSE + aisexec_ipc.layouts.ckpt.CKPT_READ_RESULT
    int64_t id
    int64_t size
    int64_t error
    uint32_t erroneous_vector
    uint32_t vector_count
    uint64_t read_size
    uint64_t section_size

cdef size_t HEAD = layouts.CKPT_VECTORS_REQUEST.size
cdef size_t ANSWER_HEAD = layouts.CKPT_READ_RESPONSE.size

cdef long READ = int(layouts.CkptOpenFlag.READ)
cdef int64_t READ_ID = int(layouts.CkptRequest.READ)
cdef int64_t OK = int(CsError.OK)
cdef uint64_t DATA_MAX = layouts.DATA_MAX
cdef uint64_t _long_payload = LONG_PAYLOAD


cdef class ReadRequests:
    cdef object context
    cdef object requests
    cdef object others

    def __init__(self, context, requests, others):
        self.context = context
        self.requests = requests
        self.others = others

    def __call__(self, client, message):
        cdef SectionState section = self.section(client[0], message)
        cdef const Read *request
        cdef uint64_t offset, size
        if section is None:
            self.others(client, message)
            return
        request = <const Read *>PyBytes_AS_STRING(message)
        data = section.data
        offset = request.data_offset
        size = min(request.data_size, DATA_MAX, <uint64_t>len(data) - offset)
        # A write can change writable data in place before the response is in the ring.
        if size < _long_payload or not memoryview(data).readonly:
            self.context.respond(client[0], answered(data, section.size, offset, size))
        else:
            head = new_answer(section.size, size, 0)
            self.context.respond_with(client[0], head, memoryview(data)[offset : offset + size])

    cdef SectionState section(self, client, message):
        """Return the section to read, or None if the request needs the Python handler."""
        cdef const Read *request
        cdef object user = self.requests.users.get(client)
        cdef object handle
        cdef CheckpointState checkpoint
        cdef SectionState section
        cdef size_t size
        if user is None or user.busy or not PyBytes_CheckExact(message):
            return None
        size = PyBytes_GET_SIZE(message)
        if size < sizeof(Read):
            return None
        request = <const Read *>PyBytes_AS_STRING(message)
        if request.vector_count != 1 or sizeof(Read) + request.section_id_size > size:
            return None
        handle = user.handles.get(request.checkpoint)
        if handle is None or not <long>handle.flags & READ:
            return None
        checkpoint = handle.checkpoint
        if checkpoint is None or checkpoint.incoming is not None or checkpoint.inactive or checkpoint.durable:
            return None
        if not checkpoint.last_update:  # it may be the namesake of a missing checkpoint
            return None
        section = checkpoint.sections.get((<const char *>request + sizeof(Read))[:request.section_id_size])
        if section is None or section.data is None or request.data_offset > <uint64_t>len(section.data):
            return None
        return section


cdef bytes new_answer(uint64_t total, uint64_t size, uint64_t room):
    """Return the header of a response with `size` bytes of data, followed by `room` bytes to be filled."""
    cdef bytes message = PyBytes_FromStringAndSize(NULL, sizeof(Answer) + room)
    cdef Answer *answer = <Answer *>PyBytes_AS_STRING(message)
    answer.id = READ_ID
    answer.size = sizeof(Answer) + size
    answer.error = OK
    answer.erroneous_vector = 0
    answer.vector_count = 1
    answer.read_size = size
    answer.section_size = total
    return message


cdef bytes answered(data, uint64_t total, uint64_t offset, uint64_t size):
    """Return a read response with `size` bytes of the data from `offset`."""
    cdef Py_buffer view
    cdef bytes message = new_answer(total, size, size)
    PyObject_GetBuffer(data, &view, PyBUF_SIMPLE)
    memcpy(PyBytes_AS_STRING(message) + sizeof(Answer), <char *>view.buf + offset, size)
    PyBuffer_Release(&view)
    return message
