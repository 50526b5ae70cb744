package memwatch

import (
	"bytes"
	"cmp"
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"testing"
	"time"

	"golang.org/x/sys/unix"
	"pgregory.net/rapid"

	"skerry.internal/internal/testkit/suitetest"
)

const mib = 1 << 20

// region is memory that one or more processes map.
type region struct {
	size             int64
	isFile, isShared bool
	inode            int
}

// model is a sandbox, which it writes out as /proc does.
type model struct {
	dir     string
	regions map[int][]*region // by pid
	faults  map[int]int64
	lastPID int
	inodes  int
}

const modelLimit = 95 * mib

// watchModel returns an empty sandbox and its account.
func watchModel(t rapid.TB, parent string) (_ *model, _ *account, closeProc func()) {
	dir, _ := os.MkdirTemp(parent, "")
	fd, err := unix.Open(dir, unix.O_PATH|unix.O_CLOEXEC, 0)
	if err != nil {
		t.Fatal(err)
	}
	m := &model{dir: dir, regions: map[int][]*region{}, faults: map[int]int64{}, lastPID: 1}
	return m, &account{limit: modelLimit, proc: newProcDir(fd), files: &files{sharedDevice: "00:01"}}, func() { unix.Close(fd) }
}

func (m *model) users(r *region) (n int64) {
	for _, regions := range m.regions {
		if slices.Contains(regions, r) {
			n++
		}
	}
	return n
}

func (m *model) size(pid int) (sum int64) {
	for _, r := range m.regions[pid] {
		if !r.isFile {
			sum += r.size
		}
	}
	return sum
}

func (m *model) used() (sum int64) {
	seen := map[*region]bool{}
	for _, regions := range m.regions {
		for _, r := range regions {
			if !r.isFile && !seen[r] {
				seen[r], sum = true, sum+r.size
			}
		}
	}
	return sum
}

func (m *model) end(pid int) {
	delete(m.regions, pid)
	_ = os.RemoveAll(filepath.Join(m.dir, strconv.Itoa(pid)))
}

func (m *model) write(t rapid.TB) {
	for pid, regions := range m.regions {
		var smaps []byte
		var shared int64
		for _, r := range regions {
			origin, anonymous := "00:00 0", r.size
			if r.isFile {
				origin, anonymous = "fe:01 77 /a: b", 0
			}
			if r.isShared {
				m.inodes++
				r.inode = cmp.Or(r.inode, m.inodes)
				origin, anonymous, shared = fmt.Sprintf("00:01 %d /dev/zero (deleted)", r.inode), 0, shared+r.size
			}
			smaps = fmt.Appendf(smaps, "10-20 rw-p 00 %s\nRss: %d kB\nPss:   %d kB\nPss_Dirty: 9 kB\nAnonymous: %d kB\nVmFlags: rd\n",
				origin, r.size>>10, r.size/m.users(r)>>10, anonymous>>10)
		}
		dir := filepath.Join(m.dir, strconv.Itoa(pid))
		_ = os.Mkdir(dir, 0o700)
		for name, text := range map[string]string{
			"stat":   fmt.Sprintf("%d (a) b) S 1 0 0 0 0 0 %d 0 0 0 0 0 0 0 0 0 1 0 5 0 %d 0", pid, m.faults[pid], m.size(pid)/pageSize),
			"status": fmt.Sprintf("Name:\ta\nRssAnon:\t %d kB\nRssShmem:\t %d kB\n", (m.size(pid)-shared)>>10, shared>>10),
			"smaps":  string(smaps),
		} {
			if err := os.WriteFile(filepath.Join(dir, name), []byte(text), 0o600); err != nil {
				t.Fatal(err)
			}
		}
	}
}

func (m *model) step(t *rapid.T) {
	pids := slices.Sorted(maps.Keys(m.regions))
	if len(pids) == 0 {
		m.start()
		return
	}
	m.act(t, rapid.SampledFrom(pids).Draw(t, "pid"))
}

func (m *model) start(regions ...*region) int {
	m.lastPID++
	m.regions[m.lastPID] = regions
	return m.lastPID
}

func (m *model) touch(pid int, r *region) {
	m.regions[pid] = append(m.regions[pid], r)
	m.faults[pid] += r.size / pageSize
}

func (m *model) act(t *rapid.T, pid int) {
	actions := []string{"start", "allocate", "allocate", "share", "attach", "map", "fork", "write", "free", "exit"}
	own := m.regions[pid]
	switch action := rapid.SampledFrom(actions).Draw(t, "action"); action {
	case "start":
		m.start()
	case "allocate", "share", "map":
		m.touch(pid, &region{size: 10 * mib * rapid.Int64Range(1, 6).Draw(t, "size"), isFile: action == "map", isShared: action == "share"})
	case "attach":
		for _, other := range slices.Sorted(maps.Keys(m.regions)) {
			for _, r := range m.regions[other] {
				if r.isShared && !slices.Contains(m.regions[pid], r) {
					m.touch(pid, r)
				}
			}
		}
	case "fork":
		m.start(slices.Clone(own)...)
	case "write":
		for i, r := range own {
			if !r.isFile && !r.isShared && m.users(r) > 1 {
				own[i] = &region{size: r.size}
				m.faults[pid] += r.size / pageSize
			}
		}
	case "free":
		m.regions[pid] = own[:len(own)/2]
	case "exit":
		m.end(pid)
	}
}

// The rule: a check kills the largest process if and only if the distinct pages are over the limit.
func TestChecksKillOnlyOverTheLimit(t *testing.T) {
	parent := suitetest.MemoryDir(t)
	rapid.Check(t, func(t *rapid.T) {
		m, a, closeProc := watchModel(t, parent)
		defer closeProc()
		for range 15 {
			for range rapid.IntRange(1, 3).Draw(t, "steps") {
				m.step(t)
			}
			for {
				m.write(t)
				victim, _ := a.check(time.Now())
				if (victim != "") != (m.used() > modelLimit) {
					t.Fatalf("the victim is %q at %d MiB", victim, m.used()/mib)
				}
				if victim == "" {
					break
				}
				pid, _ := strconv.Atoi(victim)
				for other := range m.regions {
					if m.size(other) > m.size(pid) {
						t.Fatalf("%d is larger than the victim %d", other, pid)
					}
				}
				m.end(pid)
			}
		}
	})
}

func FuzzParseShare(f *testing.F) {
	own, _ := os.ReadFile("/proc/self/smaps")
	f.Add(own)
	f.Fuzz(func(t *testing.T, text []byte) {
		h, _ := parseShare(bytes.NewReader(text), func(string, uint64) bool { return true })
		if share := h.anonymous.share + h.shared.share; share != 0 && !bytes.Contains(text, []byte("Pss:")) {
			t.Errorf("%d bytes without a Pss", share)
		}
	})
}
