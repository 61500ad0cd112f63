/* Deadlines, connection state, disconnecting, and connections inherited across fork(). */
#define _GNU_SOURCE
#include "connection.h"

#include <errno.h>
#include <fcntl.h>
#include <limits.h>
#include <signal.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/socket.h>
#include <time.h>
#include <unistd.h>

#include "fork.h"

/* A daemon that has exited may take a moment to disappear from the process table. */
#define EXIT_CHECKS 4
#define EXIT_CHECK_INTERVAL_NS 10000000L

static pthread_mutex_t all_lock = PTHREAD_MUTEX_INITIALIZER;
static struct ais_connection *all;

SaTimeT ais_now(void)
{
    struct timespec now;

    clock_gettime(CLOCK_MONOTONIC, &now);
    return (SaTimeT)now.tv_sec * (SaTimeT)SA_TIME_ONE_SECOND + now.tv_nsec;
}

SaTimeT ais_deadline(SaTimeT timeout)
{
    SaTimeT now = ais_now();

    if (timeout >= SA_TIME_MAX - now)
        return SA_TIME_MAX;
    return timeout <= 0 ? now : now + timeout;
}

/* Return the milliseconds until the deadline, rounded up so that callers do not spin in the last one. */
int ais_ms_left(SaTimeT deadline, int at_most)
{
    SaTimeT left;

    if (deadline == SA_TIME_MAX)
        return at_most;
    left = (deadline - ais_now() + 999999) / 1000000;
    return left <= 0 ? 0 : left < at_most ? (int)left : at_most;
}

SaAisErrorT ais_usable(const struct ais_connection *c)
{
    return __atomic_load_n(&c->state, __ATOMIC_ACQUIRE) == AIS_OPEN ? SA_AIS_OK : SA_AIS_ERR_BAD_HANDLE;
}

SaAisErrorT ais_gone(const struct ais_connection *c)
{
    return ais_usable(c) == SA_AIS_OK ? SA_AIS_ERR_LIBRARY : SA_AIS_ERR_BAD_HANDLE;
}

int ais_has_hung_up(const struct ais_connection *c)
{
    struct pollfd check = {.fd = c->fd};
    int cancel_state, ready;

    pthread_setcancelstate(PTHREAD_CANCEL_DISABLE, &cancel_state);
    ready = poll(&check, 1, 0);
    pthread_setcancelstate(cancel_state, NULL);
    return ready > 0 && (check.revents & (POLLHUP | POLLERR | POLLNVAL)) != 0;
}

SaAisErrorT ais_ring_error(int64_t code)
{
    switch (code) {
    case 0:
        return SA_AIS_OK;
    case -EAGAIN:
        return SA_AIS_ERR_TRY_AGAIN;
    case -EMSGSIZE:
        return SA_AIS_ERR_INVALID_PARAM;
    default:
        return SA_AIS_ERR_LIBRARY;
    }
}

int ais_fd(const struct ais_connection *c)
{
    return c->fd;
}

size_t ais_message_max(const struct ais_connection *c)
{
    return c->message_max;
}

/* Wait until both directions of the socket are shut, which poll() reports whatever it is asked for. */
static void await_hang_up(const struct ais_connection *c, SaTimeT deadline)
{
    struct pollfd check = {.fd = c->fd};
    int cancel_state;

    pthread_setcancelstate(PTHREAD_CANCEL_DISABLE, &cancel_state);
    while (poll(&check, 1, ais_ms_left(deadline, INT_MAX)) < 0 && errno == EINTR)
        ;
    pthread_setcancelstate(cancel_state, NULL);
}

void ais_shut_and_wait(struct ais_connection *c, SaTimeT timeout)
{
    int open = AIS_OPEN;

    if (!__atomic_compare_exchange_n(&c->state, &open, AIS_SHUT, 0, __ATOMIC_ACQ_REL, __ATOMIC_ACQUIRE))
        return;
    c->hung_up = ais_has_hung_up(c);
    (void)ipc_ring_wake(c->response);
    if (timeout > 0 && shutdown(c->fd, SHUT_WR) == 0)
        await_hang_up(c, ais_deadline(timeout));
    (void)shutdown(c->fd, SHUT_RDWR); /* this wakes the threads that poll the socket */
}

void ais_shut(struct ais_connection *c)
{
    ais_shut_and_wait(c, 0);
}

static int server_is_dead(const struct ais_connection *c)
{
    const struct timespec interval = {.tv_nsec = EXIT_CHECK_INTERVAL_NS};

    if (!c->hung_up || c->server <= 0)
        return 0;
    for (int check = 0; check < EXIT_CHECKS; check++) {
        if (check > 0)
            (void)nanosleep(&interval, NULL);
        if (kill(c->server, 0) != 0)
            return errno == ESRCH;
    }
    return 0;
}

/* Close the rings. If the daemon is dead, also remove its files, because no other process would. */
static void close_rings(struct ais_connection *c)
{
    int unlink_files = server_is_dead(c);
    char directory[PATH_MAX];

    snprintf(directory, sizeof directory, "%s", ipc_ring_path(c->request));
    ipc_ring_close(c->request, unlink_files);
    ipc_ring_close(c->response, unlink_files);
    ipc_ring_close(c->event, unlink_files);
    if (unlink_files) {
        char *end = strrchr(directory, '/');

        if (end != NULL)
            *end = 0;
        (void)rmdir(directory);
    }
}

void ais_disconnect(struct ais_connection *c)
{
    pthread_mutex_lock(&all_lock);
    if (c->previous != NULL)
        c->previous->next = c->next;
    else
        all = c->next;
    if (c->next != NULL)
        c->next->previous = c->previous;
    pthread_mutex_unlock(&all_lock);
    ais_shut(c);
    if (c->state != AIS_FOREIGN) {
        close(c->fd);
        ais_timed_lock_destroy(&c->calling);
        pthread_mutex_destroy(&c->send_lock);
        pthread_mutex_destroy(&c->event_lock);
        for (struct ais_kept_event *event = c->first_kept, *next; event != NULL; event = next) {
            next = event->next;
            free(event);
        }
    }
    close_rings(c);
    free(c);
}

void ais_connections_lock(void)
{
    pthread_mutex_lock(&all_lock);
}

void ais_connections_unlock(void)
{
    pthread_mutex_unlock(&all_lock);
}

/* Put an unconnected socket in a descriptor's place, because libev aborts if a watched one is closed. */
static void replace_socket(int fd)
{
    int unconnected;

    close(fd); /* first, so that a process at its limit of descriptors has a free one */
    unconnected = socket(AF_UNIX, SOCK_STREAM | SOCK_NONBLOCK | SOCK_CLOEXEC, 0);
    if (unconnected >= 0 && unconnected != fd) {
        (void)dup3(unconnected, fd, O_CLOEXEC);
        close(unconnected);
    }
}

/* Close inherited sockets in a child process: an open copy would hide the parent's exit from the daemon. */
void ais_connections_disown(void)
{
    for (struct ais_connection *c = all; c != NULL; c = c->next) {
        if (c->state != AIS_FOREIGN)
            replace_socket(c->fd);
        c->state = AIS_FOREIGN;
        c->hung_up = 0;
    }
}

void ais_connection_register(struct ais_connection *c)
{
    (void)ais_process();
    pthread_mutex_lock(&all_lock);
    c->next = all;
    if (all != NULL)
        all->previous = c;
    all = c;
    pthread_mutex_unlock(&all_lock);
}
