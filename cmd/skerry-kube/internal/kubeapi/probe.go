package kubeapi

import (
	"net"
	"net/http"
	"sync"
)

// ServeProbe responds to the kubelet's probes until stop. A probe fails if check does.
func ServeProbe(address string, check func() error) (stop func(), _ error) {
	ln, err := net.Listen("tcp", address)
	if err != nil {
		return nil, err
	}
	server := &http.Server{ReadHeaderTimeout: Timeout, Handler: http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		if err := check(); err != nil {
			http.Error(w, err.Error(), http.StatusServiceUnavailable)
		}
	})}
	var serving sync.WaitGroup
	serving.Go(func() { _ = server.Serve(ln) })
	return func() {
		_ = server.Close()
		serving.Wait()
	}, nil
}
