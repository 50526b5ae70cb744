package memwatch

import (
	"errors"
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"golang.org/x/sys/unix"
	"pgregory.net/rapid"

	"skerry.internal/internal/testkit/suitetest"
)

// checkWhile makes one check, and calls change before each file that it reads.
func checkWhile(a *account, now time.Time, change func(pid int, file string)) (victim string) {
	open := a.proc.open
	defer func() { a.proc.open = open }()
	a.proc.open = func(name string) (int, error) {
		dir, file, _ := strings.Cut(name, "/")
		change(int(number([]byte(dir))), file)
		return open(name)
	}
	victim, _ = a.check(now)
	return victim
}

// The rule: if each process changes once during a check, a kill means that the sandbox was over its limit
// at some moment of it. An excess that lasts is found when the walk's result has expired.
func TestChangesDuringACheck(t *testing.T) {
	parent := suitetest.MemoryDir(t)
	rapid.Check(t, func(t *rapid.T) {
		m, a, closeProc := watchModel(t, parent)
		defer closeProc()
		now := time.Now()
		for range 8 {
			for range 3 {
				m.step(t)
			}
			m.write(t)
			peak, waiting := m.used(), slices.Sorted(maps.Keys(m.regions))
			victim := checkWhile(a, now, func(_ int, file string) {
				if len(waiting) > 0 && (file == "smaps" || rapid.IntRange(0, 9).Draw(t, "moment") == 9) {
					i := rapid.IntRange(0, len(waiting)-1).Draw(t, "process")
					m.act(t, waiting[i])
					m.write(t)
					peak, waiting = max(peak, m.used()), slices.Delete(waiting, i, i+1)
				}
			})
			if victim != "" && peak <= modelLimit {
				t.Fatalf("%s is the victim at a peak of %d MiB", victim, peak/mib)
			}
			for more := true; more; more = victim != "" {
				pid, _ := strconv.Atoi(victim)
				m.end(pid)
				m.write(t)
				now = now.Add(time.Hour)
				if victim, _ = a.check(now); (victim != "") != (m.used() > modelLimit) {
					t.Fatalf("afterwards the victim is %q at %d MiB", victim, m.used()/mib)
				}
			}
		}
	})
}

func TestAChangeBetweenTwoReadsKillsNothing(t *testing.T) {
	half := func(isShared bool) *region { return &region{size: 40 * mib, isShared: isShared} }
	common, inherited := &region{size: 10 * mib}, []*region{half(false), half(false)}
	for name, c := range map[string]struct {
		one, other []*region
		change     func(m *model, first, second int)
	}{
		"the second process maps the first's shared memory": {
			[]*region{half(true), common}, []*region{half(true), common},
			func(m *model, first, second int) { m.touch(second, m.regions[first][0]) },
		},
		"the first process frees what the second has too": {
			inherited, inherited,
			func(m *model, first, _ int) { m.regions[first] = m.regions[first][1:] },
		},
	} {
		t.Run(name, func(t *testing.T) {
			m, a, closeProc := watchModel(t, t.TempDir())
			defer closeProc()
			m.start(c.one...)
			m.start(c.other...)
			m.write(t)
			var read []int
			victim := checkWhile(a, time.Now(), func(pid int, file string) {
				if file != "smaps" {
					return
				}
				if read = append(read, pid); len(read) == 2 {
					c.change(m, read[0], read[1])
					m.write(t)
				}
			})
			if victim != "" || len(read) != 2 {
				t.Errorf("the victim is %q after reading %v", victim, read)
			}
		})
	}
}

func TestAnExcessInSharedMemoryMustLast(t *testing.T) {
	for misled := 1; misled <= repeats; misled++ {
		m, a, closeProc := watchModel(t, t.TempDir())
		memory := &region{size: 90 * mib, isShared: true}
		one, other := m.start(memory), m.start(memory)
		m.write(t)
		reads := 0
		victim := checkWhile(a, time.Now(), func(pid int, file string) {
			m.regions[one], m.regions[other] = []*region{memory}, []*region{memory}
			if file == "smaps" {
				if reads++; reads <= 2*misled {
					m.regions[one+other-pid] = nil // until the next read
				}
			}
			m.write(t)
		})
		closeProc()
		if victim != "" || reads != 2*(misled+1) {
			t.Errorf("%d misled walks: the victim is %q after %d reads", misled, victim, reads)
		}
	}
}

