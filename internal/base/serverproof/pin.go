package serverproof

import (
	"bytes"
	"context"
	"crypto/tls"
	"encoding/pem"
	"errors"
	"io"
	"net"
	"os"
	"syscall"
)

// Pinned returns a Dial whose connections reach only the server that has the key of a PEM certificate.
func Pinned(dial Dial, certificate string) (Dial, error) {
	want, _ := pem.Decode([]byte(certificate))
	if want == nil {
		return nil, errors.New("server_cert: not a PEM certificate; start skerry dev again, which writes the context file")
	}
	config := &tls.Config{
		MinVersion:                  tls.VersionTLS13,
		CurvePreferences:            []tls.CurveID{tls.CurveP256}, // the fastest, because every command pays for a handshake
		DynamicRecordSizingDisabled: true,
		InsecureSkipVerify:          true, //nolint:gosec // VerifyConnection accepts one certificate
		VerifyConnection: func(state tls.ConnectionState) error {
			if !bytes.Equal(state.PeerCertificates[0].Raw, want.Bytes) {
				return errors.New("it has another certificate")
			}
			return nil
		},
	}
	return func(ctx context.Context, network, address string) (net.Conn, error) {
		raw, err := dial(ctx, network, address)
		if err != nil {
			return nil, err
		}
		conn := tls.Client(raw, config)
		if err := conn.HandshakeContext(ctx); err != nil {
			_ = raw.Close()
			return nil, handshakeFailure(address, err)
		}
		return conn, nil
	}, nil
}

// handshakeFailure does not blame a server that is stopping, or a forward whose target is down.
func handshakeFailure(address string, err error) error {
	for _, ordinary := range []error{io.EOF, syscall.ECONNRESET, syscall.EPIPE, context.Canceled, context.DeadlineExceeded, os.ErrDeadlineExceeded} {
		if errors.Is(err, ordinary) {
			return &net.OpError{Op: "dial", Net: "tcp", Err: err}
		}
	}
	return refusal("the server at %s is not the skerry dev that wrote the context file (%v), so it got no token; "+
		"start yours, on a free port if necessary: skerry dev --listen 127.0.0.1:0", address, err)
}
