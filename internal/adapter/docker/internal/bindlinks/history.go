package bindlinks

import (
	"errors"
	"fmt"
	"math"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"time"

	"skerry.internal/internal/linux/hostbind"
)

// A directory's log has these lines. Each entry starts with a newline, so that one that was cut off does not spoil the next.
//
//	open TIME CONTAINER BORN "PATH"
//	close TIME CONTAINER
//	link ID
const (
	lineOpen  = "open"
	lineClose = "close"
	lineLink  = "link"
)

const (
	// sharedSlack allows for a file server's clock, and for times in whole seconds.
	sharedSlack = 2 * time.Second
	// keepUnused is how long the log of a directory that is gone, or was renamed, is kept.
	keepUnused = 30 * 24 * time.Hour
)

// Open logs that a container can write to directories from a time on. followed are all its sources.
// It returns what Close needs. Repeating it does no harm.
func Open(container string, from time.Time, writable []string, followed []Resolved) (inodes []uint64, _ error) {
	var links string
	for _, source := range followed {
		for _, id := range source.links {
			links += fmt.Sprint("\n", lineLink, " ", id)
		}
	}
	for _, name := range writable {
		dir, err := statusOf(name)
		if unreachable(err) || err == nil && !dir.isDir {
			continue
		}
		if err != nil {
			return inodes, fmt.Errorf("check the bind mount %s: %w", name, err)
		}
		if err := appendLog(dir.inode, fmt.Sprintf("\n%s %d %s %d %q%s", lineOpen, from.UnixNano(), container, dir.born, name, links)); err != nil {
			return inodes, fmt.Errorf("record the bind mount %s: %w; free some space there, or bind it read-only", name, err)
		}
		inodes = append(inodes, dir.inode)
	}
	return inodes, nil
}

// Close logs that a container can no longer write. If that fails, new links stay refused.
func Close(container string, at time.Time, inodes []uint64) error {
	var failures []error
	for _, inode := range inodes {
		failures = append(failures, appendLog(inode, fmt.Sprintf("\n%s %d %s", lineClose, at.UnixNano(), container)))
	}
	return errors.Join(failures...)
}

// logDirs returns the user's directory on this host, and the one in the home that other hosts may share. No bind shows them.
func logDirs() (dirs []string) {
	const name = "writable"
	local := hostbind.LocalDir(os.Getuid())
	if err := hostbind.MakeDir(local); !errors.Is(err, os.ErrPermission) && !errors.Is(err, errors.ErrUnsupported) {
		dirs = append(dirs, filepath.Join(local, name))
	}
	if home := os.Getenv("HOME"); filepath.IsAbs(home) {
		dirs = append(dirs, filepath.Join(home, ".config", "skerry", name))
	}
	return dirs
}

// appendLog succeeds if one of the directories takes the text.
func appendLog(inode uint64, text string) error {
	var failures []error
	dirs := logDirs()
	for _, dir := range dirs {
		if err := appendFile(filepath.Join(dir, fmt.Sprint(inode)), text); err != nil {
			failures = append(failures, err)
		}
	}
	switch {
	case len(dirs) == 0:
		return errors.New("HOME is not set")
	case len(failures) < len(dirs):
		return nil
	}
	return errors.Join(failures...)
}

func appendFile(name, text string) error {
	if err := os.MkdirAll(filepath.Dir(name), 0o700); err != nil {
		return err
	}
	f, err := os.OpenFile(name, os.O_WRONLY|os.O_APPEND|os.O_CREATE, 0o600)
	if err != nil {
		return err
	}
	lock(f)
	_, err = f.WriteString(text)
	return errors.Join(err, f.Close())
}

// history is what the logs say of one directory.
type history struct {
	periods  []period
	followed map[string]bool
}

type period struct{ from, to int64 }

func readHistory(dir status) (history, error) {
	h := history{followed: map[string]bool{}}
	for _, logs := range logDirs() {
		text, err := os.ReadFile(filepath.Join(logs, fmt.Sprint(dir.inode)))
		if err != nil && !errors.Is(err, os.ErrNotExist) && hasLogs(logs) {
			return h, err
		}
		h.add(string(text), dir.born)
	}
	return h, nil
}

// hasLogs is false for a home that is not the user's, or is no directory.
func hasLogs(dir string) bool {
	_, err := os.Stat(dir)
	return !unreachable(err)
}

// add skips the periods of an earlier directory with the same inode number.
func (h *history) add(text string, born int64) {
	open := map[string]int64{}
	for line := range strings.Lines(text) {
		fields := strings.Fields(line)
		if len(fields) == 2 && fields[0] == lineLink {
			h.followed[fields[1]] = true
		}
		if len(fields) < 3 {
			continue
		}
		at, _ := strconv.ParseInt(fields[1], 10, 64) // a damaged time starts early, and closes nothing
		from, isOpen := open[fields[2]]
		switch {
		case fields[0] == lineOpen && !isOpen && len(fields) > 3 && sameBirth(fields[3], born):
			open[fields[2]] = at
		case fields[0] == lineClose && isOpen && at >= from:
			h.periods = append(h.periods, period{from, at})
			delete(open, fields[2])
		}
	}
	for _, from := range open {
		h.periods = append(h.periods, period{from, math.MaxInt64})
	}
}

func sameBirth(logged string, born int64) bool {
	return born == 0 || logged == "0" || logged == strconv.FormatInt(born, 10)
}

// includes reports whether a container could write to dir at one of the times.
func (h history) includes(dir string, times []int64) bool {
	if len(h.periods) == 0 {
		return false
	}
	slack := int64(slackOf(dir))
	return slices.ContainsFunc(h.periods, func(p period) bool {
		return slices.ContainsFunc(times, func(at int64) bool {
			if at%int64(time.Second) == 0 { // it may have been rounded down
				return p.from <= at+int64(sharedSlack) && at-slack <= p.to
			}
			return p.from <= at+slack && at-slack <= p.to
		})
	})
}

func slackOf(dir string) time.Duration {
	f, err := hostbind.Open(dir)
	if errors.Is(err, errors.ErrUnsupported) {
		return 0
	}
	if err != nil {
		return sharedSlack
	}
	defer f.Close()
	if id, _, err := hostbind.Identify(f); err != nil || id.Shared() {
		return sharedSlack
	}
	return 0
}

// Prune removes the old logs of directories that are gone.
func Prune(now time.Time) {
	for _, dir := range logDirs() {
		entries, _ := os.ReadDir(dir) // a later listener tries again
		for _, entry := range entries {
			name := filepath.Join(dir, entry.Name())
			if info, err := entry.Info(); err == nil && now.Sub(info.ModTime()) > keepUnused && isAbandoned(name) {
				_ = os.Remove(name)
			}
		}
	}
}

func isAbandoned(log string) bool {
	text, err := os.ReadFile(log)
	if err != nil {
		return false
	}
	for line := range strings.SplitSeq(string(text), "\n") {
		_, quoted, _ := strings.Cut(line, `"`)
		dir, err := strconv.Unquote(`"` + quoted)
		if err != nil {
			continue
		}
		if _, err := os.Lstat(dir); !errors.Is(err, os.ErrNotExist) {
			return false
		}
	}
	return true
}