func TestAnExcessIsFoundWhileAProcessMapsSharedMemory(t *testing.T) {
	m, a, closeProc := watchModel(t, t.TempDir())
	defer closeProc()
	memory := []*region{{size: 40 * mib, isShared: true}, {size: 40 * mib, isShared: true}}
	parent, child := m.start(memory[0], memory[1], &region{size: 20 * mib}), m.start(&region{size: mib})
	m.write(t)
	victim := checkWhile(a, time.Now(), func(_ int, file string) {
		if file == "smaps" {
			m.regions[child] = memory
			m.write(t)
		}
	})
	if victim != strconv.Itoa(parent) {
		t.Errorf("the victim is %q", victim)
	}
}

func TestSharedMemoryThatAProcessMapsTwiceCountsOnce(t *testing.T) {
	const half = "10-20 rw-s 00 00:01 7 /memfd:ring (deleted)\nRss: 2048 kB\nPss: 1024 kB\nAnonymous: 0 kB\n"
	h, err := parseShare(strings.NewReader(half+half), func(string, uint64) bool { return true })
	if err != nil || h.distinct != 2*mib || h.shared.share != 2*mib {
		t.Errorf("got %+v, %v", h, err)
	}
}

func TestAWalkThatCountedTooLittleExpires(t *testing.T) {
	m, a, closeProc := watchModel(t, t.TempDir())
	defer closeProc()
	one, other := &region{size: 50 * mib}, &region{size: 50 * mib}
	m.start(one)
	m.start(other)
	m.write(t)
	now, child := time.Now(), 0
	first := checkWhile(a, now, func(_ int, file string) {
		if file == "smaps" && child == 0 {
			child = m.start(one)
			m.write(t)
		}
	})
	m.end(child)
	m.write(t)
	if second, _ := a.check(now.Add(time.Hour)); first != "" || second == "" {
		t.Errorf("the victims are %q and %q", first, second)
	}
}

func TestAChildIsRecognizedInItsParentsGrowingMemory(t *testing.T) {
	for filePages, want := range map[int]bool{300: true, 20: false} {
		m, a, closeProc := watchModel(t, t.TempDir())
		parent, child := process{dir: strconv.Itoa(m.start())}, process{dir: strconv.Itoa(m.start())}
		m.write(t)
		open, resident := a.proc.open, 1000
		a.proc.open = func(name string) (int, error) {
			resident += 64
			files := map[string]int{parent.dir: 300, child.dir: filePages}[filepath.Dir(name)]
			if err := os.WriteFile(filepath.Join(m.dir, name), fmt.Appendf(nil, "9000 %d %d 5 0 8000 0\n", resident, files), 0o600); err != nil {
				t.Fatal(err)
			}
			return open(name)
		}
		if got := a.proc.inParentsMemory(child, parent); got != want {
			t.Errorf("a child with %d of its parent's 300 file pages: got %v", filePages, got)
		}
		closeProc()
	}
}

// withMemfd returns a sandbox whose first process has the test's descriptors, among them an empty memfd.
func withMemfd(t *testing.T, memory *region) (m *model, a *account, pid int, memfd *os.File) {
	m, a, closeProc := watchModel(t, t.TempDir())
	t.Cleanup(closeProc)
	pid = m.start(memory)
	m.write(t)
	fd, memfdErr := unix.MemfdCreate("test", unix.MFD_CLOEXEC)
	memfd = os.NewFile(uintptr(fd), "memfd")
	t.Cleanup(func() { _ = memfd.Close() })
	held, filesErr := newFiles(nil)
	if err := errors.Join(memfdErr, filesErr, os.Symlink("/proc/self/fd", filepath.Join(m.dir, strconv.Itoa(pid), "fd"))); err != nil {
		t.Fatal(err)
	}
	a.files = held
	return m, a, pid, memfd
}

func fill(t *testing.T, memfd *os.File, size int) {
	if _, err := memfd.Write(make([]byte, size)); err != nil {
		t.Fatal(err)
	}
}

func TestMemoryThatMovesIntoAFileCountsOnce(t *testing.T) {
	m, a, pid, memfd := withMemfd(t, &region{size: 90 * mib})
	a.update(time.Now())
	m.regions[pid] = []*region{{size: 80 * mib}}
	m.write(t)
	fill(t, memfd, 10*mib)
	if over := a.measure(time.Now(), a.largest()); over != -5*mib {
		t.Errorf("%d MiB over, with %d in files", over/mib, a.inFiles/mib)
	}
}

func TestAMemfdThatIsClosedDuringAWalkDoesNotCount(t *testing.T) {
	m, a, _, memfd := withMemfd(t, &region{size: 50 * mib})
	m.start(&region{size: 40 * mib})
	m.write(t)
	fill(t, memfd, 10*mib)
	walked := false
	victim := checkWhile(a, time.Now(), func(_ int, file string) {
		if file == "smaps" {
			walked = true
			_ = memfd.Close()
		}
	})
	if victim != "" || !walked {
		t.Errorf("the victim is %q, and the walk took place: %v", victim, walked)
	}
}
