package display

import (
	"crypto/x509"
	"errors"
	"fmt"
	"strings"
	"testing"

	"connectrpc.com/connect"

	"skerry.internal/internal/endpoint"
)

// Who calls a new cluster for the first time lacks its authority, not the cluster.
func TestUnreachableSaysWhatToDo(t *testing.T) {
	for want, cause := range map[string]error{
		"--ca-file":                    fmt.Errorf("dial: %w", x509.UnknownAuthorityError{}),
		"skerry dev":                   endpoint.LocalError{Err: errors.New("connection refused")},
		"tls.names":                    x509.HostnameError{Certificate: &x509.Certificate{}, Host: "head"},
		"systemctl status coordinator": errors.New("connection refused"),
	} {
		if got := Message(connect.NewError(connect.CodeUnavailable, cause)); !strings.Contains(got, want) {
			t.Errorf("%v: %q does not name %s", cause, got, want)
		}
	}
}
