package coordinator

import (
	"crypto/tls"
	"fmt"
	"net"
	"net/url"
	"slices"
	"time"

	pki "skerry.internal/proto/identity"
)

// servesTLS reports whether the API is served with TLS.
func (c *Config) servesTLS() bool { return c.TLS.Enabled() || c.TLS.Cluster || c.Cluster.Enabled() }

// hosts are the names and addresses that this coordinator's certificate is good
// for, beside the name that members ask for.
func (c *Config) hosts() []string {
	out := []string{"localhost", "127.0.0.1", "::1"}
	add := func(host string) {
		if ip := net.ParseIP(host); host == "" || (ip != nil && ip.IsUnspecified()) || slices.Contains(out, host) {
			return
		}
		out = append(out, host)
	}
	if host, _, err := net.SplitHostPort(c.Listen); err == nil {
		add(host)
	}
	if u, err := url.Parse(c.Advertise); err == nil {
		add(u.Hostname())
	}
	for _, host := range c.TLS.Names {
		add(host)
	}
	return out
}

// loadCertificate reads the operator's certificate. After an error the old one stays in use.
func (s *settings) loadCertificate(t TLS) error {
	if !t.Enabled() {
		s.certificate.Store(nil)
		return nil
	}
	cert, err := tls.LoadX509KeyPair(t.CertFile, t.KeyFile)
	if err != nil {
		return fmt.Errorf("tls.cert_file, tls.key_file: %w", err)
	}
	s.certificate.Store(&cert)
	return nil
}

// certificateExpiry is zero without an operator's certificate.
func (s *settings) certificateExpiry() time.Time {
	if cert := s.certificate.Load(); cert != nil {
		return cert.Leaf.NotAfter
	}
	return time.Time{}
}

// tlsConfig is what the API is served with; nil: clear text. Members of the
// cluster, who ask for identity.ServerName, are shown the cluster's certificate
// and asked for theirs; others see the operator's where there is one.
func (s *settings) tlsConfig(identity *pki.Identity) (*tls.Config, error) {
	s.reloading.Lock()
	defer s.reloading.Unlock()
	cfg := s.cfg.Load()
	if !cfg.servesTLS() {
		return nil, nil
	}
	if err := s.loadCertificate(cfg.TLS); err != nil {
		return nil, err
	}
	protocols := []string{"h2", "http/1.1"}
	members := identity.ServerTLS()
	members.NextProtos = protocols
	out := &tls.Config{MinVersion: tls.VersionTLS12, NextProtos: protocols}
	out.GetCertificate = func(hello *tls.ClientHelloInfo) (*tls.Certificate, error) {
		if cert := s.certificate.Load(); cert != nil {
			return cert, nil
		}
		return members.GetCertificate(hello)
	}
	out.GetConfigForClient = func(hello *tls.ClientHelloInfo) (*tls.Config, error) {
		if hello.ServerName == pki.ServerName {
			return members, nil
		}
		return nil, nil
	}
	return out, nil
}
