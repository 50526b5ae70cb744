package kubeapi

import (
	"log/slog"
	"net"
	"net/http"
	"sync"

	"skerry.internal/internal/telemetry/panics"
)

// ServeProbe responds to the kubelet's probes until stop. A probe fails if check does.
func ServeProbe(log *slog.Logger, address string, check func() error) (stop func(), _ error) {
	ln, err := net.Listen("tcp", address)
	if err != nil {
		return nil, err
	}
	probe := http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		if err := check(); err != nil {
			http.Error(w, err.Error(), http.StatusServiceUnavailable)
		}
	})
	server := &http.Server{ReadHeaderTimeout: Timeout, Handler: panics.Handler(log, probe)}
	var serving sync.WaitGroup
	serving.Go(func() { _ = server.Serve(ln) })
	return func() {
		_ = server.Close()
		serving.Wait()
	}, nil
}
