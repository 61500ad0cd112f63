# cython: language_level=3, boundscheck=False, wraparound=False, cdivision=True
"""Bindings to nghttp2, loaded at run time (see _http2.pyi).

The library's callbacks only record what has happened. They call neither the library nor the gateway.
"""

from cpython.bytes cimport PyBytes_AS_STRING, PyBytes_FromStringAndSize, PyBytes_GET_SIZE
from libc.stdint cimport int32_t, uint8_t, uint32_t, uint64_t
from libc.stdlib cimport free, realloc
from libc.string cimport memcmp, memcpy

cdef extern from "<dlfcn.h>" nogil:
    void *dlopen(const char *name, int flags)
    void *dlsym(void *library, const char *name)
    int RTLD_NOW
    int RTLD_LOCAL

cdef enum:
    # nghttp2.h
    FRAME_DATA = 0
    FRAME_HEADERS = 1
    FRAME_SETTINGS = 4
    FRAME_PING = 6
    FRAME_GOAWAY = 7
    FRAME_WINDOW_UPDATE = 8
    FLAG_END_STREAM = 1
    FLAG_ACK = 1
    DATA_FLAG_EOF = 1
    SETTINGS_MAX_CONCURRENT_STREAMS = 3
    SETTINGS_INITIAL_WINDOW_SIZE = 4
    SETTINGS_MAX_HEADER_LIST_SIZE = 6
    NO_ERROR = 0
    PROTOCOL_ERROR = 1
    ERR_CALLBACK_FAILURE = -902
    # RFC 9113 adds this to the size of each header.
    HEADER_OVERHEAD = 32
    PING_BYTES = 8
    SENT_HEADERS_MAX = 8
    OUTPUT_SPARE_BYTES = 512

cdef struct FrameHead:
    size_t length
    int32_t stream_id
    uint8_t type
    uint8_t flags

cdef struct Goaway:
    FrameHead hd
    int32_t last_stream_id
    uint32_t error_code

cdef struct Ping:
    FrameHead hd
    char opaque_data[PING_BYTES]

cdef struct Header:
    char *name
    char *value
    size_t namelen
    size_t valuelen
    uint8_t flags

cdef struct Setting:
    int32_t settings_id
    uint32_t value

cdef struct Provider:
    void *source
    void *read_callback

cdef Goaway _goaway
cdef Ping _ping
cdef Header _header

NAME = "libnghttp2.so.14"
LAYOUT = {
    "sizeof(nghttp2_frame_hd)": sizeof(FrameHead),
    "offsetof(nghttp2_frame, hd.stream_id)": <char *>&_goaway.hd.stream_id - <char *>&_goaway,
    "offsetof(nghttp2_frame, hd.type)": <char *>&_goaway.hd.type - <char *>&_goaway,
    "offsetof(nghttp2_frame, hd.flags)": <char *>&_goaway.hd.flags - <char *>&_goaway,
    "offsetof(nghttp2_frame, goaway.error_code)": <char *>&_goaway.error_code - <char *>&_goaway,
    "offsetof(nghttp2_frame, ping.opaque_data)": <char *>_ping.opaque_data - <char *>&_ping,
    "sizeof(nghttp2_nv)": sizeof(Header),
    "offsetof(nghttp2_nv, valuelen)": <char *>&_header.valuelen - <char *>&_header,
    "sizeof(nghttp2_settings_entry)": sizeof(Setting),
    "sizeof(nghttp2_data_provider)": sizeof(Provider),
    "NGHTTP2_DATA_FLAG_EOF": DATA_FLAG_EOF,
    "NGHTTP2_ERR_CALLBACK_FAILURE": ERR_CALLBACK_FAILURE,
}
REQUEST, DATA, END, RESET, WINDOW, PING = range(6)

ctypedef int (*New)(void **made) noexcept
ctypedef void (*SetCallback)(void *callbacks, void *callback) noexcept
ctypedef void (*SetOption)(void *option, int value) noexcept
ctypedef void (*SetRate)(void *option, uint64_t burst, uint64_t rate) noexcept

