package e2e

import (
	"encoding/pem"
	"fmt"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"testing"

	"skerry.internal/internal/imagetest"
	skerryv1 "skerry.internal/proto/skerry/v1"
)

// The gateway's own tests have the protocol. This one has the kinds of sandbox.
func TestHTTPSCredentialsInSandboxes(t *testing.T) {
	t.Parallel()
	server := httptest.NewTLSServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		fmt.Fprintln(w, r.Header.Get("Authorization") == "Bearer secret")
	}))
	t.Cleanup(server.Close)
	dir := t.TempDir()
	ca := writeFile(t, filepath.Join(dir, "ca.pem"), string(pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: server.Certificate().Raw})))
	key := writeFile(t, filepath.Join(dir, "key"), "secret\n")
	if os.Chmod(key, 0o600) != nil || os.Chmod(ca, 0o644) != nil {
		t.Fatal("chmod failed")
	}
	m := newMachines(t, fmt.Sprintf(`network: {policies: {other: {allow: [%q]}, api: {allow: [%[1]q],
  headers: [{host: %[1]q, tls: true, ca_file: %q, name: Authorization, prefix: "Bearer ", value_file: %q}]}}}`, server.Listener.Addr(), ca, key), "--fake-npus", "1")
	image := m.load("curl", imagetest.Bash(t).With(t, append(imagetest.Program(t, "curl"), imagetest.Text("etc/profile", 0o644, ". /etc/profile.d/skerry.sh\n"))...))
	curl := "curl -sS --noproxy '' " + server.URL

	m.client().prints(t, &skerryv1.RunOptions{Network: "api"}, curl, "true\n")
	m.client().prints(t, &skerryv1.RunOptions{Network: "api", Image: image}, curl, "true\n")
	m.start(&skerryv1.InstanceSpec{Network: "api"}).prints(curl, "true\n")
	x := m.start(&skerryv1.InstanceSpec{Network: "api", Image: image, SudoUser: "user", User: "user"})
	login := fmt.Sprintf(`env -i "$BASH" -lc "%s"`, curl) // as su - does
	x.prints(curl+"; "+login+"; sudo "+curl, "true\ntrue\ntrue\n")
	m.client().prints(t, &skerryv1.RunOptions{Instance: x.id, Npu: 1}, curl, "true\n")
	m.d.kill()
	m.d.start()
	x.prints(curl, "true\n")

	succeed(t, m.api().SnapshotInstance, &skerryv1.SnapshotInstanceRequest{InstanceId: x.id, Name: "copy"})
	const untrusting = `"$BASH" -lc 'echo "[${SSL_CERT_FILE-}]"'; cat /.skerry/trust/* 2>/dev/null || echo none`
	m.start(&skerryv1.InstanceSpec{Network: "other", Image: "copy"}).prints(untrusting, "[]\nnone\n")
	m.client().prints(t, &skerryv1.RunOptions{Network: "other", Image: "copy"}, untrusting, "[]\nnone\n")
}
