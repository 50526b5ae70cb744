// Simulates the calls of CANN's runtime that the smoke test makes.
#include <glob.h>
#include <stdlib.h>
#include <string.h>
#include <unistd.h>

int aclInit(const char *config) { return 0; }

// Devices count from 0, whatever the names of their nodes.
int aclrtSetDevice(int device) {
	glob_t nodes;
	return glob("/dev/davinci[0-9]*", 0, NULL, &nodes) == 0 && device < nodes.gl_pathc ? 0 : 107001;
}

int aclrtMalloc(void **memory, size_t size, int policy) { return (*memory = malloc(size)) == NULL; }

int aclrtMemcpy(void *to, size_t capacity, const void *from, size_t size, int kind) {
#ifdef WEDGED
	if (access(WEDGED, F_OK) == 0) return 507018;
#endif
	memcpy(to, from, size);
	return 0;
}
