/*
 * Loads the library that is its argument, connects, unloads it, and raises SIGBUS. Its own handler exits with 0.
 *
 * Libraries: dl
 */
#include <dlfcn.h>
#include <signal.h>
#include <stdint.h>
#include <unistd.h>

#define OK 1

static void on_bus_error(int number)
{
	(void)number;
	_exit(0);
}

int main(int argc, char **argv)
{
	int (*initialize)(uint64_t *, void *), (*finalize)(uint64_t);
	void *callbacks[2] = {0}, *library;
	uint64_t handle;

	signal(SIGBUS, on_bus_error);
	if (argc != 2 || (library = dlopen(argv[1], RTLD_NOW)) == NULL)
		return 2;
	initialize = dlsym(library, "evs_initialize");
	finalize = dlsym(library, "evs_finalize");
	if (initialize(&handle, callbacks) != OK || finalize(handle) != OK || dlclose(library) != 0)
		return 3;
	raise(SIGBUS);
	return 4;
}
