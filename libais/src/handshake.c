/* Connecting to the daemon: open its socket, exchange one request and response, and map three
 * rings. */
#define _GNU_SOURCE
#include "connection.h"

#include <errno.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/socket.h>
#include <sys/un.h>
#include <unistd.h>

#include "cpg_protocol.h"
#include "ipc_protocol.h"

/* The message size that all of corosync's libraries request. */
#define MESSAGE_BYTES_REQUESTED (1024 * 1024)
#define MESSAGE_BYTES_MAX (16 * 1024 * 1024)

static SaAisErrorT error_from_errno(int code)
{
    switch (code) {
    case EAGAIN:
        return SA_AIS_ERR_TRY_AGAIN;
    case EACCES:
        return SA_AIS_ERR_ACCESS;
    case ENOSYS:
        return SA_AIS_ERR_NOT_SUPPORTED;
    case EMFILE:
    case ENFILE:
    case ENOMEM:
    case ENOBUFS:
    case ENOSPC:
        return SA_AIS_ERR_NO_RESOURCES;
    default:
        return SA_AIS_ERR_LIBRARY;
    }
}

static int dial(int fd, const struct sockaddr_un *address)
{
    int result;

    do
        result = connect(fd, (const struct sockaddr *)address, sizeof *address);
    while (result != 0 && errno == EINTR);
    return result;
}

/* Try file system sockets first if libqb's marker file exists; see ipc/addresses.py. */
static int dial_path(int fd, const char *service)
{
    static const char *const directories[] = {"/run", "/tmp"};
    struct sockaddr_un address = {.sun_family = AF_UNIX};

    if (access("/etc/libqb/force-filesystem-sockets", F_OK) != 0)
        return -1;
    for (size_t i = 0; i < sizeof directories / sizeof *directories; i++) {
        snprintf(address.sun_path, sizeof address.sun_path, "%s/%s", directories[i], service);
        if (dial(fd, &address) == 0)
            return 0;
    }
    return -1;
}

const char *ais_socket_directory(void)
{
    const char *directory = secure_getenv("AISEXEC_SOCKET_DIR");

    return directory != NULL ? directory : "";
}

/* Try no other address after a failure: a test must never reach the machine's daemon. */
static SaAisErrorT dial_in(int fd, const char *directory, const char *service, SaAisErrorT absent)
{
    struct sockaddr_un address = {.sun_family = AF_UNIX};
    int length = snprintf(address.sun_path, sizeof address.sun_path, "%s/%s", directory, service);

    if (length < 0 || (size_t)length >= sizeof address.sun_path)
        return SA_AIS_ERR_LIBRARY;
    if (dial(fd, &address) == 0)
        return SA_AIS_OK;
    /* A daemon removes its sockets when it stops. */
    return errno == ECONNREFUSED || errno == ENOENT ? absent : error_from_errno(errno);
}

static SaAisErrorT open_socket(int *fd, const char *directory, const char *service, SaAisErrorT absent)
{
    struct sockaddr_un address = {.sun_family = AF_UNIX};

    *fd = socket(AF_UNIX, SOCK_STREAM | SOCK_NONBLOCK | SOCK_CLOEXEC, 0);
    if (*fd < 0)
        return error_from_errno(errno);
    if (*directory != 0)
        return dial_in(*fd, directory, service, absent);
    /* The name is padded with NULs to the full length, and the padding is part of the address. */
    strncpy(address.sun_path + 1, service, sizeof address.sun_path - 2);
    if (dial_path(*fd, service) == 0 || dial(*fd, &address) == 0)
        return SA_AIS_OK;
    return errno == ECONNREFUSED ? absent : error_from_errno(errno);
}

