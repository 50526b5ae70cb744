package memwatch

import (
	"bytes"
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
	size   int64
	isFile bool
}

// model is a sandbox, which it writes out as /proc does.
type model struct {
	dir     string
	regions map[int][]*region // by pid
	faults  map[int]int64
	lastPID int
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

func (m *model) write(t *rapid.T) {
	for pid, regions := range m.regions {
		var smaps []byte
		for _, r := range regions {
			origin, anonymous := "00:00 0", r.size
			if r.isFile {
				origin, anonymous = "fe:01 77 /a: b", 0
			}
			smaps = fmt.Appendf(smaps, "10-20 rw-p 00 %s\nRss: %d kB\nPss:   %d kB\nPss_Dirty: 9 kB\nAnonymous: %d kB\nVmFlags: rd\n",
				origin, r.size>>10, r.size/m.users(r)>>10, anonymous>>10)
		}
		dir := filepath.Join(m.dir, strconv.Itoa(pid))
		_ = os.Mkdir(dir, 0o700)
		for name, text := range map[string]string{
			"stat":   fmt.Sprintf("%d (a) b) S 1 0 0 0 0 0 %d 0 0 0 0 0 0 0 0 0 1 0 5 0 %d 0", pid, m.faults[pid], m.size(pid)/pageSize),
			"status": fmt.Sprintf("Name:\ta\nRssAnon:\t %d kB\n", m.size(pid)>>10),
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
	action := rapid.SampledFrom([]string{"start", "allocate", "allocate", "map", "fork", "write", "free", "exit"}).Draw(t, "action")
	if action == "start" || len(pids) == 0 {
		m.lastPID++
		m.regions[m.lastPID] = nil
		return
	}
	pid := rapid.SampledFrom(pids).Draw(t, "pid")
	own := m.regions[pid]
	switch action {
	case "allocate", "map":
		r := &region{size: 10 * mib * rapid.Int64Range(1, 6).Draw(t, "size"), isFile: action == "map"}
		m.regions[pid] = append(own, r)
		m.faults[pid] += r.size / pageSize
	case "fork":
		m.lastPID++
		m.regions[m.lastPID] = slices.Clone(own)
	case "write":
		for i, r := range own {
			if !r.isFile && m.users(r) > 1 {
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
		const limit = 95 * mib
		dir, _ := os.MkdirTemp(parent, "")
		fd, err := unix.Open(dir, unix.O_PATH|unix.O_CLOEXEC, 0)
		if err != nil {
			t.Fatal(err)
		}
		defer unix.Close(fd)
		m := &model{dir: dir, regions: map[int][]*region{}, faults: map[int]int64{}, lastPID: 1}
		a := account{limit: limit, proc: newProcDir(fd), files: &files{sharedDevice: "00:01"}}
		for range 15 {
			for range rapid.IntRange(1, 3).Draw(t, "steps") {
				m.step(t)
			}
			for {
				m.write(t)
				victim, _ := a.check(time.Now())
				if (victim != "") != (m.used() > limit) {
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
		share, _ := parseShare(bytes.NewReader(text), func(string, uint64) bool { return true })
		if share != 0 && !bytes.Contains(text, []byte("Pss:")) {
			t.Errorf("%d bytes without a Pss", share)
		}
	})
}
