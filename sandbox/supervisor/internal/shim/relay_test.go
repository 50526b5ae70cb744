package shim

import (
	"os"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"skerry.internal/sandbox/supervisor/internal/execdir"
)

func TestI2ARelayedServerCreatesItsSocket(t *testing.T) {
	for name, event := range map[string]func(s *server, daemon int) time.Time{
		"when the daemon is gone": func(s *server, daemon int) time.Time {
			_ = unix.Shutdown(daemon, unix.SHUT_RDWR)
			s.serveRelay()
			return time.Now()
		},
		"after the delay": func(s *server, _ int) time.Time { return s.bindAt },
		"after a failure": func(s *server, _ int) time.Time {
			_ = os.Mkdir(execdir.SockFile, 0o700)
			s.bindIfDue(s.bindAt)
			_ = os.Remove(execdir.SockFile)
			return s.wakeAt()
		},
	} {
		t.Run(name, func(t *testing.T) {
			t.Chdir(t.TempDir())
			conn, daemon, err := controlPair()
			if err != nil {
				t.Fatal(err)
			}
			defer unix.Close(conn)
			defer unix.Close(daemon)
			now, s := time.Now(), relayed(newProcess("."), conn)
			defer s.close()
			s.bindAt = now.Add(time.Hour)
			s.bindIfDue(now)
			if found, _ := execdir.Exists(".", execdir.SockFile); found {
				t.Fatal("a short command has a socket")
			}
			s.bindIfDue(event(s, daemon))
			if found, _ := execdir.Exists(".", execdir.SockFile); !found || !s.wakeAt().IsZero() {
				t.Errorf("socket: %v; next attempt: %v", found, s.wakeAt())
			}
		})
	}
}