# Each member has the name of the function it points to, without the prefix nghttp2_.
cdef struct Functions:
    const char *(*strerror)(int code) noexcept
    int (*session_server_new2)(void **session, void *callbacks, void *owner, void *option) noexcept
    void (*session_del)(void *session) noexcept
    Py_ssize_t (*session_mem_recv)(void *session, const char *data, size_t size) noexcept
    Py_ssize_t (*session_mem_send)(void *session, const char **data) noexcept
    int (*session_want_read)(void *session) noexcept
    int (*session_terminate_session)(void *session, uint32_t code) noexcept
    int (*session_set_local_window_size)(void *session, uint8_t flags, int32_t stream, int32_t size) noexcept
    int32_t (*session_get_remote_window_size)(void *session) noexcept
    int32_t (*session_get_stream_remote_window_size)(void *session, int32_t stream) noexcept
    int (*session_get_stream_remote_close)(void *session, int32_t stream) noexcept
    int (*submit_settings)(void *session, uint8_t flags, const Setting *settings, size_t count) noexcept
    int32_t (*submit_headers)(void *session, uint8_t flags, int32_t stream, void *priority,
                              const Header *headers, size_t count, void *stream_owner) noexcept
    int (*submit_data)(void *session, uint8_t flags, int32_t stream, const Provider *provider) noexcept
    int (*submit_ping)(void *session, uint8_t flags, const char *data) noexcept
    int (*submit_rst_stream)(void *session, uint8_t flags, int32_t stream, uint32_t code) noexcept

cdef Functions lib
cdef void *callbacks = NULL
cdef void *options = NULL
cdef bint is_loaded = False


class Http2Error(Exception):
    pass


cdef void *find(void *library, str name) except NULL:
    cdef void *function = dlsym(library, f"nghttp2_{name}".encode())
    if function is NULL:
        raise Http2Error(f"{NAME} has no function nghttp2_{name}")
    return function


cdef int bind(void *library, str name, void *place) except -1:
    (<void **>place)[0] = find(library, name)
    return 0


cdef int set_callback(void *library, str name, void *callback) except -1:
    (<SetCallback>find(library, f"session_callbacks_set_on_{name}_callback"))(callbacks, callback)
    return 0


cdef int lift_rate_limit(void *library, str name) except -1:
    """Turn off a limit that only newer versions of the library have."""
    cdef void *set_rate = dlsym(library, f"nghttp2_option_set_{name}_rate_limit".encode())
    if set_rate is not NULL:
        (<SetRate>set_rate)(options, 1 << 30, 1 << 30)
    return 0


def load():
    global is_loaded
    if is_loaded:
        return
    cdef void *library = dlopen(NAME.encode(), RTLD_NOW | RTLD_LOCAL)
    if library is NULL:
        raise Http2Error(f"cannot load {NAME}")
    bind(library, "strerror", &lib.strerror)
    bind(library, "session_server_new2", &lib.session_server_new2)
    bind(library, "session_del", &lib.session_del)
    bind(library, "session_mem_recv", &lib.session_mem_recv)
    bind(library, "session_mem_send", &lib.session_mem_send)
    bind(library, "session_want_read", &lib.session_want_read)
    bind(library, "session_terminate_session", &lib.session_terminate_session)
    bind(library, "session_set_local_window_size", &lib.session_set_local_window_size)
    bind(library, "session_get_remote_window_size", &lib.session_get_remote_window_size)
    bind(library, "session_get_stream_remote_window_size", &lib.session_get_stream_remote_window_size)
    bind(library, "session_get_stream_remote_close", &lib.session_get_stream_remote_close)
    bind(library, "submit_settings", &lib.submit_settings)
    bind(library, "submit_headers", &lib.submit_headers)
    bind(library, "submit_data", &lib.submit_data)
    bind(library, "submit_ping", &lib.submit_ping)
    bind(library, "submit_rst_stream", &lib.submit_rst_stream)
    if (<New>find(library, "session_callbacks_new"))(&callbacks) or (<New>find(library, "option_new"))(&options):
        raise MemoryError
    set_callback(library, "begin_headers", <void *>on_begin_headers)
    set_callback(library, "header", <void *>on_header)
    set_callback(library, "data_chunk_recv", <void *>on_data)
    set_callback(library, "frame_recv", <void *>on_frame)
    set_callback(library, "invalid_frame_recv", <void *>on_invalid_frame)
    set_callback(library, "stream_close", <void *>on_stream_close)
    # The gateway reads only a few headers and forwards none, and etcd's clients send an invalid :authority.
    (<SetOption>find(library, "option_set_no_http_messaging"))(options, 1)
    (<SetOption>find(library, "option_set_no_closed_streams"))(options, 1)
    (<SetOption>find(library, "option_set_no_auto_ping_ack"))(options, 1)
    # The gateway limits resets itself. Where the library does so too, its 33 a second are too few.
    lift_rate_limit(library, "stream_reset")
    # Version 1.68 counts each DATA frame that was already under way when its call was refused as a glitch.
    lift_rate_limit(library, "glitch")
    is_loaded = True


