// Simulates the calls of the CUDA driver that the smoke test makes. With -DPROGRAM it
// is a program that loads the libraries in its arguments and initializes CUDA.
#define _GNU_SOURCE
#include <dlfcn.h>
#include <fcntl.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/mman.h>
#include <sys/socket.h>
#include <unistd.h>

#ifdef PROGRAM
int main(int argc, char **argv) {
	for (int i = 1; i < argc; i++) {
		void *library = dlopen(argv[i], RTLD_NOW);
		if (library == NULL) return puts(dlerror());
		printf("%d\n", ((int (*)(int))dlsym(library, "cuInit"))(0));
	}
	return 0;
}
#else
// It uses what traces of the real library show.
int cuInit(int flags) {
	if (open("/proc/thread-self/comm", O_WRONLY) < 0 || open("/proc/devices", O_RDONLY) < 0 || open("/proc/sys/vm/mmap_min_addr", O_RDONLY) < 0) return 304;
	if (memfd_create("cuda", 0) < 0 || socket(AF_UNIX, SOCK_SEQPACKET, 0) < 0 || access("/dev/shm", W_OK)) return 304;
	if (access("/sys/module/nvidia/initstate", R_OK) || access("/sys/module/nvidia_uvm/initstate", R_OK)) return 304;
	return dlopen("libnvidia-ptxjitcompiler.so.1", RTLD_NOW) ? 0 : 221;
}

int cuDeviceGet(int *device, int number) { return *device = 0; }
int cuCtxCreate_v2(void **context, int flags, int device) { return 0; }
int cuMemAlloc_v2(void **memory, size_t size) { return (*memory = malloc(size)) == NULL; }
int cuMemcpyHtoD_v2(void *to, const void *from, size_t size) { return memcpy(to, from, size) == NULL; }
int cuMemcpyDtoH_v2(void *to, const void *from, size_t size) { return memcpy(to, from, size) == NULL; }

// A stream holds one task, which runs only when the program waits for it.
struct stream { void *to; int value; size_t size; };

int cuStreamCreate(struct stream **stream, unsigned flags) { return (*stream = calloc(1, sizeof **stream)) == NULL; }

int cuMemsetD8Async(void *to, unsigned char value, size_t size, struct stream *stream) {
	*stream = (struct stream){to, value, size};
	return 0;
}

// A wedged GPU still allocates and copies.
int cuStreamSynchronize(struct stream *stream) {
#ifdef WEDGED
	if (access(WEDGED, F_OK) == 0) return 719;
#endif
	if (stream->to) memset(stream->to, stream->value, stream->size);
	return 0;
}
#endif
