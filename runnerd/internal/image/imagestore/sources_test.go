package imagestore

import (
	"fmt"
	"log/slog"
	"net"
	"slices"
	"strings"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"skerry.internal/internal/testkit/imagetest"
	"skerry.internal/proto/problem"
)

func TestPullOutlastsEachFaultOfARegistry(t *testing.T) {
	t.Parallel()
	f, registry := newFixture(t), imagetest.StartFaultyRegistry(t)
	f.allow(registry.Host)
	f.settings.firstPause = time.Millisecond
	for _, fault := range imagetest.Faults {
		ref := registry.Push(t, string(fault)+":1", small(t, string(fault)))
		registry.Set(fault)
		f.settings.RetryFor = 0
		if fault != imagetest.RetryAfter { // it takes seconds
			if _, err := f.Pull(t.Context(), "ann", ref); problem.Of(err).GetReason() != problem.UpstreamFailed || !problem.Of(err).GetRetryable() {
				t.Errorf("%s without patience: %v", fault, err)
			}
		}
		f.settings.RetryFor = time.Hour
		done := make(chan error, 1)
		go func() {
			_, err := f.Pull(t.Context(), "ann", ref)
			done <- err
		}()
		for !strings.Contains(f.WaitingFor(ref), registry.Host) {
			select {
			case err := <-done:
				t.Fatalf("%s: the pull did not wait: %v", fault, err)
			case <-time.After(time.Millisecond):
			}
		}
		registry.Set(imagetest.NoFault)
		must(t, <-done)
		if f.read("ann", ref, "file") != string(fault) || f.WaitingFor(ref) != "" {
			t.Errorf("%s: wrong file, or it still waits for %q", fault, f.WaitingFor(ref))
		}
	}
}

func TestHowLongAPullWaits(t *testing.T) {
	const patience = 5 * time.Minute
	refused, noRoute := &net.OpError{Op: "dial", Err: syscall.ECONNREFUSED}, &net.OpError{Op: "dial", Err: syscall.ENETUNREACH}
	missing, denied, busy := &statusError{code: 404}, &statusError{code: 403}, &statusError{code: 429}
	for name, c := range map[string]struct {
		// sources has the failures of the mirrors, and last that of the registry.
		sources []error
		reached bool
		want    string
		after   time.Duration
	}{
		"refused":                        {sources: []error{refused}, want: "refused", after: patience},
		"throttled":                      {sources: []error{busy}, want: "429", after: patience},
		"Retry-After":                    {sources: []error{&statusError{code: 429, retryAfter: 2 * time.Minute}}, want: "429", after: 4 * time.Minute},
		"Retry-After of hours":           {sources: []error{&statusError{code: 429, retryAfter: time.Hour}}, want: "429"},
		"missing":                        {sources: []error{missing}, want: "does not have"},
		"denied":                         {sources: []error{denied}, want: "denied"},
		"never routed":                   {sources: []error{noRoute}, want: "unreachable", after: 15 * time.Second},
		"route lost":                     {sources: []error{noRoute}, reached: true, want: "unreachable", after: patience},
		"mirrors down":                   {sources: []error{refused, busy, nil}, want: "<nil>"},
		"mirror down, image missing":     {sources: []error{refused, missing}, want: "does not have"},
		"mirror busy, registry denies":   {sources: []error{busy, denied}, want: "429", after: patience},
		"mirror busy, no Internet":       {sources: []error{busy, noRoute}, want: "429", after: patience},
		"mirror lacks it, no Internet":   {sources: []error{missing, noRoute}, want: "does not have", after: 15 * time.Second},
		"mirror lacks it, registry busy": {sources: []error{missing, busy}, want: "429", after: patience},
		"mirror lacks it, registry down": {sources: []error{missing, refused}, reached: true, want: "refused", after: patience},
	} {
		synctest.Test(t, func(t *testing.T) {
			hosts := []string{"one.example", "two.example", "registry.example"}[3-len(c.sources):]
			j := &job{store: &Store{log: slog.New(slog.DiscardHandler)},
				limits: Settings{RetryFor: patience, Registries: map[string]Registry{"registry.example": {Mirrors: hosts[:len(hosts)-1]}}}}
			r, err := parseRef("registry.example/app", "")
			must(t, err)
			began := time.Now()
			err = j.eachSource(t.Context(), r, func(repo *repository) error { // it sends nothing
				repo.served.Store(c.reached)
				return repo.failure(t.Context(), c.sources[slices.Index(hosts, repo.host)])
			})
			if !strings.Contains(fmt.Sprint(err), c.want) || time.Since(began) != c.after {
				t.Errorf("%s: %v after %s, want %q after %s", name, err, time.Since(began), c.want, c.after)
			}
		})
	}
}
