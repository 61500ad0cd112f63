/* A switch whose cables delay, limit and lose packets. It needs no netem. See tests/harness/lines.py.
 *
 *     relay portNODE.LINK...
 *
 * A line on standard input sets one direction of a cable:
 *
 *     PORT IS_TOWARDS_NODE DELAY LOSS BYTES_PER_SECOND QUEUE_BYTES SHORTEST_DROPPED LONGEST_DROPPED
 *
 * Every line is answered with the counters. The relay exits at the end of its input.
 *
 * Libraries: m
 */
#define _GNU_SOURCE
#include <arpa/inet.h>
#include <err.h>
#include <linux/if_ether.h>
#include <linux/if_packet.h>
#include <math.h>
#include <net/if.h>
#include <poll.h>
#include <sched.h>
#include <stdbool.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/socket.h>
#include <time.h>
#include <unistd.h>

enum {
    PORTS_MAX = 32,
    PACKET_MAX = 70000,
    READ_AT_ONCE = 64,
    SOCKET_BUFFER = 64 << 20,
    OFFLOAD_SIZE = 10, /* the virtio header, which says that a checksum is still to be computed */
};

struct packet {
    struct packet *next;
    double due;
    int size;
    unsigned char data[];
};

/* One direction of a cable. It keeps the order of its packets. */
struct wire {
    double delay, loss, rate, queue;
    int shortest_dropped, longest_dropped;
    double free_at;
    struct packet *first, *last;
};

struct port {
    int fd, link;
    unsigned char address[ETH_ALEN];
    struct wire from_node, to_node;
};

static struct port ports[PORTS_MAX];
static int port_count;
static long passed, lost, overflowed;

static double seconds_of(struct timespec time)
{
    return time.tv_sec + time.tv_nsec / 1e9;
}

static double now(void)
{
    struct timespec time;
    clock_gettime(CLOCK_REALTIME, &time); /* the clock of the sockets' timestamps */
    return seconds_of(time);
}

/* Put a copy of a packet on a wire, unless it is lost. ARP is never lost, because it retries too slowly. */
static void enter(struct wire *wire, const unsigned char *data, int size, double at)
{
    const struct ethhdr *header = (const struct ethhdr *)(data + OFFLOAD_SIZE);
    int length = size - OFFLOAD_SIZE;
    int ip_length = length - ETH_HLEN;
    bool is_arp = header->h_proto == htons(ETH_P_ARP);
    bool is_dropped = wire->shortest_dropped <= ip_length && ip_length <= wire->longest_dropped;
    if (!is_arp && (is_dropped || drand48() < wire->loss)) {
        lost++;
        return;
    }
    if (wire->rate) {
        double begins_at = fmax(at, wire->free_at);
        if (!is_arp && (begins_at - at) * wire->rate + length > wire->queue) {
            overflowed++;
            return;
        }
        at = wire->free_at = begins_at + length / wire->rate;
    }
    struct packet *packet = malloc(sizeof *packet + size);
    if (!packet)
        err(1, "malloc");
    *packet = (struct packet){.due = at + wire->delay, .size = size};
    memcpy(packet->data, data, size);
    *(wire->first ? &wire->last->next : &wire->first) = packet;
    wire->last = packet;
}

static double due_of(const struct wire *wire)
{
    return wire->first ? wire->first->due : INFINITY;
}

static struct packet *take(struct wire *wire)
{
    struct packet *packet = wire->first;
    wire->first = packet->next;
    return packet;
}

/* The kernel's timestamps keep a late relay from turning a steady stream into a burst. */
static void receive(struct port *port)
{
    static unsigned char data[PACKET_MAX];
    for (int count = 0; count < READ_AT_ONCE; count++) {
        struct timespec stamp;
        _Alignas(struct cmsghdr) char control[CMSG_SPACE(sizeof stamp)];
        struct iovec part = {data, sizeof data};
        struct msghdr message = {
            .msg_iov = &part, .msg_iovlen = 1, .msg_control = control, .msg_controllen = sizeof control};
        int size = recvmsg(port->fd, &message, 0);
        if (size < OFFLOAD_SIZE + ETH_HLEN)
            return;
        memcpy(&stamp, CMSG_DATA((struct cmsghdr *)control), sizeof stamp);
        memcpy(port->address, data + OFFLOAD_SIZE + ETH_ALEN, ETH_ALEN);
        enter(&port->from_node, data, size, seconds_of(stamp));
    }
}

