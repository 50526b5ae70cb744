package packindex

import (
	"encoding/binary"
	"math"
	"testing"

	"pgregory.net/rapid"

	"skerry.internal/cas/internal/object"
)

// numbered returns a digest that is spread evenly, or, with few bits, one of
// many that are close to each other.
func numbered(n uint64, clustered bool) object.Digest {
	if !clustered {
		return object.DigestOf(binary.LittleEndian.AppendUint64(nil, n))
	}
	var sum [object.DigestSize]byte
	sum[0] = 7
	binary.BigEndian.PutUint64(sum[object.DigestSize-8:], n)
	return sum
}

// TestIndexSearch: the guessing search finds what is there, the newest live
// record first, and nothing else, whatever the digests look like.
func TestIndexSearch(t *testing.T) {
	dir := t.TempDir()
	rapid.Check(t, func(rt *rapid.T) {
		clustered := rapid.Bool().Draw(rt, "clustered")
		count := rapid.IntRange(0, 3000).Draw(rt, "count")
		var entries []Entry
		newest := make(map[object.Digest]Loc)
		for n := range count {
			d := numbered(uint64(n)*2, clustered)
			for pack := range uint64(1 + n%3) {
				l := Loc{Pack: pack + 1, Off: int64(n)}
				entries, newest[d] = append(entries, Entry{d, l}), l
			}
		}
		run, err := WriteRun(dir, 1, 3, entries, nil)
		if err != nil {
			rt.Fatal(err)
		}
		defer run.Close()
		buried := rapid.Uint64Range(0, uint64(count)).Draw(rt, "buried") * 2
		dead := NewEntrySet(run)
		for i := range run.Count {
			if e := run.Entry(i); e.Digest == numbered(buried, clustered) && e.Loc.Pack > 1 {
				dead.Add(i)
			}
		}
		run.dead = dead.Bits
		for n := range uint64(count)*2 + 2 {
			d := numbered(n, clustered)
			l, ok := run.find(d)
			want, there := newest[d]
			if n == buried && there {
				want.Pack = 1
			}
			if ok != there || l != want {
				rt.Fatalf("object %d: %+v, %v; want %+v, %v", n, l, ok, want, there)
			}
		}
	})
}

// TestMergePolicy seals 10,000 packs: the runs stay few and entries are
// seldom rewritten.
func TestMergePolicy(t *testing.T) {
	tests := []struct {
		name string
		size func(i int) int
		runs int
	}{
		{"equal", func(int) int { return 1000 }, 21},
		{"mixed", func(i int) int { return 1 + i*7919%100_000 }, 32},
		{"empty", func(int) int { return 0 }, 21},
		{"one huge", func(i int) int { return max(1000, (i-4999)*(5001-i)*10_000_000) }, 32},
	}
	for _, tt := range tests {
		t.Run(tt.name, func(t *testing.T) {
			var runs []int
			sealed, written, most := 0, 0, 0
			for i := range 10_000 {
				runs = append(runs, tt.size(i))
				sealed += tt.size(i)
				for from := mergeFrom(runs); from < len(runs); from = mergeFrom(runs) {
					sum := 0
					for _, n := range runs[from:] {
						sum += n
					}
					runs = append(runs[:from], sum)
					written += sum
				}
				most = max(most, len(runs))
			}
			factor := float64(written) / float64(max(1, sealed))
			t.Logf("at most %d runs, entries written %.1f times", most, factor)
			if most > tt.runs || factor > 2*math.Log(10_000)/math.Log(mergeRatio) {
				t.Errorf("at most %d runs, want %d; entries written %.1f times", most, tt.runs, factor)
			}
		})
	}
}
