package imagefiles

import (
	"archive/tar"
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"os/signal"
	"path/filepath"
	"runtime"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"skerry.internal/internal/linux/layer"
	"skerry.internal/internal/linux/ondemand"
	"skerry.internal/internal/testkit/suitetest"
	"skerry.internal/internal/testkit/waittest"
)

var fileContent = bytes.Repeat([]byte("content."), 2048)

// The kernel sends the first two in the background. For the others, the task itself waits for the response.
var waysToRead = []string{"read", "fault", "direct read", "random fault"}

// readAsTask reads a file in one of its threads, and handles SIGUSR1.
func readAsTask(args []string) error {
	signal.Notify(make(chan os.Signal, 1), unix.SIGUSR1)
	runtime.LockOSThread()
	done := make(chan error)
	go func() { done <- readFile(args[0], args[1]) }()
	return <-done
}

func readFile(name, way string) error {
	fd, err := unix.Open(name, map[string]int{"direct read": unix.O_DIRECT}[way], 0)
	if err != nil {
		return err
	}
	defer unix.Close(fd)
	data := make([]byte, len(fileContent))
	if strings.HasSuffix(way, "read") {
		_, err = unix.Read(fd, data)
	} else {
		data, err = unix.Mmap(fd, 0, len(data), unix.PROT_READ, unix.MAP_PRIVATE)
	}
	if err == nil && way == "random fault" {
		err = unix.Madvise(data, unix.MADV_RANDOM)
	}
	if err == nil && !bytes.Equal(data, fileContent) {
		return errors.New("wrong content")
	}
	return err
}

// served is an image with one file. Only the test's goroutine and its child processes see the mount.
type served struct {
	loan
	t         *testing.T
	dir, file string
	spec      *ondemand.Spec
	server    *ondemand.Server
}

func serveFile(t *testing.T) *served {
	t.Parallel()
	suitetest.Require(t, "FUSE", layer.CheckOnDemand(self(t)))
	runtime.LockOSThread() // the thread ends with the test
	suitetest.Require(t, "a mount namespace", unix.Unshare(unix.CLONE_NEWNS))
	must(t, unix.Mount("", "/", "", unix.MS_REC|unix.MS_PRIVATE, ""))
	l, err := stack{{{tar.Header{Name: "file", Mode: 0o644}, fileContent}}}.borrow()
	must(t, err)
	s := &served{loan: l, t: t, dir: t.TempDir()}
	s.spec = newSpec(t, s.dir, l.index)
	s.spec.Owners = ondemand.Owners{UID: firstID, GID: firstID}
	s.file = filepath.Join(s.spec.Dir, "file")
	s.server, err = ondemand.Start(s.spec, s.dir, &layer.Files{})
	must(t, err)
	t.Cleanup(s.server.Kill)
	must(t, ondemand.Mount(s.server.Socket, ondemand.Device, s.spec.Dir))
	t.Cleanup(func() { unix.Unmount(s.spec.Dir, unix.MNT_DETACH) })
	must(t, unix.Access(s.file, unix.R_OK))
	return s
}

func writeOutcome(t *testing.T, spec *ondemand.Spec, o ondemand.Outcome) {
	data, err := json.Marshal(o)
	must(t, err)
	must(t, os.WriteFile(ondemand.OutcomePath(spec.Dir), data, 0o600))
}

func (s *served) report() ondemand.Report {
	return ondemand.Examine(s.dir, time.Unix(1, 0), time.Time{})
}

func (s *served) wantFault(part string) {
	s.t.Helper()
	if got := s.report().Fault(); !strings.Contains(got, part) || part == "" && got != "" {
		s.t.Errorf("the fault is %q, want %q", got, part)
	}
}

// startReader returns when the server has a read that waits.
func (s *served) startReader(way string) (_ *os.Process, wait func() error) {
	cmd := exec.Command(self(s.t), "read", s.file, way)
	cmd.Stderr = new(bytes.Buffer)
	must(s.t, cmd.Start())
	done := make(chan error, 1)
	go func() { done <- cmd.Wait() }()
	waittest.Until(s.t, "a read that waits", func() bool { return s.report().Waited > 0 })
	return cmd.Process, func() error {
		if err := waittest.Receive(s.t, "the reader's end", done); err != nil {
			return fmt.Errorf("%w: %.300s", err, cmd.Stderr)
		}
		return nil
	}
}

