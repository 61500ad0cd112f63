/*
 * A fast path for the commands of command.py that resource agents call often, without starting Python:
 *
 *     command START.PY NAME ARGUMENT...
 *
 * On any unusual argument or failure it executes START.PY, which behaves the same and reports errors.
 */
#include <stdbool.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <unistd.h>

#include "amf_protocol.h"
#include "client.h"

#define NO_SUCH 105 /* Pacemaker's exit status for a missing object */
#define CALL_TIMEOUT (5 * (SaTimeT)SA_TIME_ONE_SECOND)
#define VERSION "2.1.5"

static char **python_argv; /* the command line for the Python fallback */

static _Noreturn void exec_python(void)
{
    const char *python = getenv("AISEXEC_PYTHON");

    fflush(stdout);
    python_argv[0] = (char *)(python != NULL && *python ? python : "python3");
    execvp(python_argv[0], python_argv);
    perror(python_argv[0]);
    _exit(127);
}

static const char *variable(const char *name)
{
    const char *value = getenv(name);

    return value != NULL ? value : "";
}

/* ------------------------------------------------------------------ option parsing */

enum option { NAME, VALUE, LIFETIME, NODE, TYPE, DEFAULT, PROMOTION, QUERY, DELETE, QUIET, IGNORED, IGNORED_VALUE, OPTIONS };

struct syntax {
    char letter;
    const char *word;
    enum option option;
};

static const struct syntax ATTRIBUTE[] = {
    {'n', "name", NAME}, {'v', "update", VALUE}, {'l', "lifetime", LIFETIME}, {'N', "node", NODE},
    {'U', "uname", NODE}, {'t', "type", TYPE}, {'d', "default", DEFAULT}, {'G', "query", QUERY},
    {'D', "delete", DELETE}, {'p', "promotion", PROMOTION}, {'q', "quiet", QUIET}, {'Q', "Quiet", QUIET},
    {'V', "verbose", IGNORED}, {'G', "get-value", QUERY}, {'D', "delete-attr", DELETE}, {0, NULL, OPTIONS},
};
static const struct syntax UPDATER[] = {
    {'n', "name", NAME}, {'U', "update", VALUE}, {'v', "value", VALUE}, {'B', "update-both", VALUE},
    {'N', "node", NODE}, {'d', "delay", IGNORED_VALUE}, {'Q', "query", QUERY}, {'D', "delete", DELETE},
    {'p', "private", IGNORED}, {'q', "quiet", QUIET}, {'V', "verbose", IGNORED}, {'l', "lifetime", IGNORED_VALUE},
    {0, NULL, OPTIONS},
};

static int has_value(enum option option)
{
    return option <= DEFAULT || option == IGNORED_VALUE;
}

static const struct syntax *find(const struct syntax *known, const char *word, size_t length)
{
    for (; known->word != NULL; known++)
        if (strlen(known->word) == length && memcmp(known->word, word, length) == 0)
            return known;
    exec_python();
}

static const struct syntax *find_letter(const struct syntax *known, char letter)
{
    for (; known->word != NULL; known++)
        if (known->letter == letter)
            return known;
    exec_python();
}

/* Parse one option, and its value if it has one. Return the remaining arguments. */
static char **parse_option(const struct syntax *known, char **words, const char **found)
{
    char *word = *words++;
    const char *value = NULL;
    const struct syntax *one;

    if (strncmp(word, "--", 2) == 0) {
        const char *equals = strchr(word, '=');

        one = find(known, word + 2, equals != NULL ? (size_t)(equals - word - 2) : strlen(word + 2));
        value = equals != NULL ? equals + 1 : NULL;
    } else {
        if (word[0] != '-' || word[1] == 0)
            exec_python();
        one = find_letter(known, word[1]);
        /* combined short options */
        if (word[2] != 0 && !has_value(one->option) && one->option != PROMOTION) {
            word[1] = '-';
            *--words = word + 1;
        } else if (word[2] != 0) {
            value = word + 2;
        }
    }
    if (value == NULL && has_value(one->option)) {
        if (*words == NULL)
            exec_python();
        value = *words++;
    } else if (value == NULL && one->option == PROMOTION && *words != NULL && (*words)[0] != '-') {
        value = *words++;
    }
    if (found[one->option] != NULL && has_value(one->option))
        exec_python(); /* the option is repeated */
    found[one->option] = value != NULL ? value : "";
    return words;
}

