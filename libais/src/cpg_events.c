/* CPG event dispatch, and reassembly of fragmented messages. */
#include "cpg_handle.h"

#include <stdlib.h>
#include <string.h>

#include "ipc_protocol.h"

/* Size limits for one reassembled message and for all incomplete ones. A message beyond either is dropped. */
#define MESSAGE_BYTES_MAX (512u * 1024 * 1024)
#define UNFINISHED_BYTES_MAX (1024u * 1024 * 1024)

/* An incomplete message: a DELIVER event header followed by the data received so far. */
struct cpg_fragments {
    struct cpg_fragments *next;
    struct deliver_event *event;
    size_t received;
};

/* ------------------------------------------------------------------ fragments */

static struct cpg_fragments **find_sender(struct cpg_handle *h, uint32_t nodeid, uint32_t pid)
{
    struct cpg_fragments **at = &h->fragments;

    while (*at != NULL && ((*at)->event->nodeid != nodeid || (*at)->event->pid != pid))
        at = &(*at)->next;
    return at;
}

static void drop_message(struct cpg_fragments **at)
{
    struct cpg_fragments *gone = *at;

    if (gone == NULL)
        return;
    *at = gone->next;
    free(gone->event);
    free(gone);
}

void cpg_free_fragments(struct cpg_handle *h)
{
    while (h->fragments != NULL)
        drop_message(&h->fragments);
}

static void begin_message(struct cpg_handle *h, const struct partial_deliver_event *first)
{
    struct cpg_fragments *message;
    size_t unfinished = first->msglen;

    for (message = h->fragments; message != NULL; message = message->next)
        unfinished += message->event->msglen;
    if (first->msglen > MESSAGE_BYTES_MAX || unfinished > UNFINISHED_BYTES_MAX)
        return;
    message = calloc(1, sizeof *message);
    if (message == NULL)
        return;
    message->event = malloc(sizeof *message->event + first->msglen);
    if (message->event == NULL) {
        free(message);
        return;
    }
    *message->event = (struct deliver_event){.id = CPG_EVENT_DELIVER,
                                             .group_length = first->group_length,
                                             .msglen = first->msglen,
                                             .nodeid = first->nodeid,
                                             .pid = first->pid};
    memcpy(message->event->group, first->group, sizeof first->group);
    message->next = h->fragments;
    h->fragments = message;
}

/* Add a fragment. Return the whole message as a DELIVER event if it is now complete, otherwise NULL. */
static struct deliver_event *add_fragment(struct cpg_handle *h, const struct partial_deliver_event *part,
                                          size_t size)
{
    struct cpg_fragments **at = find_sender(h, part->nodeid, part->pid);
    struct deliver_event *whole;

    if (part->type == PARTIAL_TYPE_FIRST) {
        drop_message(at); /* the sender was interrupted and has started again */
        begin_message(h, part);
        at = find_sender(h, part->nodeid, part->pid);
    }
    if (*at == NULL)
        return NULL;
    if (part->fraglen > size - sizeof *part || part->fraglen > (*at)->event->msglen - (*at)->received) {
        drop_message(at);
        return NULL;
    }
    memcpy((char *)((*at)->event + 1) + (*at)->received, part + 1, part->fraglen);
    (*at)->received += part->fraglen;
    if (part->type != PARTIAL_TYPE_LAST)
        return NULL;
    whole = (*at)->received == (*at)->event->msglen ? (*at)->event : NULL;
    if (whole != NULL)
        (*at)->event = NULL;
    drop_message(at);
    return whole;
}

static int counts_fit(const struct confchg_event *event, size_t size)
{
    uint64_t entries =
        (uint64_t)event->member_list_entries + event->left_list_entries + event->joined_list_entries;

    return size >= sizeof *event && entries <= (size - sizeof *event) / sizeof(struct address);
}

static void drop_messages_of_departed(struct cpg_handle *h, const struct confchg_event *event, size_t size)
{
    const struct address *left = (const struct address *)(event + 1) + event->member_list_entries;

    if (h->fragments == NULL || !counts_fit(event, size))
        return;
    for (uint32_t i = 0; i < event->left_list_entries; i++)
        drop_message(find_sender(h, left[i].nodeid, left[i].pid));
}