static SaAisErrorT receive_response(int fd, struct connect_response *response)
{
    size_t received = 0;

    while (received < sizeof *response) {
        struct pollfd look = {.fd = fd, .events = POLLIN};
        ssize_t more = recv(fd, (char *)response + received, sizeof *response - received, 0);

        if (more > 0)
            received += (size_t)more;
        else if (more == 0 || (errno != EAGAIN && errno != EINTR))
            return SA_AIS_ERR_LIBRARY;
        else
            (void)poll(&look, 1, -1);
    }
    if (response->error != 0)
        return response->error == INT32_MIN ? SA_AIS_ERR_LIBRARY : error_from_errno(abs(response->error));
    if (response->connection_type != IPC_CONNECTION_TYPE_SHM)
        return SA_AIS_ERR_NOT_SUPPORTED;
    if (response->max_msg_size == 0 || response->max_msg_size > MESSAGE_BYTES_MAX)
        return SA_AIS_ERR_LIBRARY;
    return SA_AIS_OK;
}

static SaAisErrorT open_ring(ipc_ring **ring, uint8_t base[IPC_RING_NAME_SIZE], uint32_t message_max)
{
    int result;

    base[IPC_RING_NAME_SIZE - 1] = 0;
    result = ipc_ring_open(ring, (const char *)base, message_max);
    return result == 0 ? SA_AIS_OK : error_from_errno(-result);
}

static SaAisErrorT handshake(struct ais_connection *c, const char *service, struct connect_response *response)
{
    struct connect_request request = {
        .id = IPC_CONNECT_ID, .size = sizeof request, .max_msg_size = MESSAGE_BYTES_REQUESTED};
    struct ucred server;
    socklen_t size = sizeof server;
    SaAisErrorT result;

    if (send(c->fd, &request, sizeof request, MSG_NOSIGNAL) != (ssize_t)sizeof request)
        return SA_AIS_ERR_LIBRARY;
    result = receive_response(c->fd, response);
    if (result != SA_AIS_OK)
        return result;
    /* A daemon before release 1.11.0 lacks this mark, and requests that the library needs. corosync lacks it too,
     * but offers only CPG. */
    if (response->connection >> 32 != IPC_KEEPS_BACKLOGS && strcmp(service, CPG_SERVICE_NAME) != 0)
        return SA_AIS_ERR_VERSION;
    if (getsockopt(c->fd, SOL_SOCKET, SO_PEERCRED, &server, &size) == 0)
        c->server = server.pid;
    c->message_max = response->max_msg_size;
    result = open_ring(&c->request, response->request, response->max_msg_size);
    if (result == SA_AIS_OK)
        result = open_ring(&c->response, response->response, response->max_msg_size);
    if (result == SA_AIS_OK)
        result = open_ring(&c->event, response->event, response->max_msg_size);
    return result;
}

SaAisErrorT ais_connect(struct ais_connection **connection, const char *service, SaAisErrorT absent)
{
    return ais_connect_in(connection, ais_socket_directory(), service, absent);
}

SaAisErrorT ais_connect_in(struct ais_connection **connection, const char *directory, const char *service,
                           SaAisErrorT absent)
{
    struct ais_connection *c = calloc(1, sizeof *c);
    struct connect_response *response = calloc(1, sizeof *response);
    SaAisErrorT result = SA_AIS_ERR_NO_MEMORY;

    if (c != NULL && response != NULL) {
        result = open_socket(&c->fd, directory, service, absent);
        if (result == SA_AIS_OK) {
            result = handshake(c, service, response);
            /* A daemon that stops closes the socket without a refusal, and then removes the rings. */
            if (result == SA_AIS_ERR_LIBRARY && response->error == 0 && ais_has_hung_up(c))
                result = absent;
        }
        if (result != SA_AIS_OK) {
            ipc_ring_close(c->request, 0);
            ipc_ring_close(c->response, 0);
            if (c->fd >= 0)
                close(c->fd);
        }
    }
    free(response);
    if (result != SA_AIS_OK) {
        free(c);
        return result;
    }
    ais_timed_lock_init(&c->calling);
    pthread_mutex_init(&c->send_lock, NULL);
    pthread_mutex_init(&c->event_lock, NULL);
    ais_connection_register(c);
    *connection = c;
    return SA_AIS_OK;
}
