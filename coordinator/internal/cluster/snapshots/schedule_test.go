package snapshots

import (
	"context"
	"errors"
	"io"
	"log/slog"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	skerryv1 "skerry.internal/proto/skerry/v1"
)

func TestScheduleAndRetention(t *testing.T) {
	dir := t.TempDir()
	synctest.Test(t, func(t *testing.T) { // its clock starts on 2000-01-01
		const future, foreign, partial = "skerry-ours-20300101T000000Z.snapshot", "skerry-lost-19990101T000000Z.snapshot", ".skerry-ours-19990101T000000Z.snapshot123"
		for _, name := range []string{future, foreign, partial} {
			if err := os.WriteFile(filepath.Join(dir, name), nil, 0o600); err != nil {
				t.Fatal(err)
			}
		}
		var broken atomic.Bool
		s := &Schedule{Now: time.Now, Logger: slog.New(slog.DiscardHandler), ClusterID: func() string { return "ours" },
			Policy: func() Policy { return Policy{Dir: dir, Interval: 10 * time.Minute, Keep: 3} },
			Open: func(context.Context) (*skerryv1.SnapshotInfo, io.ReadCloser, error) {
				if broken.Load() {
					return nil, nil, errors.New("disk full")
				}
				return &skerryv1.SnapshotInfo{}, io.NopCloser(strings.NewReader("state")), nil
			}}
		go s.Run(t.Context())
		after := func(d time.Duration, want ...string) {
			t.Helper()
			time.Sleep(d)
			synctest.Wait()
			paths, _ := filepath.Glob(filepath.Join(dir, "*"))
			for i, path := range paths {
				paths[i] = strings.TrimSuffix(strings.TrimPrefix(filepath.Base(path), "skerry-ours-20000101T"), "00Z.snapshot")
			}
			if want = slices.Concat([]string{"skerry-lost-19990101T0000"}, want, []string{"skerry-ours-20300101T0000"}); !slices.Equal(paths, want) {
				t.Fatalf("at %v: files %v, want %v", time.Now(), paths, want)
			}
		}
		after(6*time.Minute, "0005")
		after(20*time.Minute, "0015", "0025")
		broken.Store(true)
		after(15*time.Minute, "0015", "0025")
		broken.Store(false)
		after(5*time.Minute, "0025", "0045")
		if age := time.Since(s.Latest()); age != time.Minute {
			t.Errorf("the latest snapshot is %v old", age)
		}
	})
}
