package nshold

import (
	"errors"
	"net"
	"os"
	"path/filepath"
	"testing"

	"golang.org/x/sys/unix"

	"skerry.internal/internal/testkit/waittest"
)

// supervisor sends a pipe's write end in place of a namespace. The read end shows whether that is held.
type supervisor struct {
	t    *testing.T
	h    *holder
	conn *net.UnixConn
	pipe [2]int
}

func (s supervisor) await(what string, holds func(*sandbox) bool) {
	s.t.Helper()
	var st unix.Stat_t
	_ = unix.Fstat(s.pipe[0], &st)
	waittest.For(s.t, what, func() error {
		s.h.mu.Lock()
		defer s.h.mu.Unlock()
		for _, box := range s.h.sandboxes {
			var other unix.Stat_t
			if len(box.namespaces) > 0 && unix.Fstat(box.namespaces[0], &other) == nil && other.Ino == st.Ino && holds(box) {
				return nil
			}
		}
		return os.ErrNotExist
	})
}

func (s supervisor) end() supervisor {
	_ = s.conn.Close()
	s.await("its end", func(box *sandbox) bool { return box.ended })
	return s
}

func (s supervisor) held() error {
	_, err := unix.Read(s.pipe[0], make([]byte, 1))
	return err
}

func TestNamespacesAreHeldUntilALaterProbe(t *testing.T) {
	h := &holder{}
	path := filepath.Join(t.TempDir(), socketName)
	listener, err := listen(path)
	if err != nil {
		t.Fatal(err)
	}
	defer listener.Close()
	daemon, err := dial(path)
	if err != nil {
		t.Fatal(err)
	}
	defer daemon.Close()
	served := make(chan error)
	go func() { served <- h.serve(int(listener.Fd()), path) }()
	start := func(probe bool, devices ...string) supervisor {
		s := supervisor{t: t, h: h}
		s.conn, err = net.DialUnix("unixpacket", nil, &net.UnixAddr{Name: path})
		if err := errors.Join(err, unix.Pipe2(s.pipe[:], unix.O_NONBLOCK)); err != nil {
			t.Fatal(err)
		}
		_, _, err = s.conn.WriteMsgUnix([]byte(Label(probe, devices)), unix.UnixRights(s.pipe[1]), nil)
		if err := errors.Join(err, unix.Close(s.pipe[1])); err != nil {
			t.Fatal(err)
		}
		s.await("its message", func(*sandbox) bool { return true })
		return s
	}
	first, other := start(true, "a").end(), start(true, "c").end()
	lease := start(false, "a", "b")
	var refused supervisor
	for range keptProbes {
		if first.held() == nil {
			t.Error("the first probe was released early")
		}
		refused = start(true, "a").end()
	}
	waittest.For(t, "the first probe's release", first.held)
	lease.end()
	cut := start(true, "b")
	if _, err := cut.conn.Write([]byte(CutOff)); err != nil {
		t.Fatal(err)
	}
	cut.end()
	last := start(true, "b")
	if lease.held() == nil {
		t.Error("the lease was released before a probe after it had run to its end")
	}
	last.end()
	waittest.For(t, "the lease's release", lease.held)
	waittest.For(t, "the release of the probe that was cut off", cut.held)
	if other.held() == nil || refused.held() == nil || last.held() == nil {
		t.Error("the last probe of a device was released")
	}
	if err := errors.Join(os.Remove(path), <-served); err != nil {
		t.Error(err)
	}
}

func TestOnlyIdleProbesDoNotKeepTheHolderRunning(t *testing.T) {
	idle := &sandbox{probe: true, devices: []string{"a"}, ended: true}
	for name, test := range map[string]struct {
		other *sandbox
		want  bool
	}{
		"another idle probe":          {idle, false},
		"a daemon":                    {&sandbox{}, true},
		"a daemon that has just left": {&sandbox{ended: true}, true},
		"a running probe":             {&sandbox{probe: true, devices: []string{"a"}}, true},
		"a lease that awaits a probe": {&sandbox{devices: []string{"a"}, ended: true}, true},
	} {
		h := &holder{sandboxes: []*sandbox{idle, test.other}}
		if got := h.needed(); got != test.want {
			t.Errorf("with %s, needed is %v", name, got)
		}
	}
}