/* ------------------------------------------------------------------ requests to the daemon */

static struct ais_connection *connect_amf(void)
{
    struct ais_connection *connection;

    if (ais_connect(&connection, AMF_SERVICE_NAME, SA_AIS_ERR_LIBRARY) != SA_AIS_OK)
        exec_python();
    return connection;
}

static void set_name(SaNameT *name, const char *text)
{
    size_t length = strlen(text);

    if (length > SA_MAX_NAME_LENGTH)
        exec_python();
    name->length = (SaUint16T)length;
    memcpy(name->value, text, length);
}

/* Send an attribute request. Return the value (never freed), or NULL if a read finds no such attribute. */
static const char *call_attribute(enum attribute_operation what, enum scope scope, const char *name, const char *value, const char *node)
{
    struct amf_attribute_request request = {
        .id = AMF_REQUEST_ATTRIBUTE, .what = what, .scope = scope,
        .name_size = (uint32_t)strlen(name), .value_size = (uint32_t)strlen(value)};
    const struct iovec parts[] = {
        {&request, sizeof request}, {(void *)name, request.name_size}, {(void *)value, request.value_size}};
    const struct amf_text_response *response;
    const void *answer;
    char *text;
    size_t size;
    SaAisErrorT result;

    set_name(&request.node, node);
    result = ais_call_begin(connect_amf(), parts, 3, CALL_TIMEOUT, &answer, &size);
    if (result == SA_AIS_ERR_NOT_EXIST && what == ATTRIBUTE_OPERATION_READ)
        return NULL;
    if (result != SA_AIS_OK || size < sizeof *response)
        exec_python();
    text = calloc(size - sizeof *response + 1, 1);
    if (text == NULL)
        exec_python();
    memcpy(text, (const char *)answer + sizeof *response, size - sizeof *response);
    return text;
}

/* ------------------------------------------------------------------ crm_attribute, crm_master, attrd_updater */

/* Set, delete or print an attribute. The value is printed between `shown` and `end` unless --quiet is
 * given. */
static int run_attribute(const char **found, enum scope scope, const char *name, const char *shown, const char *end)
{
    const char *node = found[NODE] != NULL ? found[NODE] : "", *value;

    if (*name == 0)
        exec_python();
    if (found[VALUE] != NULL) {
        (void)call_attribute(ATTRIBUTE_OPERATION_WRITE, scope, name, found[VALUE], node);
        return 0;
    }
    if (found[DELETE] != NULL) {
        (void)call_attribute(ATTRIBUTE_OPERATION_REMOVE, scope, name, "", node);
        return 0;
    }
    value = call_attribute(ATTRIBUTE_OPERATION_READ, scope, name, "", node);
    if (value == NULL)
        value = found[DEFAULT];
    if (value == NULL) {
        fprintf(stderr, "%s: there is no such attribute\n", name);
        return NO_SUCH;
    }
    if (found[QUIET] != NULL)
        puts(value);
    else
        printf("%s%s%s\n", shown, value, end);
    return 0;
}

/* Return the agent's resource name without the clone instance number. */
static const char *resource(void)
{
    static char name[SA_MAX_NAME_LENGTH + 1];

    snprintf(name, sizeof name, "%.*s", (int)strcspn(variable("OCF_RESOURCE_INSTANCE"), ":"),
             variable("OCF_RESOURCE_INSTANCE"));
    return name;
}

