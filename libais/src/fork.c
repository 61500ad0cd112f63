#include "fork.h"

#include <pthread.h>

static unsigned process;

static void before(void)
{
    ais_connections_lock();
    ais_handles_lock();
}

static void after_in_parent(void)
{
    ais_handles_unlock();
    ais_connections_unlock();
}

static void after_in_child(void)
{
    process++;
    ais_connections_disown();
    after_in_parent();
}

static void install_handlers(void)
{
    (void)pthread_atfork(before, after_in_parent, after_in_child);
}

unsigned ais_process(void)
{
    static pthread_once_t once = PTHREAD_ONCE_INIT;

    pthread_once(&once, install_handlers);
    return process;
}
