package display

import (
	"crypto/x509"
	"errors"
	"fmt"
	"io"
	"strings"
	"syscall"
	"testing"

	"connectrpc.com/connect"

	"skerry.internal/internal/base/endpoint"
)

// Who calls a new cluster for the first time lacks its authority, not the cluster.
func TestUnreachableSaysWhatToDo(t *testing.T) {
	for want, cause := range map[string]error{
		"--ca-file":                    fmt.Errorf("dial: %w", x509.UnknownAuthorityError{}),
		"skerry dev":                   endpoint.LocalError{Err: errors.New("connection refused")},
		"tls.names":                    x509.HostnameError{Certificate: &x509.Certificate{}, Host: "head"},
		"has a leader":                 x509.HostnameError{Certificate: &x509.Certificate{}, Host: "10.1.0.2"},
		"any proxy":                    syscall.ECONNREFUSED,
		"in the context file":          syscall.ECONNREFUSED,
		"systemctl status coordinator": errors.New("connection refused"),
	} {
		if got := Message(connect.NewError(connect.CodeUnavailable, cause)); !strings.Contains(got, want) {
			t.Errorf("%v: %q does not name %s", cause, got, want)
		}
	}
}

func TestALostConnectionSaysToRepeat(t *testing.T) {
	for _, code := range []connect.Code{connect.CodeUnavailable, connect.CodeUnknown, connect.CodeInvalidArgument} {
		for cause, want := range map[error]bool{io.ErrUnexpectedEOF: true, syscall.ECONNRESET: true, syscall.ECONNREFUSED: false} {
			if got := Message(connect.NewError(code, cause)); strings.Contains(got, "repeat the command") != want {
				t.Errorf("%v, %v: %q", code, cause, got)
			}
		}
	}
}
