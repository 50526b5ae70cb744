//go:build long

package e2b

import (
	"fmt"
	"io"
	"net/http"
	"os"
	"os/exec"
	"strings"
	"sync/atomic"
	"syscall"
	"testing"

	"skerry.internal/e2e/internal/devtest"
	"skerry.internal/e2e/internal/e2btest"
	"skerry.internal/internal/testkit/imagetest"
)

// raiseLoad adds busy processes until the load average is about load. Each has a session of its
// own, like a sandbox, so the scheduler does not treat them as one group.
func raiseLoad(t *testing.T, load float64) {
	for n := loadAverage(t); n < load; n++ {
		busy := exec.CommandContext(t.Context(), "sh", "-c", "while :; do :; done")
		busy.SysProcAttr = &syscall.SysProcAttr{Setsid: true, Pdeathsig: syscall.SIGKILL}
		if err := busy.Start(); err != nil {
			t.Fatal(err)
		}
		t.Cleanup(func() { _ = busy.Wait() }) // it is killed
	}
}

func loadAverage(t *testing.T) (load float64) {
	text, err := os.ReadFile("/proc/loadavg")
	if err == nil {
		_, err = fmt.Sscan(string(text), &load)
	}
	if err != nil {
		t.Fatal(err)
	}
	return load
}

// once makes a request that must succeed without a retry, as the SDKs' do.
func once(a devtest.E2BAPI, route, body string, header ...string) (string, error) {
	res, err := request(a, route, strings.NewReader(body), header...)
	if err != nil {
		return "", err
	}
	defer res.Body.Close()
	text, err := io.ReadAll(res.Body)
	if err == nil && res.StatusCode >= http.StatusMultipleChoices {
		err = fmt.Errorf("%s: %d %s", route, res.StatusCode, text)
	}
	return string(text), err
}

func TestE2BWritesOnABusyHost(t *testing.T) {
	const sandboxes, writes = 200, 100
	a := devtest.NewE2B(t, "", "")
	create := `{"timeout":3600,"templateID":"` + a.Load("box", imagetest.Bash(t)) + `"}`
	raiseLoad(t, 15) // the sandboxes add as much again
	var failed atomic.Int64
	err := e2btest.Each(sandboxes, sandboxes, func(int) error {
		created, err := once(a, "POST /v2/sandboxes", create, "X-API-Key", a.Token)
		if err != nil {
			return err
		}
		box := devtest.Decoded[e2btest.Sandbox](t, created)
		a.Adopt("in_" + box.SandboxID)
		for n := range writes {
			if _, err := once(a, "POST /files?path=file", fmt.Sprint(n), "X-Access-Token", box.EnvdAccessToken, "Content-Type", "application/octet-stream"); err != nil && failed.Add(1) <= 10 {
				t.Error(err)
			}
		}
		if got, err := once(a, "GET /files?path=file", "", "X-Access-Token", box.EnvdAccessToken); err != nil || got != fmt.Sprint(writes-1) {
			t.Errorf("the file has %q: %v", got, err)
		}
		return nil
	})
	if err != nil {
		t.Error(err)
	}
	t.Logf("%d of %d writes failed, at a load of %.0f", failed.Load(), sandboxes*writes, loadAverage(t))
}
