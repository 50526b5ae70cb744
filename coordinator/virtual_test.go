package coordinator

import (
	"context"
	"crypto/tls"
	"net"
	"testing"
	"testing/synctest"
	"time"

	"skerry.internal/internal/testkit/memnettest"
	"skerry.internal/internal/testkit/suitetest"
	"skerry.internal/internal/testkit/waittest"
)

// virtual runs a test on virtual time, beside the other tests. The harness then uses a network in
// memory. The clock advances only while every goroutine waits, so time.Sleep(time.Hour) is cheap,
// and synctest.Wait returns when the cluster has done all that it can do without more time.
//
// The test cannot call t.Run, so a table has one virtual in each subtest. Real sockets and child
// processes stop the clock. So does a wait for a sync.Mutex whose holder waits for a timer.
func virtual(t *testing.T, test func(*testing.T)) {
	t.Helper()
	t.Parallel()
	virtualAlone(t, test)
}

// virtualAlone is virtual for a test that measures the whole process, so no other test runs beside it.
func virtualAlone(t *testing.T, test func(*testing.T)) {
	t.Helper()
	synctest.Test(t, func(t *testing.T) {
		// The clock stops when the test returns, but some goroutines end only after a timeout.
		t.Cleanup(func() { time.Sleep(time.Hour) })
		test(t)
	})
}

var memoryNetwork memnettest.Network

// freeAddress is one that nothing listens on at the moment.
func freeAddress(t testing.TB) string {
	if waittest.Virtual() {
		return memoryNetwork.FreeAddress()
	}
	return suitetest.FreeAddress(t)
}

func listen(t testing.TB, address string) net.Listener {
	t.Helper()
	open := func(address string) (net.Listener, error) { return net.Listen("tcp", address) }
	if waittest.Virtual() {
		open = memoryNetwork.Listen
	}
	ln, err := open(address)
	if err != nil {
		t.Fatal(err)
	}
	return ln
}

func dial(ctx context.Context, network, address string) (net.Conn, error) {
	if waittest.Virtual() {
		return memoryNetwork.Dial(ctx, network, address)
	}
	return new(net.Dialer).DialContext(ctx, network, address)
}

func dialTLS(ctx context.Context, address string, conf *tls.Config) (*tls.Conn, error) {
	raw, err := dial(ctx, "tcp", address)
	if err != nil {
		return nil, err
	}
	if conf.ServerName == "" {
		conf = conf.Clone()
		conf.ServerName, _, _ = net.SplitHostPort(address)
	}
	conn := tls.Client(raw, conf)
	if err := conn.HandshakeContext(ctx); err != nil {
		_ = raw.Close()
		return nil, err
	}
	return conn, nil
}

// onTestNetwork gives a coordinator on virtual time its sockets in memory.
func onTestNetwork(t testing.TB, cfg Config, h hooks) hooks {
	if !waittest.Virtual() {
		return h
	}
	if h.dial == nil {
		h.dial = dial
	}
	if cfg.Cluster.Enabled() {
		h.listen = memoryNetwork.Listen
	}
	h.adminListener = listen(t, freeAddress(t))
	return h
}