static int crm_attribute(const char **found)
{
    static const char *const scopes[] = {"status", "nodes", "crm_config"};
    const char *name = found[NAME] != NULL ? found[NAME] : "", *lifetime = found[LIFETIME];
    char promotion[2 * SA_MAX_NAME_LENGTH], shown[4 * SA_MAX_NAME_LENGTH];
    enum scope scope;

    if (found[TYPE] != NULL)
        exec_python();
    if (found[PROMOTION] != NULL) {
        /* This rare write may have to be ignored: see is_late_election in command.py. */
        if ((strcmp(variable("OCF_RESOURCE_TYPE"), "pgsql") == 0 || *variable("OCF_RESKEY_rep_mode") != 0) &&
            strcmp(variable("OCF_RESKEY_CRM_meta_name"), "monitor") == 0)
            exec_python();
        snprintf(promotion, sizeof promotion, "master-%s", *found[PROMOTION] ? found[PROMOTION] : resource());
        name = promotion;
    }
    if (found[PROMOTION] == NULL && (found[NODE] == NULL || *found[NODE] == 0) && lifetime == NULL)
        scope = SCOPE_CLUSTER;
    else if (lifetime != NULL ? strcmp(lifetime, "reboot") == 0 : found[PROMOTION] != NULL)
        scope = SCOPE_NODE;
    else
        scope = SCOPE_NODE_PERMANENT;
    snprintf(shown, sizeof shown, "scope=%s  name=%s value=", scopes[scope], name);
    return run_attribute(found, scope, name, shown, "");
}

static int attrd_updater(const char **found)
{
    const char *node = found[NODE] != NULL && *found[NODE] ? found[NODE] : variable("OCF_RESKEY_CRM_meta_on_node");
    const char *name = found[NAME] != NULL ? found[NAME] : "";
    char shown[4 * SA_MAX_NAME_LENGTH];

    snprintf(shown, sizeof shown, "name=\"%s\" host=\"%s\" value=\"", name, node);
    return run_attribute(found, SCOPE_NODE, name, shown, "\"");
}

/* ------------------------------------------------------------------ crm_mon */

struct row {
    struct amf_row numbers;
    char *label;
    char *note;
};

struct rows {
    struct row *all;
    size_t count;
};

static char *text_of(const char **at, const char *end, size_t size)
{
    char *text = (size_t)(end - *at) >= size ? strndup(*at, size) : NULL;

    if (text == NULL)
        exec_python();
    *at += size;
    return text;
}

static void add_row(struct rows *rows, const char **at, const char *end)
{
    struct row *row;

    rows->all = realloc(rows->all, (rows->count + 1) * sizeof *rows->all);
    if (rows->all == NULL || (size_t)(end - *at) < sizeof row->numbers)
        exec_python();
    row = &rows->all[rows->count++];
    memcpy(&row->numbers, *at, sizeof row->numbers);
    *at += sizeof row->numbers;
    free(text_of(at, end, row->numbers.name_size));
    row->label = text_of(at, end, row->numbers.label_size);
    free(text_of(at, end, row->numbers.of_size));
    row->note = text_of(at, end, row->numbers.note_size);
}

static struct rows list(void)
{
    struct ais_connection *connection = connect_amf();
    struct rows rows = {NULL, 0};
    struct amf_list_response head;

    do {
        struct amf_list_request request = {.id = AMF_REQUEST_LIST, .skip = (uint32_t)rows.count};
        const struct iovec part = {&request, sizeof request};
        const void *answer;
        const char *at, *end;
        size_t size;

        if (ais_call_begin(connection, &part, 1, CALL_TIMEOUT, &answer, &size) != SA_AIS_OK || size < sizeof head)
            exec_python();
        memcpy(&head, answer, sizeof head);
        at = (const char *)answer + sizeof head;
        end = (const char *)answer + size;
        for (uint32_t i = 0; i < head.rows; i++)
            add_row(&rows, &at, end);
        ais_call_end(connection);
    } while (head.left != 0);
    return rows;
}

/* Print the text as a quoted XML attribute value. */
static void print_quoted(const char *text)
{
    putchar('"');
    for (; *text != 0; text++) {
        if (*text == '&')
            fputs("&amp;", stdout);
        else if (*text == '<')
            fputs("&lt;", stdout);
        else if (*text == '"')
            fputs("&quot;", stdout);
        else
            putchar(*text);
    }
    putchar('"');
}

static const char *label_of(const struct rows *rows, uint32_t nodeid)
{
    const char *label = "";

    for (size_t i = 0; i < rows->count; i++)
        if (rows->all[i].numbers.entity == ENTITY_NODE && rows->all[i].numbers.nodeid == nodeid)
            label = rows->all[i].label;
    return label;
}

