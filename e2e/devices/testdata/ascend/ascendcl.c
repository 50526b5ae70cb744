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
	memcpy(to, from, size);
	return 0;
}

// A stream holds one task, which runs only when the program waits for it.
struct stream { void *to; int value; size_t size; };

int aclrtCreateStream(struct stream **stream) { return (*stream = calloc(1, sizeof **stream)) == NULL; }

int aclrtMemsetAsync(void *to, size_t capacity, int value, size_t size, struct stream *stream) {
	if (size > capacity) return 107000;
	*stream = (struct stream){to, value, size};
	return 0;
}

// A wedged chip still allocates and copies.
int aclrtSynchronizeStream(struct stream *stream) {
#ifdef WEDGED
	if (access(WEDGED, F_OK) == 0) return 507018;
#endif
	if (stream->to) memset(stream->to, stream->value, stream->size);
	return 0;
}
