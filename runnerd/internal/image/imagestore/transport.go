package imagestore

import (
	"crypto/tls"
	"crypto/x509"
	"errors"
	"io/fs"
	"net"
	"net/http"
	"os"
	"time"

	"skerry.internal/internal/base/envproxy"
)

const (
	dialTimeout      = 10 * time.Second
	handshakeTimeout = time.Minute
)

// newTransport sets no limit on the wait for a response, because a caching registry may send nothing
// until it has the whole layer. Each request has progressTimeout instead.
func newTransport(caFile string) (*http.Transport, error) {
	t := &http.Transport{Proxy: envproxy.Default, OnProxyConnectResponse: envproxy.ExplainRefusal,
		MaxIdleConnsPerHost: concurrentLayers, DisableCompression: true, ReadBufferSize: 64 << 10,
		DialContext: (&net.Dialer{Timeout: dialTimeout}).DialContext, TLSHandshakeTimeout: handshakeTimeout}
	if caFile == "" {
		return t, nil
	}
	pem, err := os.ReadFile(caFile)
	if err != nil {
		return nil, err
	}
	pool, err := x509.SystemCertPool()
	if err != nil || !pool.AppendCertsFromPEM(pem) {
		return nil, errors.Join(err, fs.ErrInvalid)
	}
	t.TLSClientConfig = &tls.Config{RootCAs: pool, MinVersion: tls.VersionTLS12}
	return t, nil
}
