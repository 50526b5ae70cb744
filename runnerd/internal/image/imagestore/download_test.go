package imagestore

import (
	"io"
	"net/http"
	"net/url"
	"testing"
	"testing/synctest"
	"time"

	ocispec "github.com/opencontainers/image-spec/specs-go/v1"

	"skerry.internal/internal/testkit/memnettest"
	"skerry.internal/proto/problem"
)

func TestARegistryMayBeSilentForTenMinutes(t *testing.T) {
	const blob = "layer"
	for name, c := range map[string]struct {
		// The registry sends its headers if header is set, then that much of the blob, and the rest after the silence.
		header         bool
		sent           int
		silence, fails time.Duration
	}{
		"before the response": {silence: 9 * time.Minute},
		"after the headers":   {header: true, silence: 9 * time.Minute},
		"for too long":        {silence: 11 * time.Minute, fails: progressTimeout},
		"within the content":  {header: true, sent: 2, silence: 9 * time.Minute, fails: stallTimeout},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				repo := serveInMemory(t, func(w http.ResponseWriter, r *http.Request) {
					if c.header {
						_, _ = io.WriteString(w, blob[:c.sent])
						_ = http.NewResponseController(w).Flush()
					}
					select {
					case <-time.After(c.silence):
						_, _ = io.WriteString(w, blob[c.sent:])
					case <-r.Context().Done():
					}
				})
				began := time.Now()
				content, done := repo.download(t.Context(), ocispec.Descriptor{Size: int64(len(blob))}, 0)
				defer done()
				got, err := io.ReadAll(content)
				if c.fails == 0 && (err != nil || string(got) != blob) {
					t.Errorf("got %q, %v", got, err)
				}
				if c.fails > 0 && (!problem.Of(err).GetRetryable() || time.Since(began) != c.fails) {
					t.Errorf("got %v after %s", err, time.Since(began))
				}
			})
		})
	}
}

// serveInMemory returns a repository with the store's own transport.
func serveInMemory(t *testing.T, handler http.HandlerFunc) *repository {
	var network memnettest.Network
	listener, err := network.Listen(network.FreeAddress())
	must(t, err)
	server := &http.Server{Handler: handler}
	go func() { _ = server.Serve(listener) }()
	transport, err := newTransport("")
	must(t, err)
	transport.DialContext, transport.Proxy = network.Dial, nil
	t.Cleanup(func() { _ = server.Close() })
	return &repository{base: &url.URL{Scheme: "http", Host: listener.Addr().String(), Path: "/"}, client: &http.Client{Transport: transport}}
}
