//go:build long

package e2b

import (
	"fmt"
	"net/http"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"skerry.internal/e2e/internal/devtest"
	"skerry.internal/internal/testkit/imagetest"
	"skerry.internal/internal/testkit/suitetest"
	skerryv1 "skerry.internal/proto/skerry/v1"
	rpc "skerry.internal/proto/skerry/v1/skerryv1connect"
)

// The test waits for a lease of 30 s to end.
func TestE2BBuildOfAKilledListener(t *testing.T) {
	t.Parallel()
	a := newTemplateSite(t)
	address, secret := suitetest.FreeAddress(t), "SKERRY_E2B_SECRET_FILE="+filepath.Join(t.TempDir(), "secret")
	other := a
	other.URL = "http://" + address
	listen := func() (kill func()) {
		cmd := exec.Command(filepath.Join(devtest.BinDir, "skerry"), "e2b")
		cmd.Env = append(a.D.Env(), "SKERRY_E2B_LISTEN="+address, secret)
		if err := cmd.Start(); err != nil {
			t.Fatal(err)
		}
		kill = func() { _, _ = cmd.Process.Kill(), cmd.Wait() }
		t.Cleanup(kill)
		a.D.Eventually("the listener serves", func() bool {
			res, err := request(other, "GET /health", nil)
			return err == nil && res.Body.Close() == nil
		})
		return kill
	}
	kill := listen()
	link := devtest.Decoded[struct{ URL string }](t, control(other, http.StatusCreated, "GET /templates/app/files/f1", ""))
	kill()
	kill = listen()
	want(other, http.StatusOK, "PUT "+strings.TrimPrefix(link.URL, other.URL), string(imagetest.Tar(t, imagetest.Text("file", 0o644, "uploaded\n"))))

	slow := register(a, `{"name": "slow"}`).begin(recipe(fromBox, "RUN|sleep 40"))
	b := register(a, `{"name": "app"}`)
	control(other, http.StatusAccepted, "POST /v2"+b.path(), recipe(fromBox, "COPY|file|/", "RUN|cat /file; sleep 1000"))
	b.until(func(s e2bBuildStatus) bool { return strings.Contains(s.log, "\nuploaded\n") })
	kill()
	if s := b.ends("error"); !strings.Contains(s.Reason.Message, "build the template again") {
		t.Errorf("%v", s.Reason)
	}
	slow.ends("ready")
	a.D.Eventually("no instance is left", func() bool { return stepInstances(a) == 0 })
	if log := register(a, `{"name": "app"}`).begin(recipe(fromBox, "COPY|file|/")).ends("ready").log; !strings.Contains(log, "cached") {
		t.Errorf("the log is:\n%s", log)
	}
}

// One call lists at most 1,000 images.
func TestE2BListsManyTemplates(t *testing.T) {
	t.Parallel()
	a := newTemplateSite(t)
	const count = 1010
	for i := range count {
		devtest.Succeed(t, rpc.NewImageServiceClient(a.HTTP()).TagImage,
			&skerryv1.TagImageRequest{Image: "box", Name: fmt.Sprintf("e2b/task-%d:default", i), Config: &skerryv1.ImageConfig{User: fmt.Sprint(i)}})
	}
	if got := devtest.Decoded[[]any](t, control(a, http.StatusOK, "GET /v2/templates", "")); len(got) != count {
		t.Errorf("got %d templates, want %d", len(got), count)
	}
}
