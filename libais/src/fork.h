/* Handlers for fork(). They keep a child from inheriting half-updated tables or using its parent's
 * connections. */
#ifndef AIS_FORK_H
#define AIS_FORK_H

/* Return a number that differs between this process and its children. The first call installs the fork
 * handlers, so call it before creating anything that a child could inherit. */
unsigned ais_process(void);

void ais_handles_lock(void);
void ais_handles_unlock(void);

void ais_connections_lock(void);
void ais_connections_unlock(void);
void ais_connections_disown(void);

#endif
