package egress

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"io"
	"net"
	"net/http"
	"os"
	"time"
)

// http1 is the only protocol on both sides of a terminated tunnel.
var http1 = []string{"http/1.1"}

// terminate serves a tunnel to a host that gets headers. The gateway is the TLS server of the
// client and a TLS client of the real server, which it verifies before it grants the tunnel.
func (x *exchange) terminate(to *flowConn, client bufferedConn, t target) {
	cert, err := x.s.g.authority.issue(x.s.ca.Load(), t)
	if err != nil {
		x.s.g.log.Warn("egress certificate not issued", "execution", x.s.execution, "err", err)
		x.refuse(client, fail(http.StatusBadGateway, reasonCredential, "the runner cannot sign with the CA that this sandbox trusts; start a new command or instance"))
		return
	}
	server, err := x.secure(to, t)
	if err != nil {
		x.answerFailure(client, err)
		return
	}
	front, err := x.accept(client, t, cert)
	if err != nil {
		x.ended(err)
		return
	}
	x.mute = false // the tunnel carries HTTP
	ctx, cancel := context.WithCancel(x.s.ctx)
	defer cancel()
	x.s.handlers.Go(func() { to.f.closeAtEnd(ctx, client) })
	(&relay{x: x, target: t}).serve(ctx, front, server)
}

// secure makes the TLS connection to the real server.
func (x *exchange) secure(to net.Conn, t target) (*tls.Conn, error) {
	config := &tls.Config{ServerName: t.name(), MinVersion: tls.VersionTLS12, NextProtos: http1}
	for _, h := range x.policy.headersFor(t, true) {
		if h.CAFile == "" {
			continue
		}
		if config.RootCAs == nil {
			config.RootCAs = x509.NewCertPool()
		}
		if data, err := os.ReadFile(h.CAFile); err != nil || !config.RootCAs.AppendCertsFromPEM(data) {
			return nil, fail(http.StatusBadGateway, reasonCredential, "the runner's ca_file for this host can't be read or has no PEM certificate")
		}
	}
	ctx, cancel := context.WithTimeout(x.s.ctx, reachTimeout)
	defer cancel()
	server := tls.Client(to, config)
	err := server.HandshakeContext(ctx)
	if invalid, ok := errors.AsType[*tls.CertificateVerificationError](err); ok {
		return nil, fail(http.StatusBadGateway, reasonCertificate, "the runner does not accept the server's certificate (%.200q)", invalid.Err)
	}
	return server, err
}

// accept grants the tunnel and makes the TLS connection to the client.
func (x *exchange) accept(client net.Conn, t target, cert tls.Certificate) (*tls.Conn, error) {
	_ = client.SetDeadline(time.Now().Add(headTimeout))
	if err := x.grant(client); err != nil {
		return nil, err
	}
	front := tls.Server(client, &tls.Config{MinVersion: tls.VersionTLS12, NextProtos: http1, SessionTicketsDisabled: true,
		GetCertificate: func(hello *tls.ClientHelloInfo) (*tls.Certificate, error) {
			if r := checkName(hello.ServerName, t); r != nil {
				return nil, r
			}
			return &cert, nil
		}})
	err := front.HandshakeContext(x.s.ctx)
	if _, ok := errors.AsType[tls.RecordHeaderError](err); ok {
		return nil, deny(reasonNotTLS, "the tunnel carries TLS only")
	}
	_ = client.SetDeadline(time.Time{})
	return front, err
}

// closeAtEnd closes c when the flow is idle or too old. It replaces a flowConn where net/http
// sets the deadlines, and leaves time to report the timeout.
func (f *flow) closeAtEnd(ctx context.Context, c io.Closer) {
	for f.alive() {
		select {
		case <-ctx.Done():
			return
		case <-time.After(time.Until(f.deadline()) + time.Second):
		}
	}
	_ = c.Close()
}
