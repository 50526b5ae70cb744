package diskuse

import (
	"fmt"
	"log/slog"
	"math/rand/v2"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"golang.org/x/sys/unix"

	"skerry.internal/internal/base/pause"
	"skerry.internal/runnerd/workspace"
)

// The rule: only the workspace with the most new bytes loses files, its largest first, and no more than is needed.
func TestOverflowChoosesRandomFiles(t *testing.T) {
	for seed := range uint64(2000) {
		random := rand.New(rand.NewPCG(seed, 0))
		all := make([][]newFile, random.IntN(4))
		var sum, most int64
		for i := range all {
			for n := range random.IntN(6) {
				all[i] = append(all[i], newFile{fmt.Sprint(i, "/", n), 1 + random.Int64N(100)})
			}
			sum, most = sum+totalBytes(all[i]), max(most, totalBytes(all[i]))
		}
		excess, reserve := 1+random.Int64N(300), random.Int64N(100)
		i, chosen := chooseFiles(all, excess, reserve)
		if helps := sum >= excess && most >= reserve; helps != (len(chosen) > 0) {
			t.Fatalf("seed %d: chose %v of %v, with an excess of %d and a reserve of %d", seed, chosen, all, excess, reserve)
		} else if !helps {
			continue
		}
		smallest, removed := chosen[len(chosen)-1].bytes, totalBytes(chosen)
		kept := slices.DeleteFunc(slices.Clone(all[i]), func(f newFile) bool { return slices.Contains(chosen, f) })
		fits := func(removed int64) bool { return excess-removed+(most-removed) <= -reserve }
		keptLarger := slices.ContainsFunc(kept, func(f newFile) bool { return f.bytes > smallest })
		tooFew, tooMany := len(kept) > 0 && !fits(removed), fits(removed-smallest)
		if removed+totalBytes(kept) != most || keptLarger || tooFew || tooMany {
			t.Fatalf("seed %d: chose %v of %v, with an excess of %d and a reserve of %d", seed, chosen, all, excess, reserve)
		}
	}
}

func TestPilotLeavesIfItStaysOverItsLimit(t *testing.T) {
	for stays, want := range map[time.Duration]int{leaveAfter - time.Second: 0, time.Minute: 1} {
		synctest.Test(t, func(t *testing.T) {
			b := &Budget{Dir: t.TempDir(), Limit: mib}
			layer := filepath.Join(b.Dir, "layer")
			if err := os.WriteFile(layer, make([]byte, 2*mib), 0o600); err != nil {
				t.Fatal(err)
			}
			left := 0
			o := &Overflow{Budget: b, Leave: func() { left++ }, Log: slog.New(slog.DiscardHandler)}
			o.meter.Store(&Meter{Workspaces: &workspace.Manager{}})
			for began := time.Now(); time.Since(began) < 2*time.Minute; pause.For(t.Context(), brakeEvery) {
				if time.Since(began) == stays {
					_ = os.Remove(layer)
				}
				b.Count()
				b.diskUsed = 0 // other tests' deletions must not hide the excess
				o.Relieve(t.Context())
			}
			if left != want || b.limited() != (want == 0) {
				t.Errorf("after %v over its limit, it left %d times, and is limited: %v", stays, left, b.limited())
			}
		})
	}
}

func TestBudgetRestrictsAFileSystem(t *testing.T) {
	for name, c := range map[string]struct {
		budget               *Budget
		blocks, free, inodes uint64
	}{
		"none":             {&Budget{}, 1000, 300, 500},
		"percent":          {&Budget{FreePercent: 15}, 1000, 150, 350},
		"past the percent": {&Budget{FreePercent: 60}, 1000, 0, 0},
		"limit":            {&Budget{Limit: 200, counted: 50, diskUsed: 700}, 200, 150, 500},
		"growth":           {&Budget{Limit: 200, counted: 50, diskUsed: 600}, 200, 50, 500},
		"past the limit":   {&Budget{Limit: 200, counted: 250, diskUsed: 700}, 200, 0, 500},
		"the nearer":       {&Budget{Limit: 200, FreePercent: 20, counted: 50, diskUsed: 700}, 200, 100, 300},
	} {
		fs := unix.Statfs_t{Bsize: 1, Blocks: 1000, Bfree: 300, Bavail: 300, Files: 1000, Ffree: 500}
		c.budget.restrict(&fs)
		if fs.Blocks != c.blocks || fs.Bavail != c.free || fs.Ffree != c.inodes {
			t.Errorf("%s: %d of %d bytes and %d inodes are free", name, fs.Bavail, fs.Blocks, fs.Ffree)
		}
	}
}

func TestBudgetCountsWholeBlocksOfSmallFiles(t *testing.T) {
	b := &Budget{Dir: t.TempDir(), Limit: 1 << 30}
	for i := range 100 {
		if err := os.WriteFile(filepath.Join(b.Dir, fmt.Sprint(i)), []byte("x"), 0o600); err != nil {
			t.Fatal(err)
		}
	}
	out, err := exec.Command("du", "-B1", "-s", b.Dir).Output()
	if err != nil {
		t.Fatal(err)
	}
	var du int64
	const top = 4096
	if _, err := fmt.Sscan(string(out), &du); err != nil || b.Count() < du-top {
		t.Errorf("counted %d bytes, and du prints %s", b.Count(), out)
	}
}