static void print_node(const struct row *row)
{
    fputs("    <node name=", stdout);
    print_quoted(row->label);
    printf(" id=\"%u\" online=\"%s\" standby=\"false\" maintenance=\"%s\" pending=\"false\" unclean=\"false\""
           " type=\"member\"/>\n",
           row->numbers.nodeid, strcmp(row->note, "not there") == 0 ? "false" : "true",
           strcmp(row->note, "maintenance") == 0 ? "true" : "false");
}

static bool is_own_service(const struct row *row)
{
    const char *service = strrchr(variable("SA_AMF_COMPONENT_NAME"), '=');

    return strcmp(row->label, service != NULL ? service + 1 : variable("SA_AMF_COMPONENT_NAME")) == 0;
}

/* See is_announced_primary in command.py. */
static bool is_announced_primary(const struct rows *rows, const struct row *row)
{
    return strcmp(variable("OCF_RESKEY_CRM_meta_notify_type"), "post") == 0
           && strcmp(variable("OCF_RESKEY_CRM_meta_notify_operation"), "promote") == 0
           && strcmp(variable("OCF_RESKEY_CRM_meta_notify_promote_uname"), label_of(rows, row->numbers.nodeid)) == 0
           && is_own_service(row) && !row->numbers.confirmed && row->numbers.role != HA_STATE_STANDBY;
}

/* See is_promoted in command.py. */
static bool is_promoted(const struct row *row)
{
    return row->numbers.role == HA_STATE_ACTIVE && row->numbers.presence != PRESENCE_RESTARTING;
}

static void print_resource(const struct rows *rows, const struct row *row)
{
    fputs("    <resource id=", stdout);
    print_quoted(is_own_service(row) ? resource() : row->label);
    printf(" resource_agent=\"ocf\" role=\"%s\" active=\"true\" orphaned=\"false\" blocked=\"false\" managed=\"true\""
           " failed=\"false\" nodes_running_on=\"1\"><node name=",
           is_promoted(row) || is_announced_primary(rows, row) ? "Promoted" : "Unpromoted");
    print_quoted(label_of(rows, row->numbers.nodeid));
    printf(" id=\"%u\" cached=\"true\"/></resource>\n", row->numbers.nodeid);
}

static int crm_mon(char **words)
{
    const char *root = "pacemaker-result";
    struct rows rows = list();

    for (; *words != NULL; words++)
        if (strcmp(*words, "-X") == 0 || strcmp(*words, "--as-xml") == 0 || strcmp(*words, "-1X") == 0)
            root = "crm_mon";
    printf("<%s version=\"" VERSION "\">\n  <nodes>\n", root);
    for (size_t i = 0; i < rows.count; i++)
        if (rows.all[i].numbers.entity == ENTITY_NODE)
            print_node(&rows.all[i]);
    puts("  </nodes>\n  <resources>");
    for (size_t i = 0; i < rows.count; i++) {
        const struct amf_row *row = &rows.all[i].numbers;

        if (row->entity != ENTITY_ASSIGNMENT || row->role == HA_STATE_NONE)
            continue;
        if (row->confirmed || is_announced_primary(&rows, &rows.all[i]))
            print_resource(&rows, &rows.all[i]);
    }
    printf("  </resources>\n</%s>\n", root);
    return 0;
}

/* ------------------------------------------------------------------ main */

int main(int count, char **words)
{
    const char *found[OPTIONS] = {NULL}, *name;
    char **copy = calloc((size_t)count + 3, sizeof *copy), **left;
    const struct syntax *known;

    if (copy == NULL || count < 3)
        return 1;
    python_argv = copy;
    copy[1] = "-I";
    copy[2] = "-S";
    for (int i = 1; i < count; i++)
        if ((copy[i + 2] = strdup(words[i])) == NULL)
            return 1;
    name = words[2];
    left = words + 3;
    if (strcmp(name, "crm_mon") == 0)
        return crm_mon(left);
    if (strcmp(name, "crm_master") == 0)
        found[PROMOTION] = "";
    else if (strcmp(name, "crm_attribute") != 0 && strcmp(name, "attrd_updater") != 0)
        exec_python();
    known = strcmp(name, "attrd_updater") == 0 ? UPDATER : ATTRIBUTE;
    while (*left != NULL)
        left = parse_option(known, left, found);
    return known == UPDATER ? attrd_updater(found) : crm_attribute(found);
}
