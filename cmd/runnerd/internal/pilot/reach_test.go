package pilot

import (
	"context"
	"net"
	"net/http"
	"strings"
	"syscall"
	"testing"
	"testing/synctest"
	"time"
)

// namedFaults is a network without sockets, in which a host behaves as its name says.
type namedFaults struct{ began time.Time }

func (n namedFaults) RoundTrip(req *http.Request) (*http.Response, error) {
	switch host := req.URL.Host; {
	case host == "silent":
		<-req.Context().Done()
		return nil, context.Cause(req.Context())
	case host == "unrouted":
		return nil, syscall.ENETUNREACH
	case host == "self":
		return nil, &net.OpError{Addr: &net.TCPAddr{IP: net.IPv4(127, 0, 1, 1)}, Err: syscall.ECONNREFUSED}
	case host == "stopped", host == "restarting" && time.Since(n.began) < time.Minute:
		return nil, &net.OpError{Addr: &net.TCPAddr{IP: net.ParseIP("2001:db8::7")}, Err: syscall.ECONNREFUSED}
	}
	return &http.Response{StatusCode: http.StatusNotFound, Body: http.NoBody}, nil
}

func TestAPilotFindsAnAddressOrNamesTheRemedy(t *testing.T) {
	for _, tt := range []struct {
		endpoints, want string
		after           time.Duration
	}{
		{"//a //b", "//a", 0},
		{"//silent //unrouted //b", "//b", 2 * headStart},
		{"//restarting", "//restarting", time.Minute},
		{"//silent", "", attemptLimit},
		{"//unrouted", "", reachLimit},
		{"//self", "", reachLimit},
		{"//stopped", "", 2 * time.Minute},
	} {
		synctest.Test(t, func(t *testing.T) {
			ctx, cancel := context.WithTimeout(t.Context(), 2*time.Minute)
			defer cancel()
			began := time.Now()
			got, err := Job{NetworkRemedy: "use --advertise"}.Reach(ctx, namedFaults{began}, func() []string { return strings.Fields(tt.endpoints) })
			if got != tt.want || time.Since(began) != tt.after || got == "" && !strings.Contains(err.Error(), "--advertise") {
				t.Errorf("%s: got %q after %v: %v", tt.endpoints, got, time.Since(began), err)
			}
		})
	}
}
