/*
 * Keeps a number of gRPC calls to etcd's KV service in flight, and checks every answer (see grpc_calls.py).
 *
 * Usage: client ADDRESS PORT CALL KEYS VALUE_BYTES CONNECTIONS IN_FLIGHT SECONDS
 *
 * CALL is put, get or txn. Puts and gets visit KEYS keys in turn. A txn is the update of Kubernetes: it compares
 * the key's mod revision, and then puts the key, or else gets it. Each stream has a key of its own for that, so
 * no comparison may fail. IN_FLIGHT counts for each connection. The program prints the number of calls, and the
 * seconds that they took.
 */
#include <arpa/inet.h>
#include <err.h>
#include <netinet/tcp.h>
#include <nghttp2/nghttp2.h>
#include <poll.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <time.h>
#include <unistd.h>

enum call { PUT, GET, TXN, CALLS };
static const char *const NAMES[CALLS] = {"put", "get", "txn"};
static const char *const PATHS[CALLS] = {"/etcdserverpb.KV/Put", "/etcdserverpb.KV/Range", "/etcdserverpb.KV/Txn"};

enum {
    PREFIX_BYTES = 5, /* gRPC's flag and length before a message */
    KEY_BYTES_MAX = 64,
    FIELDS_BYTES_MAX = 512, /* all of a request except its value */
    ANSWER_BYTES_KEPT = 128, /* enough for the header and the field behind it */
    BUFFER_BYTES = 1 << 18,
    FRAME_BYTES_MAX = 20000,
    WINDOW_BYTES = 1 << 24,
    TIMEOUT_MILLISECONDS = 20000,
};

/* The field numbers of etcd's rpc.proto. */
enum { KEY = 1, VALUE = 2 };
enum { TXN_COMPARE = 1, TXN_SUCCESS = 2, TXN_FAILURE = 3, TXN_SUCCEEDED = 2 };
enum { COMPARE_TARGET = 2, COMPARE_KEY = 3, COMPARE_MOD_REVISION = 6, TARGET_MOD = 2 };
enum { OPERATION_RANGE = 1, OPERATION_PUT = 2, HEADER_REVISION = 3 };

struct bytes {
    uint8_t *data;
    size_t size;
};

/* One call at a time runs on a stream, and the next begins when it ends. */
struct stream {
    unsigned number;
    uint64_t revision; /* of the stream's last transaction, or 0 */
    struct bytes request;
    size_t sent, received;
    int status;
    uint8_t answer[ANSWER_BYTES_KEPT];
};

static enum call call;
static unsigned keys, next_key;
static struct bytes value, inner, outer;
static char authority[32];
static int is_stopping;
static long open_calls, answered_calls;

static double now(void)
{
    struct timespec time;
    clock_gettime(CLOCK_MONOTONIC, &time);
    return time.tv_sec + time.tv_nsec * 1e-9;
}

static void *allocate(size_t size)
{
    void *memory = calloc(1, size + 1);
    if (!memory)
        err(1, "calloc");
    return memory;
}

static void add_varint(struct bytes *to, uint64_t number)
{
    for (; number > 127; number >>= 7)
        to->data[to->size++] = number | 128;
    to->data[to->size++] = number;
}

static void add_number(struct bytes *to, int field, uint64_t number)
{
    add_varint(to, field << 3);
    add_varint(to, number);
}

static void add_bytes(struct bytes *to, int field, struct bytes content)
{
    add_varint(to, field << 3 | 2);
    add_varint(to, content.size);
    memcpy(to->data + to->size, content.data, content.size);
    to->size += content.size;
}

static uint64_t take_varint(const uint8_t **at)
{
    uint64_t number = 0;
    for (int shift = 0; shift < 64; shift += 7) {
        uint8_t byte = *(*at)++;
        number |= (uint64_t)(byte & 127) << shift;
        if (byte < 128)
            break;
    }
    return number;
}

/* Adds a put or a get of the key to one branch of a transaction. */
static void add_operation(struct bytes *to, int branch, int operation, struct bytes key)
{
    inner.size = 0;
    add_bytes(&inner, KEY, key);
    if (operation == OPERATION_PUT)
        add_bytes(&inner, VALUE, value);
    outer.size = 0;
    add_bytes(&outer, operation, inner);
    add_bytes(to, branch, outer);
}

