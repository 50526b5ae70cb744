package slurm

import (
	"cmp"
	"errors"
	"io"
	"os"
	"path/filepath"
	"strings"
	"time"

	"skerry.internal/internal/base/clientfile"
	"skerry.internal/internal/base/lazyre"
)

// The extensions of a pilot's files. Its script marks its job as one of this provisioner.
const (
	scriptFile = ".sh"
	tokenFile  = ".token"
	logFile    = ".log"
	// exitFile shows that a pilot of a group has exited, which the state of its job does not.
	exitFile = ".exited"
)

// keepFiles is how long scripts and logs stay after their last change.
const keepFiles = 7 * 24 * time.Hour

// files is a pool's directory, which the login node shares with the compute nodes.
type files string

func (c *Config) files(pool string) files { return files(filepath.Join(c.StateDir, pool)) }

func (f files) path(pilot, extension string) string {
	return filepath.Join(string(f), filepath.Base(pilot)+extension)
}

func (f files) write(pilot, extension, text string) error {
	return clientfile.WriteSecret(f.path(pilot, extension), func(w io.Writer) error {
		_, err := io.WriteString(w, text)
		return err
	})
}

func (f files) create(pilot, script, token string) error {
	if err := os.MkdirAll(string(f), 0o700); err != nil {
		return err
	}
	// Slurm would create the log with the user's umask.
	return errors.Join(f.write(pilot, scriptFile, script), f.write(pilot, logFile, ""), f.write(pilot, tokenFile, token+"\n"))
}

// submitted returns the pilots that have a script.
func (f files) submitted() map[string]bool {
	entries, _ := os.ReadDir(string(f)) // it is created with the first pilot
	pilots := map[string]bool{}
	for _, entry := range entries {
		if pilot, ok := strings.CutSuffix(entry.Name(), scriptFile); ok {
			pilots[pilot] = true
		}
	}
	return pilots
}

// outdated reports whether a pilot was submitted with another script.
func (f files) outdated(pilot, script string) bool {
	old, err := os.ReadFile(f.path(pilot, scriptFile))
	return err == nil && configured(string(old)) != configured(script)
}

func (f files) exited(pilot string) bool {
	_, err := os.Stat(f.path(pilot, exitFile))
	return err == nil
}

// prune removes the old files of a pilot that has ended. Errors leave them for the next call.
func (f files) prune(pilot string, now time.Time) {
	_, _ = os.Remove(f.path(pilot, tokenFile)), os.Remove(f.path(pilot, exitFile))
	if info, err := os.Stat(f.path(pilot, logFile)); err != nil || now.Sub(info.ModTime()) > keepFiles {
		_, _ = os.Remove(f.path(pilot, logFile)), os.Remove(f.path(pilot, scriptFile))
	}
}

// taskExit is what srun adds after the real error.
var taskExit = lazyre.New(`\nsrun: error: .*Exited with exit code.*`)

// logTail returns the end of a pilot's log.
func (f files) logTail(pilot string) string {
	log, err := os.Open(f.path(pilot, logFile))
	if err != nil {
		return ""
	}
	defer log.Close()
	tail := make([]byte, 8<<10)
	size, _ := log.Seek(0, io.SeekEnd)
	n, _ := log.ReadAt(tail, max(0, size-int64(len(tail))))
	text := "\n" + strings.TrimSpace(string(tail[:n]))
	return cmp.Or(taskExit.ReplaceAllString(text, ""), text)
}
