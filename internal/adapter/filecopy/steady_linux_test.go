package filecopy

import (
	"archive/tar"
	"bytes"
	"errors"
	"io"
	"os"
	"runtime"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"golang.org/x/sys/unix"
)

func openFile(t *testing.T, name string, flag int) *os.File {
	t.Helper()
	f, err := os.OpenFile(name, flag, 0)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { f.Close() })
	return f
}

func TestSteadyNoticesChanges(t *testing.T) {
	future := time.Now().Add(time.Hour) // the file stays recent
	for name, change := range map[string]func(f *os.File, mapped []byte){
		"unchanged": func(*os.File, []byte) {},
		"rewritten": func(f *os.File, _ []byte) { f.WriteAt([]byte("NEW TEXT"), 0) },
		"extended":  func(f *os.File, _ []byte) { f.WriteAt([]byte("NEW TEXT and more"), 0) },
		"truncated": func(f *os.File, _ []byte) { f.Truncate(2) },
		"time reset": func(f *os.File, _ []byte) {
			f.WriteAt([]byte("NEW TEXT"), 0)
			os.Chtimes(f.Name(), future, future)
		},
		"times not set": func(_ *os.File, mapped []byte) { copy(mapped, "NEW TEXT") },
	} {
		dir := t.TempDir()
		writeFiles(t, dir, "old text", "f")
		writer := openFile(t, dir+"/f", os.O_RDWR)
		mapped, err := syscall.Mmap(int(writer.Fd()), 0, 8, syscall.PROT_READ|syscall.PROT_WRITE, syscall.MAP_SHARED)
		if err != nil {
			t.Fatal(err)
		}
		mapped[0] = 'o' // only the first write to a page sets the times
		os.Chtimes(dir+"/f", future, future)
		r := Steady(openFile(t, dir+"/f", os.O_RDONLY), "f")
		r.Read(make([]byte, 4))
		change(writer, mapped)
		if _, err := io.ReadAll(r); errors.Is(err, ErrChanged) != (name != "unchanged") {
			t.Errorf("%s: error %v", name, err)
		}
		syscall.Munmap(mapped)
	}
}

// A log, or a file whose attributes change, is copied from where the input stands.
func TestSteadyAcceptsWhatKeepsTheBytes(t *testing.T) {
	for want, change := range map[string]func(f *os.File){
		"d textmore": func(f *os.File) { f.WriteAt([]byte("more"), 8) },
		"d text":     func(f *os.File) { f.Chmod(0o400); os.Remove(f.Name()) },
	} {
		dir := t.TempDir()
		writeFiles(t, dir, "old text", "f")
		input := openFile(t, dir+"/f", os.O_RDONLY)
		input.Seek(2, io.SeekStart)
		r := Steady(input, "f")
		change(openFile(t, dir+"/f", os.O_RDWR))
		if text, err := io.ReadAll(r); err != nil || string(text) != want {
			t.Errorf("text %q, error %v, want %q", text, err, want)
		}
	}
}

// On one CPU, the reader often runs while the writer is suspended in the middle of a write.
func TestSteadyNoticesAWriteInFlight(t *testing.T) {
	const size = 16 << 20
	dir := t.TempDir()
	writeFiles(t, dir, strings.Repeat("a", size), "f")
	var allowed, one unix.CPUSet
	if err := unix.SchedGetaffinity(0, &allowed); err != nil {
		t.Fatal(err)
	}
	for cpu := 0; one.Count() == 0; cpu++ {
		if allowed.IsSet(cpu) {
			one.Set(cpu)
		}
	}
	pin := func() {
		runtime.LockOSThread() // the thread ends with its goroutine
		unix.SchedSetaffinity(0, &one)
	}
	var done atomic.Bool
	var writing sync.WaitGroup
	defer writing.Wait()
	defer done.Store(true)
	writer := openFile(t, dir+"/f", os.O_RDWR)
	writing.Go(func() {
		pin()
		unix.Setpriority(unix.PRIO_PROCESS, unix.Gettid(), 10)
		versions := [][]byte{bytes.Repeat([]byte("b"), size), bytes.Repeat([]byte("c"), size)}
		for i := 0; !done.Load(); i++ {
			writer.WriteAt(versions[i%2], 0)
		}
	})
	pin()
	content := make([]byte, size)
	for range 25 {
		f, err := (&Packer{}).open(dir + "/f")
		if err != nil {
			t.Fatal(err)
		}
		f.recent = true // even if this machine pauses
		err = f.readRest(content)
		f.Close()
		if err == nil && bytes.Count(content, content[:1]) != size {
			t.Fatal("accepted bytes of two versions")
		}
	}
}

func TestSteadyReadsGeneratedFiles(t *testing.T) {
	if text, err := io.ReadAll(Steady(openFile(t, "/proc/sys/kernel/random/uuid", os.O_RDONLY), "f")); err != nil || len(text) == 0 {
		t.Errorf("text %q, error %v", text, err)
	}
}

type writerFunc func([]byte)

func (w writerFunc) Write(p []byte) (int, error) {
	w(p)
	return len(p), nil
}

func TestArchiveNeverCompletesAChangedFile(t *testing.T) {
	dir := t.TempDir()
	writeFiles(t, dir, strings.Repeat("a", 2*heldBack), "f")
	writer := openFile(t, dir+"/f", os.O_RDWR)
	var p Packer
	var archive bytes.Buffer
	p.AddContents(dir)
	err := p.Pack(&archive, writerFunc(func([]byte) { writer.WriteAt([]byte("b"), 0) }))
	entries := tar.NewReader(&archive)
	entries.Next()
	if _, cut := io.ReadAll(entries); !errors.Is(err, ErrChanged) || cut == nil {
		t.Errorf("errors %v and %v", err, cut)
	}
}

func TestArchiveHasAGrowingFileUpToItsFirstSize(t *testing.T) {
	dir, content := t.TempDir(), strings.Repeat("a", 2*heldBack)
	writeFiles(t, dir, content, "f")
	writer := openFile(t, dir+"/f", os.O_WRONLY|os.O_APPEND)
	var p Packer
	var archive bytes.Buffer
	p.AddContents(dir)
	err := p.Pack(&archive, writerFunc(func([]byte) { writer.WriteString("b") }))
	entries := tar.NewReader(&archive)
	entries.Next()
	if got, cut := io.ReadAll(entries); err != nil || cut != nil || len(p.Skipped) > 0 || string(got) != content {
		t.Errorf("%d bytes, errors %v and %v, skipped %v", len(got), err, cut, p.Skipped)
	}
}

// A file in /sys is shorter than its size, like one that shrinks each time.
func TestArchiveLeavesOutASmallFileThatKeepsChanging(t *testing.T) {
	dir := t.TempDir()
	writeFiles(t, dir, "text", "f")
	p := Packer{entries: []entry{{local: "/sys/devices/system/cpu/online", name: "short"}, {local: dir + "/f", name: "f"}}}
	var archive bytes.Buffer
	err := p.Pack(&archive, io.Discard)
	if h, _ := tar.NewReader(&archive).Next(); err != nil || h.Name != "f" || !errors.Is(errors.Join(p.Skipped...), ErrChanged) {
		t.Errorf("error %v, first entry %v, skipped %v", err, h, p.Skipped)
	}
}
