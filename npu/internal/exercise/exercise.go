// Package exercise builds the probe that uses a chip. It runs the smoke test's check of the vendor's runtime.
package exercise

import (
	"strings"
	"sync"
	"time"

	"skerry.internal/internal/base/lazyre"
	"skerry.internal/npu"
	"skerry.internal/npu/manifest"
)

const (
	timeout = time.Minute
	loaded  = "runtime loaded"
	// program gets the smoke test's source, a library and a function. It skips the runtime's shutdown, which can hang.
	program = `import ctypes, os, sys
smoke = {"__name__": "smoke"}
exec(sys.argv[1], smoke)
ctypes.CDLL(sys.argv[2])
print("` + loaded + `", flush=True)
try:
    smoke[sys.argv[3]](0)
except Exception as error:
    print(error, flush=True)
    os._exit(1)
os._exit(0)`
)

var smokeTest = sync.OnceValue(func() string {
	catalogue, err := manifest.Load("", manifest.Options{})
	if err != nil {
		return "" // the probe then proves nothing
	}
	return string(catalogue.Workload("npu.smoke_test").Files["smoke_test.py"])
})

var failedCall = lazyre.New(`'s (\w{1,32}) returned (-?\d{1,10})`)

// Probe loads a library and calls a function of the smoke test.
func Probe(library, function string) npu.Probe {
	return npu.Probe{Argv: []string{"python3", "-I", "-c", program, smokeTest(), library, function}, Timeout: timeout, Judge: judge}
}

func judge(code int, stdout []byte) *npu.Fault {
	out := string(stdout)
	switch call := failedCall().FindStringSubmatch(out); {
	case !strings.Contains(out, loaded):
		return npu.Faultf(npu.ReasonUnsupported, "python3 cannot load the vendor's runtime in a sandbox")
	case code == 0:
		return nil
	case call != nil:
		f := npu.Faultf(npu.ReasonUnusable, "a test program failed in %s", call[1])
		if f.Event = call[2]; strings.HasSuffix(call[1], "Init") {
			f.Reason = npu.ReasonNoRuntime
		}
		return f
	case strings.Contains(out, "different bytes"):
		return npu.Faultf(npu.ReasonUnusable, "a test program read back different bytes")
	case code != 1:
		return npu.Faultf(npu.ReasonUnusable, "a test program crashed, or did not end within %s", timeout)
	}
	return npu.Faultf(npu.ReasonUnsupported, "the vendor's runtime is incomplete")
}
