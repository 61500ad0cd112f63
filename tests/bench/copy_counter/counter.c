/*
 * A library for LD_PRELOAD that adds up the bytes which a process copies with memcpy and memmove.
 *
 * COPY_COUNTER names a file of eight bytes, which holds the sum.
 */
#undef _FORTIFY_SOURCE
#define _GNU_SOURCE
#include <dlfcn.h>
#include <fcntl.h>
#include <stdint.h>
#include <stdlib.h>
#include <sys/mman.h>
#include <unistd.h>

/* Shorter copies are headers, names and the cipher's blocks. */
#define COUNTED_MIN 512

static uint64_t *total;
static void *(*real_move)(void *, const void *, size_t);

__attribute__((constructor)) static void start(void)
{
	const char *path = getenv("COPY_COUNTER");
	int fd = path == NULL ? -1 : open(path, O_RDWR | O_CLOEXEC);
	void *map = mmap(NULL, sizeof *total, PROT_READ | PROT_WRITE, MAP_SHARED, fd, 0);

	if (map == MAP_FAILED)
		abort();
	close(fd);
	total = map;
}

static inline void *counted_move(void *to, const void *from, size_t size)
{
	/* The constructors of other libraries can run before ours. */
	if (real_move == NULL)
		real_move = dlsym(RTLD_NEXT, "memmove");
	if (size >= COUNTED_MIN && total != NULL)
		__atomic_fetch_add(total, size, __ATOMIC_RELAXED);
	return real_move(to, from, size);
}

void *memcpy(void *to, const void *from, size_t size)
{
	return counted_move(to, from, size);
}

void *memmove(void *to, const void *from, size_t size)
{
	return counted_move(to, from, size);
}

/* Programs that are compiled with _FORTIFY_SOURCE call these two instead. */
void *__memcpy_chk(void *to, const void *from, size_t size, size_t room)
{
	if (size > room)
		abort();
	return counted_move(to, from, size);
}

void *__memmove_chk(void *to, const void *from, size_t size, size_t room)
{
	return __memcpy_chk(to, from, size, room);
}
