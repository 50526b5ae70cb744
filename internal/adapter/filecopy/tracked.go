package filecopy

import (
	"context"
	"io/fs"
	"os/exec"
	"path"
	"strings"
)

// trackedPaths returns the files below prefix that a repository tracks, and their parents as
// fs.ModeDir, relative to prefix. If git fails, the report lists such files as ignored.
func trackedPaths(ctx context.Context, repository, prefix string) map[string]fs.FileMode {
	if repository == "" {
		return nil
	}
	// A download can look like a bare repository, whose settings could name a command.
	git := exec.CommandContext(ctx, "git", "-c", "safe.bareRepository=explicit", "-c", "core.fsmonitor=", "ls-files", "-z", "--recurse-submodules")
	git.Dir = repository
	out, _ := git.Output()
	tracked := map[string]fs.FileMode{}
	for p := range strings.SplitSeq(string(out), "\x00") {
		p, below := strings.CutPrefix(p, prefix)
		if !below || !fs.ValidPath(strings.ToValidUTF8(p, "_")) {
			continue
		}
		tracked[p] = 0
		for p = path.Dir(p); p != "." && !tracked[p].IsDir(); p = path.Dir(p) {
			tracked[p] = fs.ModeDir
		}
	}
	return tracked
}
