// The user-space end of the simulated Ascend driver: npu-smi with -DTOOL, and else the calls of
// CANN's runtime that the smoke test makes. ROOT is the simulated host's directory.
#include <errno.h>
#include <fcntl.h>
#include <glob.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/socket.h>
#include <sys/stat.h>
#include <sys/sysmacros.h>
#include <sys/un.h>
#include <unistd.h>

enum { ASK = 1, END = 2, NO_DRIVER = -8005 };

// Sends the name and minor number of each node that this process may open, as uda_dev_access finds them.
static void send_nodes(int kernel) {
	glob_t nodes = {0};
	glob(access("/dev/hisi_hdc", F_OK) == 0 ? "/dev/davinci[0-9]*" : ROOT "/dev/davinci[0-9]*", 0, NULL, &nodes);
	for (size_t i = 0; i < nodes.gl_pathc; i++) {
		struct stat st;
		int fd = open(nodes.gl_pathv[i], O_RDONLY);
		if (fd >= 0) close(fd);
		else if (errno != ENXIO) continue; // most of the simulated minor numbers have no driver
		if (stat(nodes.gl_pathv[i], &st) == 0) dprintf(kernel, "%s:%u ", strrchr(nodes.gl_pathv[i], '/') + 1, minor(st.st_rdev));
	}
	dprintf(kernel, "\n");
}

// Runs a request in the model, prints its output, and returns its code.
static int call(int argc, const char *const *argv) {
	struct sockaddr_un address = {AF_UNIX, ROOT "/driver/kernel"};
	int kernel = socket(AF_UNIX, SOCK_STREAM, 0), code = NO_DRIVER, c;
	if (connect(kernel, (struct sockaddr *)&address, sizeof address) != 0) return code;
	for (int i = 0; i < argc; i++) dprintf(kernel, "%s ", argv[i]);
	dprintf(kernel, "\n");
	send_nodes(kernel);
	FILE *reply = fdopen(kernel, "r");
	while ((c = fgetc(reply)) != EOF && c != END) {
		char word[64];
		if (c != ASK) putchar(c);
		else dprintf(kernel, "%s\n", scanf("%63s", word) == 1 ? word : "");
	}
	if (fscanf(reply, "%d", &code) != 1) code = NO_DRIVER;
	fclose(reply);
	return code;
}

#ifdef TOOL

int main(int argc, const char **argv) {
	argv[0] = "npu-smi";
	return call(argc, argv);
}

#else

static char current[16];

int aclInit(const char *config) { return call(1, (const char *[]){"aclInit"}); }

int aclrtSetDevice(int device) {
	snprintf(current, sizeof current, "%d", device);
	return call(2, (const char *[]){"aclrtSetDevice", current});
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

int aclrtSynchronizeStream(struct stream *stream) {
	int code = call(2, (const char *[]){"aclrtSynchronizeStream", current});
	if (code == 0 && stream->to) memset(stream->to, stream->value, stream->size);
	return code;
}

#endif