cdef class Session:
    cdef void *session
    cdef bint is_broken  # The library has failed, and allows no call but session_del.
    cdef bint has_goaway
    cdef str violation  # Why the connection ends after the bytes that are being received.
    cdef list events  # None outside of `receive`.
    cdef char *output  # NULL while there is none, so that an idle connection holds no buffer.
    cdef readonly Py_ssize_t output_bytes
    cdef Py_ssize_t output_room
    cdef tuple names
    cdef list values  # For each name, its value in the request that is arriving.
    cdef list last_values  # The next request reuses these objects if it has the same values.
    cdef bint is_request  # The headers that are arriving open a stream, and are not a client's trailers.
    cdef size_t header_bytes, header_bytes_max
    cdef int32_t last_stream
    cdef bytes data  # What `send` is passing to the library, from the offset `data_sent` on.
    cdef size_t data_sent

    def __cinit__(self, uint32_t streams_max, uint32_t header_bytes_max, int32_t window, tuple names not None):
        cdef Setting settings[3]
        load()
        if not all([type(name) is bytes for name in names]):
            raise TypeError("the names of headers must be bytes")
        self.data, self.header_bytes_max = b"", header_bytes_max
        self.names, self.values, self.last_values = names, [b""] * len(names), [b""] * len(names)
        self.check(lib.session_server_new2(&self.session, callbacks, <void *>self, options))
        settings[0] = Setting(SETTINGS_MAX_CONCURRENT_STREAMS, streams_max)
        settings[1] = Setting(SETTINGS_MAX_HEADER_LIST_SIZE, header_bytes_max)
        settings[2] = Setting(SETTINGS_INITIAL_WINDOW_SIZE, window)
        self.check(lib.submit_settings(self.session, 0, settings, 3))
        self.check(lib.session_set_local_window_size(self.session, 0, 0, window))
        self.serialize()

    def __dealloc__(self):
        if self.session is not NULL:
            lib.session_del(self.session)
        free(self.output)

    cdef Py_ssize_t check(self, Py_ssize_t result) except -1:
        if result < 0:
            self.is_broken = True
            raise Http2Error(lib.strerror(<int>result).decode())
        return result

    cdef int check_usable(self) except -1:
        if self.is_broken:
            raise Http2Error("the connection has failed")
        return 0

    cdef int serialize(self) except -1:
        """Move the frames that the library has queued to the output."""
        cdef const char *chunk = NULL
        cdef Py_ssize_t size
        while True:
            size = self.check(lib.session_mem_send(self.session, &chunk))
            if not size:
                return 0
            if size > self.output_room - self.output_bytes:
                self.grow_output(2 * self.output_bytes + size + OUTPUT_SPARE_BYTES)
            memcpy(self.output + self.output_bytes, chunk, size)
            self.output_bytes += size

    cdef int grow_output(self, Py_ssize_t room) except -1:
        cdef char *grown = <char *>realloc(self.output, room)
        if grown is NULL:
            self.is_broken = True  # a frame is lost
            raise MemoryError
        self.output, self.output_room = grown, room
        return 0

    @property
    def is_open(self):
        return not self.is_broken and lib.session_want_read(self.session) != 0

    def receive(self, bytes data not None):
        self.check_usable()
        events = self.events = []
        try:
            self.check(lib.session_mem_recv(self.session, PyBytes_AS_STRING(data), PyBytes_GET_SIZE(data)))
            if self.violation is not None:
                self.close(PROTOCOL_ERROR)
                raise Http2Error(self.violation)
            self.serialize()
        finally:
            self.events = None
        if not (self.has_goaway or lib.session_want_read(self.session)):
            raise Http2Error("protocol error")
        return events

    def window(self, int32_t stream):
        self.check_usable()
        cdef int32_t own = lib.session_get_stream_remote_window_size(self.session, stream)
        cdef int32_t shared = lib.session_get_remote_window_size(self.session)
        return max(0, min(own, shared))

    def send(self, int32_t stream, tuple headers not None, bytes data not None, tuple trailers not None):
        cdef Provider provider = Provider(NULL, <void *>read_data)
        self.check_usable()
        if headers:
            self.send_headers(stream, headers, 0)
        if PyBytes_GET_SIZE(data):
            self.data, self.data_sent = data, 0
            self.check(lib.submit_data(self.session, 0, stream, &provider))
            self.serialize()
            self.data = b""
            if self.data_sent != <size_t>PyBytes_GET_SIZE(data):
                self.is_broken = True
                raise Http2Error(f"stream {stream} is closed, or its window is too small")
        if trailers:
            self.send_headers(stream, trailers, FLAG_END_STREAM)
            if lib.session_get_stream_remote_close(self.session, stream) == 0:
                self.check(lib.submit_rst_stream(self.session, 0, stream, NO_ERROR))
                self.serialize()

    cdef int send_headers(self, int32_t stream, tuple pairs, uint8_t flags) except -1:
        cdef Header headers[SENT_HEADERS_MAX]
        cdef bytes name, value
        cdef size_t count = 0
        if len(pairs) > SENT_HEADERS_MAX:
            raise ValueError(f"more than {SENT_HEADERS_MAX} headers")
        for name, value in pairs:
            headers[count] = Header(name, value, len(name), len(value), 0)
            count += 1
        self.check(lib.submit_headers(self.session, flags, stream, NULL, headers, count, NULL))
        return self.serialize()

    def answer_ping(self, bytes data not None):
        self.check_usable()
        if len(data) != PING_BYTES:
            raise ValueError(f"a ping has {PING_BYTES} bytes")
        self.check(lib.submit_ping(self.session, FLAG_ACK, data))
        self.serialize()

    def close(self, uint32_t code):
        self.check_usable()
        self.check(lib.session_terminate_session(self.session, code))
        self.serialize()

    def take_output(self):
        output = PyBytes_FromStringAndSize(self.output, self.output_bytes)
        free(self.output)
        self.output, self.output_bytes, self.output_room = NULL, 0, 0
        return output


