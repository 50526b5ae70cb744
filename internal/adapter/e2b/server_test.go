package e2b

import (
	"log/slog"
	"path/filepath"
	"testing"
	"time"

	"skerry.internal/client"
)

// A request fails if the listener closes its connection meanwhile. The SDKs keep unused ones for five minutes.
func TestSDKsCloseUnusedConnectionsFirst(t *testing.T) {
	cfg := Config{Listen: "127.0.0.1:0", SecretFile: filepath.Join(t.TempDir(), "secret")}
	l, err := Listen(cfg, client.Config{Endpoint: "http://127.0.0.1:1"}, slog.New(slog.DiscardHandler))
	if err != nil {
		t.Fatal(err)
	}
	defer l.socket.Close()
	if kept := min(l.server.ReadHeaderTimeout, l.server.IdleTimeout); kept <= 5*time.Minute {
		t.Errorf("an unused connection is closed after %s", kept)
	}
}
