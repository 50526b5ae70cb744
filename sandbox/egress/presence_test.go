package egress

import (
	"context"
	"io"
	"net"
	"os"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"skerry.internal/internal/linux/outage"
	"skerry.internal/internal/testkit/waittest"
)

// watcher is a Supervisor without a router.
type watcher struct {
	watch outage.Watch
	log   outage.Log
}

func (w *watcher) Attend(context.Context, outage.Kind) (*outage.Presence, []outage.Request, error) {
	ends, err := unix.Socketpair(unix.AF_UNIX, unix.SOCK_SEQPACKET|unix.SOCK_CLOEXEC|unix.SOCK_NONBLOCK, 0)
	if err != nil {
		return nil, nil, err
	}
	w.watch.Attend(ends[0], outage.Sandbox{Log: &w.log})
	return outage.Attend(os.NewFile(uintptr(ends[1]), "supervisor"))
}

func (*watcher) RouterSockets(context.Context) ([]*os.File, error) { return nil, nil }

// The sandbox ends as soon as its program could, which is when the gateway begins to close its connections.
func TestASandboxThatEndsWithTheGatewaysConnectionsIsMarked(t *testing.T) {
	server := raw(t, func(c net.Conn) { _, _ = io.Copy(io.Discard, c) })
	f := newFixture(t, nil, map[string][]string{"a.example": {publicAddr}}, map[string]string{publicAddr + ":443": server}, "a.example:443")
	w, s, began := &watcher{log: outage.Log{Dir: t.TempDir()}}, f.router().s, time.Now()
	f.Serve("ex_1", w, nil)
	waittest.Until(t, "the gateway attends", s.presence.attends)
	if _, refused := f.tunnel(t, "a.example:443"); refused != "" {
		t.Fatal(refused)
	}
	cancel := s.cancel
	s.cancel = func() { w.watch.Close(); cancel() }
	f.Close()
	if outage.Find(began, time.Time{}, w.log.Dir) == "" {
		t.Error("the broken connection is not recorded")
	}
}
