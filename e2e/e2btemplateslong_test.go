//go:build long

package e2e

import (
	"fmt"
	"net/http"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"skerry.internal/internal/imagetest"
	"skerry.internal/internal/suitetest"
	skerryv1 "skerry.internal/proto/skerry/v1"
	rpc "skerry.internal/proto/skerry/v1/skerryv1connect"
)

// The test waits for a lease of 30 s to end.
func TestE2BBuildOfAKilledListener(t *testing.T) {
	t.Parallel()
	a := newTemplateSite(t)
	address, secret := suitetest.FreeAddress(t), "SKERRY_E2B_SECRET_FILE="+filepath.Join(t.TempDir(), "secret")
	other := a
	other.url = "http://" + address
	listen := func() (kill func()) {
		cmd := exec.Command(filepath.Join(binDir, "skerry"), "e2b")
		cmd.Env = append(a.d.env(), "SKERRY_E2B_LISTEN="+address, secret)
		if err := cmd.Start(); err != nil {
			t.Fatal(err)
		}
		kill = func() { _, _ = cmd.Process.Kill(), cmd.Wait() }
		t.Cleanup(kill)
		a.d.eventually("the listener serves", func() bool {
			res, err := other.request("GET /health", nil)
			return err == nil && res.Body.Close() == nil
		})
		return kill
	}
	kill := listen()
	link := decoded[struct{ URL string }](t, other.control(http.StatusCreated, "GET /templates/app/files/f1", ""))
	kill()
	kill = listen()
	other.want(http.StatusOK, "PUT "+strings.TrimPrefix(link.URL, other.url), string(imagetest.Tar(t, imagetest.Text("file", 0o644, "uploaded\n"))))

	slow := a.register(`{"name": "slow"}`).begin(recipe(fromBox, "RUN|sleep 40"))
	b := a.register(`{"name": "app"}`)
	other.control(http.StatusAccepted, "POST /v2"+b.path(), recipe(fromBox, "COPY|file|/", "RUN|cat /file; sleep 1000"))
	b.until(func(s e2bBuildStatus) bool { return strings.Contains(s.log, "\nuploaded\n") })
	kill()
	if s := b.ends("error"); !strings.Contains(s.Reason.Message, "build the template again") {
		t.Errorf("%v", s.Reason)
	}
	slow.ends("ready")
	a.d.eventually("no instance is left", func() bool { return a.stepInstances() == 0 })
	if log := a.register(`{"name": "app"}`).begin(recipe(fromBox, "COPY|file|/")).ends("ready").log; !strings.Contains(log, "cached") {
		t.Errorf("the log is:\n%s", log)
	}
}

// One call lists at most 1,000 images.
func TestE2BListsManyTemplates(t *testing.T) {
	t.Parallel()
	a := newTemplateSite(t)
	const count = 1010
	for i := range count {
		succeed(t, rpc.NewImageServiceClient(a.http()).TagImage,
			&skerryv1.TagImageRequest{Image: "box", Name: fmt.Sprintf("e2b/task-%d:default", i), Config: &skerryv1.ImageConfig{User: fmt.Sprint(i)}})
	}
	if got := decoded[[]any](t, a.control(http.StatusOK, "GET /v2/templates", "")); len(got) != count {
		t.Errorf("got %d templates, want %d", len(got), count)
	}
}
