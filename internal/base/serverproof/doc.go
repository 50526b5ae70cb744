// Package serverproof keeps a saved token from whoever takes over a plain loopback port.
//
// skerry dev also accepts TLS on its plain port, and saves its certificate in the context file.
// A client that has the certificate sends its HTTP requests inside TLS. The proof is thus part of each
// connection: a relay sees nothing, and a server that is replaced later gets no request.
//
// For a context without a certificate, the client asks Linux who owns the other end of each connection.
package serverproof

import (
	"context"
	"fmt"
	"net"
)

// Dial has the type of http.Transport.DialContext.
type Dial func(ctx context.Context, network, address string) (net.Conn, error)

// Error says that a server has not proved itself. Its text has a remedy.
type Error struct{ text string }

// Error implements error.
func (e *Error) Error() string { return e.text }

// refusal is a dial error, which tells callers that nothing was sent.
func refusal(format string, args ...any) error {
	return &net.OpError{Op: "dial", Net: "tcp", Err: &Error{fmt.Sprintf(format, args...)}}
}