static void write_request(struct stream *stream)
{
    char text[KEY_BYTES_MAX];
    struct bytes key = {(uint8_t *)text, 0}, *request = &stream->request;
    request->size = PREFIX_BYTES;
    if (call == TXN) {
        key.size = sprintf(text, "/registry/%d/%08x", getpid(), stream->number);
        inner.size = 0;
        add_number(&inner, COMPARE_TARGET, TARGET_MOD);
        add_bytes(&inner, COMPARE_KEY, key);
        add_number(&inner, COMPARE_MOD_REVISION, stream->revision);
        add_bytes(request, TXN_COMPARE, inner);
        add_operation(request, TXN_SUCCESS, OPERATION_PUT, key);
        add_operation(request, TXN_FAILURE, OPERATION_RANGE, key);
    } else {
        /* The factor scatters the keys, because both stores insert ascending keys faster. */
        key.size = sprintf(text, "/registry/pods/%08x", next_key++ % keys * 2654435761u);
        add_bytes(request, KEY, key);
        if (call == PUT)
            add_bytes(request, VALUE, value);
    }
    uint32_t length = htonl(request->size - PREFIX_BYTES);
    memcpy(request->data + 1, &length, sizeof length);
}

static ssize_t provide(nghttp2_session *session, int32_t id, uint8_t *to, size_t room, uint32_t *flags,
                       nghttp2_data_source *source, void *unused)
{
    (void)session, (void)id, (void)unused;
    struct stream *stream = source->ptr;
    size_t left = stream->request.size - stream->sent;
    size_t size = left < room ? left : room;
    memcpy(to, stream->request.data + stream->sent, size);
    stream->sent += size;
    if (size == left)
        *flags |= NGHTTP2_DATA_FLAG_EOF;
    return size;
}

static nghttp2_nv header(const char *name, const char *text)
{
    uint8_t flags = NGHTTP2_NV_FLAG_NO_COPY_NAME | NGHTTP2_NV_FLAG_NO_COPY_VALUE;
    return (nghttp2_nv){(uint8_t *)name, (uint8_t *)text, strlen(name), strlen(text), flags};
}

static void begin_call(nghttp2_session *session, struct stream *stream)
{
    /* etcd's own client sends these headers, too. */
    nghttp2_nv headers[] = {
        header(":method", "POST"),
        header(":scheme", "http"),
        header(":path", PATHS[call]),
        header(":authority", authority),
        header("content-type", "application/grpc"),
        header("user-agent", "aisexec-bench"),
        header("te", "trailers"),
        header("grpc-timeout", "30S"),
    };
    nghttp2_data_provider provider = {{.ptr = stream}, provide};
    write_request(stream);
    stream->sent = 0;
    stream->received = 0;
    stream->status = -1;
    if (nghttp2_submit_request(session, NULL, headers, sizeof headers / sizeof *headers, &provider, stream) < 0)
        errx(1, "cannot begin a call");
    open_calls++;
}

static int on_header(nghttp2_session *session, const nghttp2_frame *frame, const uint8_t *name, size_t name_size,
                     const uint8_t *text, size_t text_size, uint8_t flags, void *unused)
{
    (void)name_size, (void)flags, (void)unused;
    struct stream *stream = nghttp2_session_get_stream_user_data(session, frame->hd.stream_id);
    if (stream && !strcmp((const char *)name, "grpc-status"))
        stream->status = atoi((const char *)text);
    if (text_size && !strcmp((const char *)name, "grpc-message"))
        warnx("%s", text);
    return 0;
}

static int on_data(nghttp2_session *session, uint8_t flags, int32_t id, const uint8_t *data, size_t size, void *unused)
{
    (void)flags, (void)unused;
    struct stream *stream = nghttp2_session_get_stream_user_data(session, id);
    if (stream->received < ANSWER_BYTES_KEPT) {
        size_t room = ANSWER_BYTES_KEPT - stream->received;
        memcpy(stream->answer + stream->received, data, size < room ? size : room);
    }
    stream->received += size;
    return 0;
}

/* An answer begins with its header, which has only numbers. Both servers write the fields in ascending order. */
static void check_transaction(struct stream *stream)
{
    const uint8_t *at = stream->answer + PREFIX_BYTES + 1;
    size_t header_size = take_varint(&at);
    if (header_size > ANSWER_BYTES_KEPT / 2)
        errx(1, "an answer has a header of %zu bytes", header_size);
    for (const uint8_t *end = at + header_size; at < end;) {
        int field = take_varint(&at) >> 3;
        uint64_t number = take_varint(&at);
        if (field == HEADER_REVISION)
            stream->revision = number;
    }
    if (take_varint(&at) != TXN_SUCCEEDED << 3 || !take_varint(&at))
        errx(1, "a comparison has failed");
}

static int on_close(nghttp2_session *session, int32_t id, uint32_t code, void *unused)
{
    (void)code, (void)unused;
    struct stream *stream = nghttp2_session_get_stream_user_data(session, id);
    if (stream->status || stream->received <= PREFIX_BYTES + (call == GET ? value.size : 0))
        errx(1, "a call has ended with status %d and %zu bytes", stream->status, stream->received);
    if (call == TXN)
        check_transaction(stream);
    open_calls--;
    answered_calls++;
    if (!is_stopping)
        begin_call(session, stream);
    return 0;
}

