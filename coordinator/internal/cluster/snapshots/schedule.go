// Package snapshots saves the cluster state to files on a schedule.
package snapshots

import (
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"log/slog"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"google.golang.org/protobuf/types/known/timestamppb"

	"skerry.internal/internal/base/atomicfile"
	"skerry.internal/internal/base/clientfile"
	"skerry.internal/internal/base/pause"
	"skerry.internal/internal/format/snapshotfile"
	skerryv1 "skerry.internal/proto/skerry/v1"
)

const (
	stampLayout = "20060102T150405Z"
	suffix      = ".snapshot"
	// settleTime keeps a new leader from saving while its runners reconnect. It is also
	// the time between attempts after a failure.
	settleTime = 5 * time.Minute
)

// Policy says when and where to save.
type Policy struct {
	Dir      string
	Interval time.Duration // 0: never
	Keep     int
}

// Schedule saves snapshots while its coordinator leads. It only lists and removes
// files of its own cluster, so a new cluster cannot expire the backups of a lost one.
type Schedule struct {
	// Open takes a snapshot. The caller closes the data.
	Open      func(context.Context) (*skerryv1.SnapshotInfo, io.ReadCloser, error)
	Policy    func() Policy
	ClusterID func() string
	Now       func() time.Time
	Logger    *slog.Logger
}

// Run saves each snapshot that becomes due until ctx ends.
func (s *Schedule) Run(ctx context.Context) {
	for tried := time.Now(); pause.For(ctx, time.Second); {
		p := s.Policy()
		if p.Interval == 0 || time.Since(tried) < min(p.Interval, settleTime) || s.Now().Sub(s.Latest()) < p.Interval {
			continue
		}
		tried = time.Now()
		if err := s.save(ctx, p); err != nil && ctx.Err() == nil {
			s.Logger.ErrorContext(ctx, "scheduled snapshot failed", "error", err)
		}
	}
}

// Latest returns the time of the newest snapshot, or the Unix epoch. It ignores files
// from the future, which would otherwise suspend the schedule after a clock error.
func (s *Schedule) Latest() time.Time {
	files, _ := s.List() // save reports an unusable directory
	for _, f := range files {
		if at := f.GetCreated().AsTime(); !at.After(s.Now()) {
			return at
		}
	}
	return time.Unix(0, 0)
}

// List returns this coordinator's snapshots, newest first.
func (s *Schedule) List() ([]*skerryv1.ScheduledSnapshot, error) { return s.list(s.Policy().Dir) }

func (s *Schedule) prefix() string { return "skerry-" + s.ClusterID() + "-" }

func (s *Schedule) list(dir string) (files []*skerryv1.ScheduledSnapshot, err error) {
	entries, err := os.ReadDir(dir)
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return nil, fmt.Errorf("snapshots.dir: %w", err)
	}
	for _, e := range slices.Backward(entries) {
		stamp, ours := strings.CutPrefix(e.Name(), s.prefix())
		created, err := time.Parse(stampLayout+suffix, stamp)
		if !ours || err != nil {
			continue
		}
		if info, err := e.Info(); err == nil {
			files = append(files, &skerryv1.ScheduledSnapshot{Path: filepath.Join(dir, e.Name()), Created: timestamppb.New(created), Bytes: uint64(info.Size())})
		}
	}
	return files, nil
}

// save removes old snapshots only after the new one is durable.
func (s *Schedule) save(ctx context.Context, p Policy) error {
	if err := os.MkdirAll(p.Dir, 0o700); err != nil {
		return fmt.Errorf("snapshots.dir: %w", err)
	}
	info, data, err := s.Open(ctx)
	if err != nil {
		return err
	}
	defer func() { _ = data.Close() }()
	path := filepath.Join(p.Dir, s.prefix()+s.Now().UTC().Format(stampLayout)+suffix)
	err = clientfile.WriteSecret(path, func(out io.Writer) error {
		if err := snapshotfile.WriteHeader(out, info); err != nil {
			return err
		}
		_, err := io.Copy(out, data)
		return err
	})
	if err == nil {
		err = atomicfile.SyncDir(p.Dir)
	}
	if err != nil {
		return err
	}
	s.Logger.InfoContext(ctx, "scheduled snapshot saved", "file", path, "index", info.GetIndex())
	return s.prune(p, path)
}

// prune keeps the file just saved and the newest others. It also removes the temporary
// files that a crash left.
func (s *Schedule) prune(p Policy, saved string) error {
	files, err := s.list(p.Dir)
	files = slices.DeleteFunc(files, func(f *skerryv1.ScheduledSnapshot) bool { return f.GetPath() == saved })
	for _, f := range files[min(len(files), p.Keep-1):] {
		err = errors.Join(err, os.Remove(f.GetPath()))
	}
	partial, _ := fs.Glob(os.DirFS(p.Dir), "."+s.prefix()+"*")
	for _, name := range partial {
		err = errors.Join(err, os.Remove(filepath.Join(p.Dir, name)))
	}
	return err
}
