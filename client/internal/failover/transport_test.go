package failover

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"io"
	"net/http"
	"slices"
	"strings"
	"sync"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"connectrpc.com/connect"
	"google.golang.org/protobuf/proto"

	skerryv1 "skerry.internal/proto/skerry/v1"
	"skerry.internal/proto/skerry/v1/skerryv1connect"
)

// network has the endpoints a, b and c, of which a may have a fault.
type network struct {
	duration time.Duration // of a call
	onCall   string        // the fault that a develops once it has received a call

	mu     sync.Mutex
	fault  string
	hosts  []string // that received calls
	bodies [][]byte
}

func (n *network) receive(r *http.Request) (fault string, takes time.Duration) {
	n.mu.Lock()
	defer n.mu.Unlock()
	if r.Method == http.MethodPost {
		body, _ := io.ReadAll(r.Body)
		n.hosts, n.bodies, takes = append(n.hosts, r.URL.Host), append(n.bodies, body), n.duration
		if n.onCall != "" {
			n.fault = n.onCall
		}
	}
	if r.URL.Host == "a" {
		fault = n.fault
	}
	return fault, takes
}

func (n *network) RoundTrip(r *http.Request) (*http.Response, error) {
	res := &http.Response{StatusCode: http.StatusOK, Header: http.Header{"Content-Type": {"application/proto"}}, Body: http.NoBody}
	fault, takes := n.receive(r)
	switch fault {
	case "hangs":
		takes = 24 * time.Hour
	case "slow":
		takes += 3 * time.Second
	case "resets":
		return nil, syscall.ECONNRESET
	case "is foreign":
		return nil, &tls.CertificateVerificationError{Err: x509.UnknownAuthorityError{}}
	case "has no leader":
		res.StatusCode = http.StatusServiceUnavailable
	}
	select {
	case <-r.Context().Done():
		return nil, r.Context().Err()
	case <-time.After(takes):
		return res, nil
	}
}

// call makes one call, which must end within limit of synctest's virtual time.
func (n *network) call(t *testing.T, method string, limit time.Duration) (err error) {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), limit)
	defer cancel()
	client := &http.Client{Transport: New([]string{"http://a", "http://b", "http://c"}, n)}
	executions := skerryv1connect.NewExecutionServiceClient(client, "http://a", connect.WithInterceptors(RepeatStarts(3)))
	switch method {
	case "read":
		_, err = executions.GetExecution(ctx, connect.NewRequest(&skerryv1.GetExecutionRequest{ExecutionId: "x"}))
	case "start":
		_, err = executions.RunShell(ctx, connect.NewRequest(&skerryv1.RunShellRequest{Options: &skerryv1.RunOptions{}}))
	case "append":
		_, err = skerryv1connect.NewFileServiceClient(client, "http://a").WriteFile(ctx, connect.NewRequest(&skerryv1.WriteFileRequest{IfExists: "append"}))
	}
	return err
}

func TestFailover(t *testing.T) {
	const quick = 2 * time.Second
	for name, tt := range map[string]struct {
		net    *network
		method string
		limit  time.Duration
		hosts  string
		err    error
	}{
		"hung":                   {&network{fault: "hangs"}, "append", quick, "b", nil},
		"resetting":              {&network{fault: "resets"}, "append", quick, "b", nil},
		"of another cluster":     {&network{fault: "is foreign"}, "append", quick, "b", nil},
		"cut off from the rest":  {&network{fault: "has no leader"}, "append", quick, "b", nil},
		"hangs during a read":    {&network{onCall: "hangs"}, "read", quick, "a b", nil},
		"resets during a read":   {&network{onCall: "resets"}, "read", quick, "a b", nil},
		"hangs during a start":   {&network{onCall: "hangs"}, "start", quick, "a b", nil},
		"hangs during a write":   {&network{onCall: "hangs"}, "append", time.Minute, "a", errLost},
		"resets during a write":  {&network{onCall: "resets"}, "append", quick, "a", errLost},
		"slow during a write":    {&network{onCall: "slow", duration: time.Minute}, "append", time.Hour, "a", nil},
		"a long wait is healthy": {&network{duration: time.Minute}, "read", time.Hour, "a", nil},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				if err := tt.net.call(t, tt.method, tt.limit); !errors.Is(err, tt.err) || !slices.Equal(tt.net.hosts, strings.Fields(tt.hosts)) {
					t.Errorf("sent to %q with error %v, want %q with %v", tt.net.hosts, err, tt.hosts, tt.err)
				}
			})
		})
	}
}

