package link

import (
	"io"
	"net"
	"testing"
	"testing/synctest"
	"time"
)

func TestASilentRunnerLosesItsLinkUnlessATestKeepsIt(t *testing.T) {
	for value, want := range map[string]time.Duration{"": 10 * time.Second, "1": time.Hour + 5*time.Second} {
		t.Setenv(testPatienceEnv, value)
		synctest.Test(t, func(t *testing.T) {
			coordinator, runner := net.Pipe()
			go func() { _, _ = io.Copy(io.Discard, runner) }()
			began := time.Now()
			client, err := NewClientConn(t.Context(), coordinator)
			if err != nil {
				t.Fatal(err)
			}
			<-client.Done()
			if got := time.Since(began); got != want {
				t.Errorf("with %s=%s, the link ended after %v, want %v", testPatienceEnv, value, got, want)
			}
		})
	}
}
