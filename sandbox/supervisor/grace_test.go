package supervisor

import (
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"
)

// trainer needs its worker and its standard output after SIGTERM, and for longer than the drain time.
const trainer = `
import os, signal, sys, time
signal.pthread_sigmask(signal.SIG_BLOCK, [signal.SIGTERM])
requests, batches, ready = os.pipe(), os.pipe(), os.pipe()
if os.fork() == 0:
    signal.pthread_sigmask(signal.SIG_SETMASK, [])
    os.write(ready[1], b"x")
    os.write(batches[1], os.read(requests[0], 9))
    signal.pause()
os.close(batches[1])
os.read(ready[0], 1)
open("up", "w").close()
signal.sigwait([signal.SIGTERM])
time.sleep(0.1)
os.write(requests[1], b"batch")
print("saved", os.read(batches[0], 9).decode(), flush=True)
`

// fakeTorchrun signals its worker's process group, as the real one does.
const fakeTorchrun = `
import os, signal, subprocess, sys
worker = subprocess.Popen([sys.executable, *sys.argv[1:]], start_new_session=True)
signal.signal(signal.SIGTERM, lambda *_: os.killpg(worker.pid, signal.SIGTERM))
worker.wait()
`

// The grace time is longer than wait's patience, so every process must get SIGTERM in the end.
func TestMainProcessGetsTheSignalFirst(t *testing.T) {
	t.Parallel()
	for name, script := range map[string]string{
		"alone":       "exec python3 train.py",
		"list":        "cd . && python3 train.py; echo next step",
		"trap":        "trap : TERM; python3 train.py",
		"pipeline":    "python3 train.py 2>&1 | cat | tee log",
		"fed":         "yes | python3 train.py",
		"torchrun":    "python3 -u torchrun train.py; echo next step",
		"timeout":     "timeout 1h python3 train.py",
		"wrapper":     `python3 -c 'import os; os.system("python3 train.py")'`,
		"daemon":      "(setsid sleep 1000 &); sh -c 'python3 train.py; :'",
		"on terminal": "python3 train.py; sleep 1000",
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			f := newFixture(t, "/bin/bash", "-c", script)
			f.spec.MainFirst, f.spec.Grace, f.spec.Drain = true, time.Hour, 1
			if name == "on terminal" {
				f.spec.Input = &Input{Terminal: &WindowSize{Rows: 24, Cols: 80}}
			}
			for file, text := range map[string]string{"train.py": trainer, "torchrun": fakeTorchrun} {
				if err := os.WriteFile(filepath.Join(f.workspace, file), []byte(text), 0o644); err != nil {
					t.Fatal(err)
				}
			}
			h := f.start(t)
			f.waitForFile(t, "up")
			if err := h.Cancel(t.Context(), "enough"); err != nil {
				t.Fatal(err)
			}
			exit := wait(t, h)
			if out, errs := f.output(t); exit.Kind != KindCancelled || strings.TrimSpace(out) != "saved batch" {
				t.Errorf("%+v: %q, %q", exit, out, errs)
			}
			f.assertNoGhost(t)
		})
	}
}

//skerry:test slow
func TestOwnGraceTimeEnds(t *testing.T) {
	t.Parallel()
	const deaf = "trap '' TERM; touch up; until [ -e write ]; do sleep 0.02; done; while :; do head -c 1M /dev/zero >>big; sleep 0.1; done"
	for name, grace := range map[string]time.Duration{"by itself": 100 * time.Millisecond, "at the quota": time.Hour} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			f := newFixture(t, "/bin/sh", "-c", deaf)
			f.spec.MainFirst, f.spec.Grace, f.spec.Quota = true, grace, &Quota{Dir: f.workspace, Bytes: 1 << 20}
			h := f.start(t)
			f.waitForFile(t, "up")
			if err := h.Cancel(t.Context(), "enough"); err != nil {
				t.Fatal(err)
			}
			if err := os.WriteFile(filepath.Join(f.workspace, "write"), nil, 0o644); err != nil {
				t.Fatal(err)
			}
			if exit := wait(t, h); exit.Kind != KindCancelled || exit.Signal != "SIGKILL" || grace == time.Hour && !strings.Contains(exit.Detail, "cut short") {
				t.Errorf("%+v", exit)
			}
			f.assertNoGhost(t)
		})
	}
}