func TestI2AReadOutlastsTheDaemonAndSignals(t *testing.T) {
	for _, way := range waysToRead {
		t.Run(way, func(t *testing.T) {
			s := serveFile(t)
			reader, wait := s.startReader(way)
			threads, err := os.ReadDir(fmt.Sprintf("/proc/%d/task", reader.Pid))
			must(t, err)
			for _, thread := range threads {
				var id int
				fmt.Sscan(thread.Name(), &id)
				must(t, unix.Tgkill(reader.Pid, id, unix.SIGUSR1))
			}
			must(t, unix.Kill(s.server.PID, unix.SIGTERM))
			var requests atomic.Int32
			startDaemon(t, s.spec, func(r ondemand.Request) []byte {
				if requests.Add(1) == 1 {
					return []byte{ondemand.Served, 'x'} // it dies within a response
				}
				return s.respond(r)
			})
			must(t, wait())
			s.wantFault("")
		})
	}
}

func TestI1AReaderThatWaitsCanBeKilled(t *testing.T) {
	for _, way := range waysToRead {
		t.Run(way, func(t *testing.T) {
			s := serveFile(t)
			reader, wait := s.startReader(way)
			_, waitForOther := s.startReader(way)
			must(t, reader.Kill())
			if err := wait(); !strings.Contains(fmt.Sprint(err), "killed") {
				t.Error(err)
			}
			startDaemon(t, s.spec, s.respond)
			must(t, waitForOther())
			s.wantFault("")
		})
	}
}

func TestAReadThatWaitsFindsTheUnpackedLayers(t *testing.T) {
	s := serveFile(t)
	_, wait := s.startReader("read")
	dir := t.TempDir()
	must(t, os.WriteFile(filepath.Join(dir, "file"), fileContent, 0o644))
	writeOutcome(t, s.spec, ondemand.Outcome{Layers: []string{dir}})
	must(t, wait())
	s.wantFault("")
}

func TestTheDaemonServesWhatTheLayersHaveLost(t *testing.T) {
	s := serveFile(t)
	writeOutcome(t, s.spec, ondemand.Outcome{Layers: []string{t.TempDir()}})
	startDaemon(t, s.spec, s.respond)
	must(t, readFile(s.file, "read"))
	s.wantFault("")
}

func TestI12AKilledServerIsAFaultBeforeAReadFails(t *testing.T) {
	for range 8 { // the two events are microseconds apart
		t.Run("", func(t *testing.T) {
			s := serveFile(t)
			must(t, unix.Kill(s.server.PID, unix.SIGKILL))
			if readFile(s.file, "read") == nil {
				t.Error("the read has succeeded")
			}
			s.wantFault("has ended")
			s.server.Dismiss()
			s.wantFault("has ended")
		})
	}
}

func TestI12AFaultPrecedesTheErrorOfARead(t *testing.T) {
	for name, cause := range map[string]func(*served){
		"no source": func(s *served) {
			startDaemon(s.t, s.spec, func(ondemand.Request) []byte { return []byte{ondemand.Failed} })
		},
		"wrong index": func(s *served) {
			startDaemon(s.t, s.spec, s.respond)
			writeOutcome(s.t, s.spec, ondemand.Outcome{Wrong: true})
		},
	} {
		t.Run(name, func(t *testing.T) {
			s := serveFile(t)
			cause(s)
			if err := readFile(s.file, "read"); !errors.Is(err, unix.EIO) {
				t.Errorf("the read returns %v", err)
			}
			s.wantFault("could not be loaded")
		})
	}
}

func TestI12AnAbortedMountIsAFault(t *testing.T) {
	for _, waiting := range []bool{false, true} {
		t.Run(fmt.Sprint("waiting=", waiting), func(t *testing.T) {
			s := serveFile(t)
			var st unix.Stat_t
			must(t, unix.Stat(s.file, &st))
			control := t.TempDir()
			must(t, unix.Mount("none", control, "fusectl", 0, ""))
			defer unix.Unmount(control, unix.MNT_DETACH)
			if waiting {
				_, wait := s.startReader("read")
				defer wait()
			}
			must(t, os.WriteFile(fmt.Sprintf("%s/%d/abort", control, unix.Minor(st.Dev)), []byte("1"), 0))
			waittest.Until(t, "the fault", func() bool { return s.report().Fault() != "" })
		})
	}
}

func TestADismissedServerIsNoFault(t *testing.T) {
	s := serveFile(t)
	_, wait := s.startReader("direct read")
	s.server.Dismiss()
	must(t, unix.Kill(s.server.PID, unix.SIGKILL))
	if wait() == nil {
		t.Error("the read has succeeded")
	}
	s.server.Check()
	s.wantFault("")
}