/* Pass a packet to the port with its destination, or else to all other ports of its link. */
static void forward(const struct port *source, const struct packet *packet)
{
    const struct port *known = NULL;
    for (struct port *port = ports; port < ports + port_count; port++)
        if (!memcmp(port->address, packet->data + OFFLOAD_SIZE, ETH_ALEN))
            known = port;
    for (struct port *port = ports; port < ports + port_count; port++)
        if (port != source && port->link == source->link && (!known || port == known))
            enter(&port->to_node, packet->data, packet->size, packet->due);
}

/* Move the packets that are due, oldest first. Return when the next one is due. */
static double advance(void)
{
    for (double until = now();;) {
        struct port *next = ports;
        double due = INFINITY;
        for (struct port *port = ports; port < ports + port_count; port++) {
            double own = fmin(due_of(&port->from_node), due_of(&port->to_node));
            if (own < due) {
                due = own;
                next = port;
            }
        }
        if (due > until)
            return due;
        bool has_arrived = due == due_of(&next->to_node);
        struct packet *packet = take(has_arrived ? &next->to_node : &next->from_node);
        if (has_arrived)
            passed += send(next->fd, packet->data, packet->size, 0) > 0;
        else
            forward(next, packet);
        free(packet);
    }
}

static void obey(const char *line)
{
    int number, is_towards_node, used;
    if (sscanf(line, "%d %d%n", &number, &is_towards_node, &used) == 2) {
        if (number < 0 || number >= port_count)
            errx(1, "there is no port %d", number);
        struct wire *wire = is_towards_node ? &ports[number].to_node : &ports[number].from_node;
        if (sscanf(line + used, "%lf %lf %lf %lf %d %d", &wire->delay, &wire->loss, &wire->rate, &wire->queue,
                   &wire->shortest_dropped, &wire->longest_dropped) != 6)
            errx(1, "malformed command: %s", line);
    }
    printf("%ld %ld %ld\n", passed, lost, overflowed);
    fflush(stdout);
}

static void set_option(int fd, int level, int name, int value)
{
    if (setsockopt(fd, level, name, &value, sizeof value))
        err(1, "socket option %d", name);
}

static void open_port(struct port *port, const char *name)
{
    struct sockaddr_ll address = {
        .sll_family = AF_PACKET, .sll_protocol = htons(ETH_P_ALL), .sll_ifindex = if_nametoindex(name)};
    if (!address.sll_ifindex || sscanf(name, "port%*d.%d", &port->link) != 1)
        errx(1, "%s is no port of a test network", name);
    port->fd = socket(AF_PACKET, SOCK_RAW | SOCK_NONBLOCK, 0);
    set_option(port->fd, SOL_PACKET, PACKET_VNET_HDR, 1);
    set_option(port->fd, SOL_PACKET, PACKET_IGNORE_OUTGOING, 1);
    set_option(port->fd, SOL_SOCKET, SO_TIMESTAMPNS, 1);
    set_option(port->fd, SOL_SOCKET, SO_RCVBUFFORCE, SOCKET_BUFFER);
    set_option(port->fd, SOL_SOCKET, SO_SNDBUFFORCE, SOCKET_BUFFER);
    if (bind(port->fd, (struct sockaddr *)&address, sizeof address))
        err(1, "%s", name);
}

int main(int argc, char **argv)
{
    struct pollfd polled[PORTS_MAX + 1];
    port_count = argc - 1;
    if (port_count > PORTS_MAX)
        errx(1, "at most %d ports", PORTS_MAX);
    for (int number = 0; number < port_count; number++) {
        open_port(&ports[number], argv[number + 1]);
        polled[number] = (struct pollfd){.fd = ports[number].fd, .events = POLLIN};
    }
    polled[port_count] = (struct pollfd){.fd = STDIN_FILENO, .events = POLLIN};
    srand48(getpid());
    /* While the relay waits for a processor, all links are down. Without the privilege, it is only less exact. */
    sched_setscheduler(0, SCHED_RR, &(struct sched_param){sched_get_priority_max(SCHED_RR)});
    for (;;) {
        double due = advance();
        double wait = fmin(fmax(due - now(), 0), 0.5);
        ppoll(polled, port_count + 1, &(struct timespec){0, wait * 1e9}, NULL);
        for (int number = 0; number < port_count; number++)
            if (polled[number].revents)
                receive(&ports[number]);
        if (polled[port_count].revents) {
            char line[256];
            if (!fgets(line, sizeof line, stdin))
                return 0;
            obey(line);
        }
    }
}
