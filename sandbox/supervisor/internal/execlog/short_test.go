package execlog

import (
	"math/rand/v2"
	"reflect"
	"testing"

	"skerry.internal/sandbox/supervisor/internal/wire"
)

func TestAShortLogHasTheSummaryOfItsFiles(t *testing.T) {
	random, short := rand.New(rand.NewPCG(67, 1)), 0
	const rounds = 200
	for range rounds {
		size := int64(64 << random.IntN(8))
		dir, w := logFixture(t, wire.LogLimits{HeadBytes: size, TailBytes: size, SegmentBytes: size})
		for range random.IntN(8) {
			w.add(Stream(1+random.IntN(2)), patternBytes(random.Uint64(), 1+random.IntN(1<<random.IntN(12))))
			w.Idle()
		}
		w.end(t, dir)
		limit := 4 << random.IntN(10)
		wantOut, wantErr, err := Summary(dir, limit, nil, nil)
		stdout, stderr, ok := SummaryOf(w.Short(), w.Snapshot(), limit, nil, nil)
		if err != nil || ok && (!reflect.DeepEqual(stdout, wantOut) || !reflect.DeepEqual(stderr, wantErr)) {
			t.Fatalf("got %+v and %+v, want %+v and %+v, %v", stdout, stderr, wantOut, wantErr, err)
		}
		if ok {
			short++
		}
	}
	if short < rounds/4 || short == rounds {
		t.Errorf("%d of %d logs were short", short, rounds)
	}
}

func FuzzSummaryOf(f *testing.F) {
	frame := []byte{1, 0, 0, 0, 1, 1, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 'x'}
	f.Add(frame, uint64(1))
	f.Add(frame[:frameHeaderSize], uint64(1))
	f.Fuzz(func(t *testing.T, frames []byte, total uint64) {
		stdout, stderr, ok := SummaryOf(frames, wire.LogStats{TotalBytes: total}, 100, nil, nil)
		if ok && stdout.Total+stderr.Total != total {
			t.Fatalf("%+v and %+v for %d bytes", stdout, stderr, total)
		}
	})
}
