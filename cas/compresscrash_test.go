package cas

import (
	"errors"
	"fmt"
	"math"
	"strconv"
	"testing"

	"skerry.internal/internal/testkit/suitetest"
)

// compressRun commits and compresses twice, unless it crashes, and returns the last
// acknowledged head. The second round rewrites the pack that has the first one's copies.
func compressRun(t *testing.T, c *crash) (acked Head, err error) {
	s, err := Open(t.Context(), c.dir, Config{MaxPackBytes: bulkPack, Workers: 1, faults: c.at, mergeByHand: true})
	if err != nil {
		return acked, err
	}
	defer s.Close()
	deferAll(s)
	for seed := range uint64(2) {
		res, err := snapshotPath(s, bulkDir(t, seed), "")
		if err != nil {
			return acked, err
		}
		h, err := s.Commit(t.Context(), CommitRequest{Head: "ws", Expect: acked.Commit, Tree: res.Tree, Source: "bulk"})
		if err != nil {
			return acked, err
		}
		acked = h
		if err := s.Compress(t.Context(), nil); err != nil {
			return acked, err
		}
	}
	c.work = c.steps
	return acked, nil
}

//skerry:test slow
func TestI5CrashAtEveryStepOfCompression(t *testing.T) {
	whole := &crash{t: t, dir: memoryDir(t), n: math.MaxInt}
	if _, err := compressRun(t, whole); err != nil {
		t.Fatal(err)
	}
	for _, i := range suitetest.SampleRange(t, 10, whole.work) {
		t.Run(strconv.Itoa(i+1), func(t *testing.T) { crashCompressing(t, i+1, "") })
	}
	for _, step := range []string{"index run written", "move pack to trash", "free pack", "remove index run"} {
		t.Run(step, func(t *testing.T) { crashCompressing(t, 1, step) })
	}
}

// crashCompressing checks that a crash loses nothing, and that the space returns afterwards.
func crashCompressing(t *testing.T, n int, named string) {
	c := &crash{t: t, dir: memoryDir(t), n: n, named: named}
	acked, err := compressRun(t, c)
	if !errors.Is(err, errCrash) {
		t.Fatalf("step %q: %v", c.step, err)
	}
	for _, torn := range []bool{false, true} {
		image := copyStoreTo(t, memoryDir(t), c.image)
		if torn {
			loseUnsynced(t, image)
		}
		s := openStore(t, image, Config{MaxPackBytes: bulkPack})
		if rep := verify(t, s); !rep.OK() {
			t.Errorf("after %q: %+v", c.step, rep)
		}
		compressAll(t, s, nil)
		checkCompressed(t, s, min(int64(acked.Seq)+1, 2))
		if err := s.Close(); err != nil {
			t.Fatal(err)
		}
		checkCrashed(t, image, acked, fmt.Sprintf("%q, torn %v", c.step, torn))
	}
}