static void write_all(int fd, const uint8_t *data, size_t size)
{
    for (ssize_t written; size; data += written, size -= written)
        if ((written = write(fd, data, size)) < 0)
            err(1, "write");
}

/* Frames are collected, because one write for each would cost more than the servers need for a call. */
static void flush(nghttp2_session *session, int fd)
{
    static uint8_t buffer[BUFFER_BYTES + FRAME_BYTES_MAX];
    const uint8_t *frame;
    size_t used = 0;
    for (ssize_t size; (size = nghttp2_session_mem_send(session, &frame)) > 0;) {
        memcpy(buffer + used, frame, size);
        used += size;
        if (used >= BUFFER_BYTES) {
            write_all(fd, buffer, used);
            used = 0;
        }
    }
    write_all(fd, buffer, used);
}

static nghttp2_session *open_session(void)
{
    nghttp2_session_callbacks *callbacks;
    nghttp2_session *session;
    nghttp2_settings_entry window = {NGHTTP2_SETTINGS_INITIAL_WINDOW_SIZE, WINDOW_BYTES};
    if (nghttp2_session_callbacks_new(&callbacks))
        errx(1, "out of memory");
    nghttp2_session_callbacks_set_on_header_callback(callbacks, on_header);
    nghttp2_session_callbacks_set_on_data_chunk_recv_callback(callbacks, on_data);
    nghttp2_session_callbacks_set_on_stream_close_callback(callbacks, on_close);
    if (nghttp2_session_client_new(&session, callbacks, NULL))
        errx(1, "out of memory");
    nghttp2_session_callbacks_del(callbacks);
    nghttp2_submit_settings(session, 0, &window, 1);
    nghttp2_session_set_local_window_size(session, 0, 0, WINDOW_BYTES);
    return session;
}

static int open_socket(const char *address, int port)
{
    struct sockaddr_in server = {.sin_family = AF_INET, .sin_port = htons(port), .sin_addr = {inet_addr(address)}};
    int fd = socket(AF_INET, SOCK_STREAM, 0), on = 1;
    if (connect(fd, (struct sockaddr *)&server, sizeof server))
        err(1, "cannot connect to %s", authority);
    setsockopt(fd, IPPROTO_TCP, TCP_NODELAY, &on, sizeof on);
    return fd;
}

static void receive(nghttp2_session *session, int fd)
{
    static uint8_t buffer[BUFFER_BYTES];
    ssize_t size = read(fd, buffer, sizeof buffer);
    if (size <= 0 || nghttp2_session_mem_recv(session, buffer, size) < 0)
        errx(1, "the connection is lost");
}

int main(int count, char **words)
{
    while (count == 9 && call < CALLS && strcmp(words[3], NAMES[call]))
        call++;
    if (count != 9 || call == CALLS || !(keys = atoi(words[4])))
        errx(2, "usage: client ADDRESS PORT put|get|txn KEYS VALUE_BYTES CONNECTIONS IN_FLIGHT SECONDS");
    snprintf(authority, sizeof authority, "%s:%s", words[1], words[2]);
    value.size = atoi(words[5]);
    value.data = allocate(value.size);
    size_t request_bytes_max = value.size + FIELDS_BYTES_MAX;
    inner.data = allocate(request_bytes_max);
    outer.data = allocate(request_bytes_max);
    int connections = atoi(words[6]), in_flight = atoi(words[7]);
    nghttp2_session **sessions = allocate(connections * sizeof *sessions);
    struct pollfd *sockets = allocate(connections * sizeof *sockets);
    for (int at = 0; at < connections; at++) {
        sockets[at] = (struct pollfd){.fd = open_socket(words[1], atoi(words[2])), .events = POLLIN};
        sessions[at] = open_session();
    }

    double began = now(), until = began + atof(words[8]);
    for (int number = 0; number < connections * in_flight; number++) {
        struct stream *stream = allocate(sizeof *stream);
        stream->number = number;
        stream->request.data = allocate(request_bytes_max);
        begin_call(sessions[number % connections], stream);
    }
    for (int at = 0; at < connections; at++)
        flush(sessions[at], sockets[at].fd);
    while (open_calls) {
        if (poll(sockets, connections, TIMEOUT_MILLISECONDS) <= 0)
            errx(1, "the server does not answer");
        is_stopping = now() > until;
        for (int at = 0; at < connections; at++) {
            if (sockets[at].revents) {
                receive(sessions[at], sockets[at].fd);
                flush(sessions[at], sockets[at].fd);
            }
        }
    }
    printf("%ld %f\n", answered_calls, now() - began);
    return 0;
}
