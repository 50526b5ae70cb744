package exercise

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"skerry.internal/npu"
)

// runtimeSource has the calls of both vendors. WAIT is the body of the call that waits for a stream.
const runtimeSource = `#include <stdlib.h>
#include <string.h>
static void *task; static int value; static size_t count;
static int run(void) { memset(task, value, count); return 0; }
static int wait(void) { WAIT; }
int aclInit() { return 0; }
int aclrtSetDevice() { return 0; }
int aclrtMalloc(void **p, size_t n) { return !(*p = malloc(n)); }
int aclrtMemcpy(void *to, size_t max, void *from, size_t n) { return !memcpy(to, from, n); }
int aclrtCreateStream() { return 0; }
int aclrtMemsetAsync(void *p, size_t max, int v, size_t n) { task = p, value = v, count = n; return 0; }
int aclrtSynchronizeStream() { return wait(); }
int cuInit() { return 0; }
int cuDeviceGet() { return 0; }
int cuCtxCreate_v2() { return 0; }
int cuMemAlloc_v2(void **p, size_t n) { return aclrtMalloc(p, n); }
int cuMemcpyHtoD_v2(void *to, void *from, size_t n) { return !memcpy(to, from, n); }
int cuMemcpyDtoH_v2(void *to, void *from, size_t n) { return !memcpy(to, from, n); }
int cuStreamCreate() { return 0; }
int cuMemsetD8Async(void *p, unsigned char v, size_t n) { return aclrtMemsetAsync(p, n, v, n); }
int cuStreamSynchronize() { return wait(); }
`

// buildRuntime returns a directory with both vendors' libraries.
func buildRuntime(t *testing.T, wait string) string {
	t.Helper()
	dir := t.TempDir()
	if err := os.WriteFile(filepath.Join(dir, "runtime.c"), []byte(runtimeSource), 0o600); err != nil {
		t.Fatal(err)
	}
	build := exec.Command("sh", "-ec", `gcc -shared -fPIC "-DWAIT=$0" -o libascendcl.so runtime.c; ln libascendcl.so libcuda.so.1`, wait)
	build.Dir = dir
	if out, err := build.CombinedOutput(); err != nil {
		t.Fatalf("%v: %s", err, out)
	}
	return dir
}

func TestProbeRunsATaskAndWaitsForIt(t *testing.T) {
	for name, c := range map[string]struct{ wait, want string }{
		"healthy":          {"return run()", ""},
		"the task fails":   {"return 507018", "a test program failed in CALL 507018"},
		"the task is lost": {"return 0", "a test program read back different bytes "},
	} {
		t.Run(name, func(t *testing.T) {
			dir := buildRuntime(t, c.wait)
			for call, probe := range map[string]npu.Probe{
				"aclrtSynchronizeStream": Probe("libascendcl.so", "check_toolkit"),
				"cuStreamSynchronize":    Probe("libcuda.so.1", "check_cuda"),
			} {
				cmd := exec.Command(probe.Argv[0], probe.Argv[1:]...)
				cmd.Env = append(os.Environ(), "LD_LIBRARY_PATH="+dir)
				out, _ := cmd.Output() // the judge reads the exit code
				got := ""
				if f := probe.Judge(cmd.ProcessState.ExitCode(), out); f != nil {
					got = fmt.Sprint(f.Detail, " ", f.Event)
					if f.Reason != npu.ReasonUnusable {
						t.Errorf("%s: the reason is %v", call, f.Reason)
					}
				}
				if want := strings.Replace(c.want, "CALL", call, 1); got != want {
					t.Errorf("%s: got %q, want %q", call, got, want)
				}
			}
		})
	}
}
