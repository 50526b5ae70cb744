package cleaners

import (
	"cmp"
	"context"
	"errors"
	"io/fs"
	"log/slog"
	"os"
	"path/filepath"
	"time"

	"golang.org/x/sys/unix"

	"skerry.internal/internal/base/pause"
	"skerry.internal/internal/linux/layer"
)

const (
	refreshEvery = 6 * time.Hour
	// stampFile has the time of the last refresh, so that restarts neither repeat nor postpone it.
	stampFile = "refreshed"
)

var (
	// ownFiles are those whose times mean nothing to the daemon or to a sandbox.
	ownFiles = []string{".owner*", "cas", "tls", "programs", "journal.db*", "start-reserve", "images/*/host.json", "images/*/pool"}
	// touched may get a new change time. Elsewhere that shows which files of a workspace or a copy were written.
	touched = []string{"images", "environments", "executions", "instances/*/layer/upper", "instances/*/run"}
)

// Protect keeps the files of a data directory from looking old, until ctx ends. host returns how to reach
// the files of other users.
func Protect(ctx context.Context, dir string, host func() layer.Host, log *slog.Logger) {
	if locked, err := os.Open(dir); err == nil {
		defer locked.Close()
		_ = unix.Flock(int(locked.Fd()), unix.LOCK_SH|unix.LOCK_NB) // systemd-tmpfiles skips a locked directory
	}
	stamp, wait := filepath.Join(dir, stampFile), 10*time.Minute
	if last, err := os.Stat(stamp); err == nil {
		wait = min(refreshEvery-time.Since(last.ModTime()), refreshEvery)
	}
	for ; pause.For(ctx, wait); wait = refreshEvery {
		err := refresh(ctx, dir, host())
		if ctx.Err() != nil {
			return
		}
		if err = errors.Join(err, os.WriteFile(stamp, nil, 0o600)); err != nil {
			log.WarnContext(ctx, "some files may look old to a scratch cleaner", "err", err)
		}
	}
}

func refresh(ctx context.Context, dir string, host layer.Host) (err error) {
	for _, name := range matches(dir, ownFiles) {
		_ = filepath.WalkDir(name, func(path string, _ fs.DirEntry, _ error) error {
			_ = unix.UtimesNanoAt(unix.AT_FDCWD, path, nil, unix.AT_SYMLINK_NOFOLLOW) // it may be gone
			return ctx.Err()
		})
	}
	for _, name := range matches(dir, touched) {
		failure := host.Touch(ctx, name)
		if failure == nil && filepath.Base(name) == "upper" {
			layer.TouchCanary(filepath.Dir(name))
		}
		if !errors.Is(failure, fs.ErrNotExist) {
			err = cmp.Or(err, failure)
		}
	}
	return errors.Join(err, host.Access(ctx, dir))
}

func matches(dir string, patterns []string) (paths []string) {
	for _, pattern := range patterns {
		names, _ := fs.Glob(os.DirFS(dir), pattern) // the patterns are valid
		for _, name := range names {
			paths = append(paths, filepath.Join(dir, name))
		}
	}
	return paths
}
