package networks

import (
	"encoding/pem"
	"fmt"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"testing"

	"skerry.internal/e2e/internal/devtest"
	"skerry.internal/internal/testkit/imagetest"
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
	ca := devtest.WriteFile(t, filepath.Join(dir, "ca.pem"), string(pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: server.Certificate().Raw})))
	key := devtest.WriteFile(t, filepath.Join(dir, "key"), "secret\n")
	if os.Chmod(key, 0o600) != nil || os.Chmod(ca, 0o644) != nil {
		t.Fatal("chmod failed")
	}
	m := devtest.NewMachines(t, fmt.Sprintf(`network: {policies: {other: {allow: [%q]}, api: {allow: [%[1]q],
  headers: [{host: %[1]q, tls: true, ca_file: %q, name: Authorization, prefix: "Bearer ", value_file: %q}]}}}`, server.Listener.Addr(), ca, key), "--fake-npus", "1")
	image := m.Load("curl", imagetest.Bash(t).With(t, append(imagetest.Program(t, "curl"), imagetest.Text("etc/profile", 0o644, ". /etc/profile.d/skerry.sh\n"))...))
	curl := "curl -sS --noproxy '' " + server.URL

	m.Client().Prints(t, &skerryv1.RunOptions{Network: "api"}, curl, "true\n")
	m.Client().Prints(t, &skerryv1.RunOptions{Network: "api", Image: image}, curl, "true\n")
	m.Start(&skerryv1.InstanceSpec{Network: "api"}).Prints(curl, "true\n")
	x := m.Start(&skerryv1.InstanceSpec{Network: "api", Image: image, SudoUser: "user", User: "user"})
	login := fmt.Sprintf(`env -i "$BASH" -lc "%s"`, curl) // as su - does
	x.Prints(curl+"; "+login+"; sudo "+curl, "true\ntrue\ntrue\n")
	m.Client().Prints(t, &skerryv1.RunOptions{Instance: x.ID, Npu: 1}, curl, "true\n")
	m.D.Kill()
	m.D.Start()
	x.Prints(curl, "true\n")

	devtest.Succeed(t, m.API().SnapshotInstance, &skerryv1.SnapshotInstanceRequest{InstanceId: x.ID, Name: "copy"})
	const untrusting = `"$BASH" -lc 'echo "[${SSL_CERT_FILE-}]"'; cat /.skerry/trust/* 2>/dev/null || echo none`
	m.Start(&skerryv1.InstanceSpec{Network: "other", Image: "copy"}).Prints(untrusting, "[]\nnone\n")
	m.Client().Prints(t, &skerryv1.RunOptions{Network: "other", Image: "copy"}, untrusting, "[]\nnone\n")
}