int cpg_collect_fragments(void *context, void **event, size_t *size)
{
    const struct response_header *head = *event;
    struct deliver_event *whole;

    if (*size >= sizeof(struct confchg_event) && head->id == CPG_EVENT_CONFCHG)
        drop_messages_of_departed(context, *event, *size);
    if (head->id != CPG_EVENT_PARTIAL_DELIVER)
        return 1;
    if (*size < sizeof(struct partial_deliver_event))
        return 0;
    whole = add_fragment(context, *event, *size);
    if (whole == NULL)
        return 0;
    *event = whole;
    *size = sizeof *whole + whole->msglen;
    return 1;
}

/* ------------------------------------------------------------------ callbacks */

static void name_of(struct cpg_name *name, uint32_t length, const uint8_t *value)
{
    name->length = length < CPG_MAX_NAME_LENGTH ? length : CPG_MAX_NAME_LENGTH;
    memcpy(name->value, value, CPG_MAX_NAME_LENGTH);
}

static int on_deliver(struct cpg_handle *h, struct deliver_event *event, size_t size)
{
    struct cpg_name group;

    if (size < sizeof *event || event->msglen > size - sizeof *event)
        return 0;
    name_of(&group, event->group_length, event->group);
    if (h->model.cpg_deliver_fn != NULL)
        h->model.cpg_deliver_fn(h->object.handle, &group, event->nodeid, event->pid, event + 1,
                                event->msglen);
    return 1;
}

/* The member, left and joined lists follow the event. They are converted in place to struct cpg_address. */
static int on_confchg(struct cpg_handle *h, struct confchg_event *event, size_t size)
{
    uint32_t members, left, joined;
    struct cpg_address *list = (struct cpg_address *)(event + 1);
    struct cpg_name group;

    if (size < sizeof *event || !counts_fit(event, size))
        return 0;
    members = event->member_list_entries;
    left = event->left_list_entries;
    joined = event->joined_list_entries;
    name_of(&group, event->group_length, event->group);
    for (size_t i = 0; i < (size_t)members + left + joined; i++) {
        struct address wide;
        struct cpg_address narrow;

        memcpy(&wide, (char *)(event + 1) + i * sizeof wide, sizeof wide);
        narrow = (struct cpg_address){wide.nodeid, wide.pid, wide.reason};
        memcpy((char *)(event + 1) + i * sizeof narrow, &narrow, sizeof narrow);
    }
    if (h->model.cpg_confchg_fn != NULL)
        h->model.cpg_confchg_fn(h->object.handle, &group, list, members, list + members, left,
                                list + members + left, joined);
    return 1;
}

static int on_totem_confchg(struct cpg_handle *h, const struct totem_confchg_event *event, size_t size)
{
    const struct cpg_ring_id ring = {event->ring_nodeid, event->ring_seq};
    const uint32_t *members = (const uint32_t *)((const char *)event + CPG_TOTEM_CONFCHG_LIST_OFFSET);

    if (size < sizeof *event ||
        event->member_list_entries > (size - CPG_TOTEM_CONFCHG_LIST_OFFSET) / sizeof *members)
        return 0;
    if (h->model.cpg_totem_confchg_fn != NULL)
        h->model.cpg_totem_confchg_fn(h->object.handle, ring, event->member_list_entries, members);
    return 1;
}

static int on_event(void *context, const void *event, size_t size)
{
    switch (((const struct response_header *)event)->id) {
    case CPG_EVENT_DELIVER:
        return on_deliver(context, (struct deliver_event *)event, size);
    case CPG_EVENT_CONFCHG:
        return on_confchg(context, (struct confchg_event *)event, size);
    case CPG_EVENT_TOTEM_CONFCHG:
        return on_totem_confchg(context, event, size);
    default:
        return 0;
    }
}

cs_error_t cpg_dispatch(cpg_handle_t handle, cs_dispatch_flags_t dispatch_types)
{
    struct cpg_handle *h = cpg_handle_get(handle);
    SaAisErrorT result;

    if (h == NULL)
        return CS_ERR_BAD_HANDLE;
    pthread_cleanup_push(ais_handle_put, h);
    result = ais_dispatch_cs(h->connection, (int)dispatch_types, on_event, h);
    pthread_cleanup_pop(1);
    return (cs_error_t)result;
}
