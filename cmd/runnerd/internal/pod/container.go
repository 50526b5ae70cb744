package pod

import (
	"errors"
	"io/fs"
	"log/slog"
	"os"
	"path/filepath"
	"strconv"
	"strings"

	"skerry.internal/sandbox/cgroup"
)

// Prepare keeps an OOM kill from ending the container, and lets a child process divide the container's cgroup.
// Failures leave a runner that works, so they are only logged.
func Prepare(log *slog.Logger) {
	if err := killSingly("/"); err != nil {
		log.Warn("one OOM kill will end the whole pod; make it privileged, or set singleProcessOOMKill in the kubelet's configuration", "error", err)
	}
	if err := lowerScore("/proc/self/oom_score_adj"); err != nil {
		log.Warn("the kernel may kill the daemon before a sandbox; give the pod equal requests and limits for CPU and memory", "error", err)
	}
	// With cgroup v2, only a process that is alone can move to a leaf. The daemon reports what is missing.
	_, _ = cgroup.Setup()
}

// killSingly clears memory.oom.group, which Kubernetes sets with cgroup v2.
func killSingly(root string) error {
	own, err := os.ReadFile(filepath.Join(root, "proc/self/cgroup"))
	if err != nil {
		return err
	}
	for line := range strings.Lines(string(own)) {
		// A privileged container sees the node's whole hierarchy.
		path, unified := strings.CutPrefix(strings.TrimSpace(line), "0::")
		if !unified {
			continue
		}
		file := filepath.Join(root, "sys/fs/cgroup", path, "memory.oom.group")
		value, err := os.ReadFile(file)
		if errors.Is(err, fs.ErrNotExist) || strings.TrimSpace(string(value)) == "0" {
			return nil
		}
		return os.WriteFile(file, []byte("0"), 0)
	}
	return nil
}

// lowerScore leaves the positive scores to the sandboxes. The kubelet gives a pod up to the highest one.
func lowerScore(file string) error {
	text, err := os.ReadFile(file)
	if err != nil {
		return err
	}
	score, err := strconv.Atoi(strings.TrimSpace(string(text)))
	if err != nil || score <= 0 {
		return err
	}
	return os.WriteFile(file, []byte("0"), 0)
}