cdef inline bint is_equal(known, const char *data, size_t size) noexcept:
    return <size_t>PyBytes_GET_SIZE(known) == size and memcmp(PyBytes_AS_STRING(known), data, size) == 0


# A callback can only raise MemoryError. Its result then makes the library fail.

cdef int on_begin_headers(void *session, const FrameHead *frame, void *owner) except -902:
    cdef Session self = <Session>owner
    cdef Py_ssize_t place
    self.header_bytes = 0
    self.is_request = frame.stream_id > self.last_stream
    if self.is_request:
        self.last_stream = frame.stream_id
        for place in range(len(self.names)):
            self.values[place] = b""
    return 0


cdef int on_header(void *session, const FrameHead *frame, const char *name, size_t name_size,
                   const char *value, size_t value_size, uint8_t flags, void *owner) except -902:
    cdef Session self = <Session>owner
    cdef Py_ssize_t place
    if self.violation is not None:
        return 0
    self.header_bytes += name_size + value_size + HEADER_OVERHEAD
    if self.header_bytes > self.header_bytes_max:
        self.violation = f"the headers have more than {self.header_bytes_max} bytes"
    elif self.is_request:
        for place in range(len(self.names)):
            if is_equal(self.names[place], name, name_size):
                if not is_equal(self.last_values[place], value, value_size):
                    self.last_values[place] = value[:value_size]
                self.values[place] = self.last_values[place]
                break
    return 0


cdef int on_data(void *session, uint8_t flags, int32_t stream, const char *data, size_t size,
                 void *owner) except -902:
    (<Session>owner).events.append((DATA, stream, data[:size]))
    return 0


cdef int on_frame(void *session, const FrameHead *frame, void *owner) except -902:
    cdef Session self = <Session>owner
    if frame.type == FRAME_HEADERS and self.is_request:
        self.events.append((REQUEST, frame.stream_id, tuple(self.values)))
        self.is_request = False
    if frame.type == FRAME_HEADERS or frame.type == FRAME_DATA:
        if frame.flags & FLAG_END_STREAM:
            self.events.append((END, frame.stream_id, None))
    elif frame.type == FRAME_WINDOW_UPDATE or frame.type == FRAME_SETTINGS:
        self.events.append((WINDOW, frame.stream_id, None))
    elif frame.type == FRAME_PING and not frame.flags & FLAG_ACK:
        self.events.append((PING, 0, (<const Ping *>frame).opaque_data[:PING_BYTES]))
    elif frame.type == FRAME_GOAWAY:
        self.has_goaway = True
        if (<const Goaway *>frame).error_code != NO_ERROR:
            self.violation = f"the client has sent GOAWAY with error {(<const Goaway *>frame).error_code}"
    return 0


cdef int on_invalid_frame(void *session, const FrameHead *frame, int code, void *owner) except -902:
    if frame.type == FRAME_GOAWAY and frame.stream_id == 0:
        # Go's client closes with the id of its own last stream, where RFC 9113 asks for one of the server's.
        return on_frame(session, frame, owner)
    (<Session>owner).violation = f"invalid frame of type {frame.type}: {lib.strerror(code).decode()}"
    return 0


cdef int on_stream_close(void *session, int32_t stream, uint32_t code, void *owner) except -902:
    cdef Session self = <Session>owner
    if self.events is not None:  # otherwise `send` has ended the stream
        self.events.append((RESET, stream, None))
    return 0


cdef Py_ssize_t read_data(void *session, int32_t stream, char *buffer, size_t room, uint32_t *flags,
                          void *source, void *owner) noexcept:
    cdef Session self = <Session>owner
    cdef size_t total = PyBytes_GET_SIZE(self.data)
    if self.data_sent >= total:
        return ERR_CALLBACK_FAILURE
    cdef size_t size = min(room, total - self.data_sent)
    memcpy(buffer, PyBytes_AS_STRING(self.data) + self.data_sent, size)
    self.data_sent += size
    if self.data_sent == total:
        flags[0] |= DATA_FLAG_EOF
    return size