func TestRepeatedStartKeepsItsKey(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := &network{onCall: "resets"}
		if err := n.call(t, "start", time.Second); err != nil {
			t.Fatal(err)
		}
		var first, second skerryv1.RunShellRequest
		if err := errors.Join(proto.Unmarshal(n.bodies[0], &first), proto.Unmarshal(n.bodies[1], &second)); err != nil {
			t.Fatal(err)
		}
		if a, b := first.Options, second.Options; a.IdempotencyKey == "" || a.IdempotencyKey != b.IdempotencyKey || !a.FirstUse || b.FirstUse {
			t.Errorf("sent %v, then %v", a, b)
		}
	})
}

func TestReusedRequestGetsANewKey(t *testing.T) {
	n := &network{}
	executions := skerryv1connect.NewExecutionServiceClient(&http.Client{Transport: n}, "http://a", connect.WithInterceptors(RepeatStarts(3)))
	shared, seen := &skerryv1.RunOptions{}, map[string]bool{"": true}
	for i, options := range []*skerryv1.RunOptions{shared, shared, nil} {
		_, err := executions.RunCommand(t.Context(), connect.NewRequest(&skerryv1.RunCommandRequest{Program: "true", Options: options}))
		var sent skerryv1.RunCommandRequest
		if err := errors.Join(err, proto.Unmarshal(n.bodies[i], &sent)); err != nil || sent.Program != "true" || seen[sent.Options.GetIdempotencyKey()] {
			t.Fatalf("call %d sent %v: %v", i, &sent, err)
		}
		seen[sent.Options.IdempotencyKey] = true
	}
}

func TestSilenceWithoutAlternative(t *testing.T) {
	for name, tt := range map[string]struct {
		net       *network
		endpoints []string
		err       error
	}{
		"one hung endpoint":       {&network{fault: "hangs"}, []string{"http://a"}, errSilent},
		"all hang during a call":  {&network{onCall: "hangs"}, []string{"http://a", "http://a"}, errSilent},
		"a long wait is healthy":  {&network{duration: time.Hour}, []string{"http://a"}, nil},
		"a slow endpoint is kept": {&network{fault: "slow", duration: time.Hour}, []string{"http://a"}, nil},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				began := time.Now()
				runners := skerryv1connect.NewRunnerServiceClient(&http.Client{Transport: New(tt.endpoints, tt.net)}, "http://a")
				_, err := runners.ListRunners(t.Context(), connect.NewRequest(&skerryv1.ListRunnersRequest{}))
				if !errors.Is(err, tt.err) || err != nil && time.Since(began) > time.Minute {
					t.Errorf("%v after %s of virtual time, want %v", err, time.Since(began), tt.err)
				}
			})
		})
	}
}

func TestRepeatedInstanceStartsKeepTheirKey(t *testing.T) {
	type keyed interface {
		proto.Message
		GetIdempotencyKey() string
		GetFirstUse() bool
	}
	for name, first := range map[string]keyed{"start": &skerryv1.StartInstanceRequest{}, "fork": &skerryv1.ForkInstanceRequest{}} {
		synctest.Test(t, func(t *testing.T) {
			n, second := &network{onCall: "resets"}, proto.Clone(first).(keyed)
			doer := &http.Client{Transport: New([]string{"http://a", "http://b"}, n)}
			instances := skerryv1connect.NewInstanceServiceClient(doer, "http://a", connect.WithInterceptors(RepeatStarts(2)))
			var err error
			if name == "start" {
				_, err = instances.StartInstance(t.Context(), connect.NewRequest(&skerryv1.StartInstanceRequest{}))
			} else {
				_, err = instances.ForkInstance(t.Context(), connect.NewRequest(&skerryv1.ForkInstanceRequest{}))
			}
			if err != nil {
				t.Fatal(err)
			}
			if err := errors.Join(proto.Unmarshal(n.bodies[0], first), proto.Unmarshal(n.bodies[1], second)); err != nil {
				t.Fatal(err)
			}
			if first.GetIdempotencyKey() == "" || first.GetIdempotencyKey() != second.GetIdempotencyKey() || !first.GetFirstUse() || second.GetFirstUse() {
				t.Errorf("%s sent %v, then %v", name, first, second)
			}
		})
	}
}
