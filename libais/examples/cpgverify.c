/*
 * Multicasts messages of random size and content, each with a hash of its data, and verifies the hash of every
 * message that it receives. Run it on several nodes at once. It exits with status 1 at the first damaged message.
 *
 *     cc -O2 $(python3 -m libais --cflags) -o cpgverify cpgverify.c $(python3 -m libais --libs cpg)
 *     ./cpgverify [MESSAGES]
 *
 * Without a number of messages, it runs until it is interrupted.
 */
#include <arpa/inet.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <time.h>
#include <unistd.h>

#include <corosync/cpg.h>

#include "group.h"

/* Most messages are longer than a frame, so that fragmentation is verified too. */
#define DATA_MAX 100000

static unsigned int own_nodeid;
static unsigned long own_delivered;

/* Return the 32-bit FNV-1a hash of the data. */
static uint32_t hash_of(const unsigned char *data, size_t size)
{
    uint32_t hash = 2166136261u;

    for (size_t i = 0; i < size; i++)
        hash = (hash ^ data[i]) * 16777619u;
    return hash;
}

/* A message is the hash in network byte order, followed by the data. */
static void on_message(cpg_handle_t handle, const struct cpg_name *group, uint32_t nodeid, uint32_t pid,
                       void *message, size_t size)
{
    uint32_t hash = 0;

    (void)handle, (void)group;
    if (size >= sizeof hash)
        memcpy(&hash, message, sizeof hash);
    if (size < sizeof hash || ntohl(hash) != hash_of((unsigned char *)message + sizeof hash, size - sizeof hash)) {
        fprintf(stderr, "node %u pid %u: a message of %zu bytes does not match its hash\n", nodeid, pid, size);
        exit(1);
    }
    printf("node %u pid %u: %zu bytes, hash %08x verified\n", nodeid, pid, size, ntohl(hash));
    own_delivered += nodeid == own_nodeid && pid == (uint32_t)getpid();
}

static void send_random(cpg_handle_t handle)
{
    static unsigned char data[DATA_MAX];
    size_t size = 1 + (size_t)rand() % DATA_MAX;
    uint32_t hash;
    struct iovec parts[] = {{&hash, sizeof hash}, {data, size}};
    cs_error_t result;

    for (size_t i = 0; i < size; i++)
        data[i] = (unsigned char)rand();
    hash = htonl(hash_of(data, size));
    while ((result = cpg_mcast_joined(handle, CPG_TYPE_AGREED, parts, 2)) == CS_ERR_TRY_AGAIN)
        dispatch_pending(handle);
    need("send", result);
}

int main(int argc, char **argv)
{
    cpg_callbacks_t callbacks = {.cpg_deliver_fn = on_message};
    struct cpg_name group = group_name("cpgverify");
    char *rest = "";
    long messages = argc > 1 ? strtol(argv[1], &rest, 10) : 0;
    cpg_handle_t handle;

    if (argc > 2 || (argc == 2 && (messages < 1 || *rest != '\0'))) {
        fprintf(stderr, "usage: cpgverify [MESSAGES], where MESSAGES is a positive number\n");
        return 2;
    }
    setvbuf(stdout, NULL, _IOLBF, 0);
    handle = join(&group, &callbacks);
    need("node id", cpg_local_get(handle, &own_nodeid));
    srand((unsigned int)time(NULL) ^ own_nodeid ^ ((unsigned int)getpid() << 8));
    for (unsigned long sent = 0; messages == 0 || sent < (unsigned long)messages;) {
        send_random(handle);
        sent++;
        while (own_delivered < sent)
            need("dispatch", cpg_dispatch(handle, CS_DISPATCH_ONE));
    }
    need("finalize", cpg_finalize(handle));
    return 0;
}
