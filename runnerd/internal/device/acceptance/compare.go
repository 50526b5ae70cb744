package acceptance

import (
	"bufio"
	"cmp"
	"context"
	"encoding/hex"
	"errors"
	"fmt"
	"io"
	"maps"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"time"

	"skerry.internal/npu"
	"skerry.internal/runnerd/devices"
	"skerry.internal/sandbox"
)

const (
	compareTime    = 2 * time.Minute
	maxDifferences = 80
	statesPath     = "/tmp/host-states"
)

// stateOf is a bash function that describes a path without opening it.
const stateOf = `describe() {
	if [ ! -e "$1" ]; then state=missing; return; fi
	state=file; [ -d "$1" ] && state=directory; [ -c "$1" ] && state=device; [ -S "$1" ] && state=socket
	if [ ! -r "$1" ]; then state="unreadable $state"; elif [ $state = device ] && [ ! -w "$1" ]; then state="read-only device"; fi
}
`

// listStates reads paths, and prints those that exist with their states. compareStates
// reads that, and prints what differs.
const (
	listStates    = stateOf + `while IFS= read -r path; do describe "$path"; [ "$state" = missing ] || printf '%s:%s\n' "$state" "$path"; done <"$1"`
	compareStates = stateOf + `while IFS= read -r line; do path=${line#*:} host=${line%%:*}; describe "$path"
	[ "$state" = "$host" ] || printf '%s: %s on the host, %s in the sandbox\n' "$path" "$host" "$state"; done <"$1"`
)

// knownPaths stand in for a trace.
var knownPaths = []string{
	"/dev/davinci*", "/dev/devmm_svm", "/dev/hisi_hdc", "/dev/dvpp*", "/dev/svm*", "/dev/uburma/*", "/dev/ummu/*", "/dev/nvidia*", "/dev/nvidia-caps/*",
	"/sys/module/nvidia*/initstate", "/sys/devices/system/memory/block_size_bytes", "/sys/class/uburma", "/proc/driver/nvidia*/*",
	"/etc/ascend*", "/etc/Ascend/*", "/etc/hcc*", "/etc/hdcBasic.cfg", "/etc/nccl.conf", "/etc/nvidia/*", "/run/nvidia*/*", "/usr/local/Ascend/*",
}

var (
	// tracedPath is the first argument of a call in strace -xx, if it is an absolute path.
	tracedPath = regexp.MustCompile(`^[^"]*"(\\x2f(?:\\x[0-9a-f]{2})*)"`)
	ownProcess = regexp.MustCompile(`^/proc/([0-9]+|self|thread-self)(/|$)|^/dev/(fd|pts|shm/.|std|tty$)`)
	// hostPaths are those that matter in an image too, which has its own programs and libraries.
	hostPaths = regexp.MustCompile(`^/(dev|sys|proc)/|(?i)^/(etc|run|var)/.*(ascend|hcc|hdc|npu|nvidia|nccl)`)
)

// tracedPaths returns the absolute paths in a log of strace -xx, each once.
func tracedPaths(log io.Reader) []string {
	seen := map[string]bool{}
	lines := bufio.NewScanner(log)
	lines.Buffer(nil, 1<<20)
	for lines.Scan() {
		if m := tracedPath.FindStringSubmatch(lines.Text()); m != nil {
			path, _ := hex.DecodeString(strings.ReplaceAll(m[1], `\x`, "")) // the pattern allows nothing else
			if !strings.ContainsAny(string(path), "\n\x00") {
				seen[string(path)] = true
			}
		}
	}
	return slices.Sorted(maps.Keys(seen))
}

// step is a command that failed in a sandbox.
type step struct {
	lease, all []npu.Device
	// policy is the sandbox's, without the devices.
	policy sandbox.Policy
	limit  time.Duration
	// onHost returns the command for the host. It may write files to dir.
	onHost func(dir string) ([]string, error)
}

// explain repeats a failed step outside the sandbox and says what differs.
func (r Run) explain(ctx context.Context, d npu.Driver, s step) string {
	needs, err := d.Needs(s.lease)
	if err != nil {
		return "" // no sandbox was made
	}
	o, err := r.newOutside(s.lease, s.all, needs)
	defer func() { _ = os.RemoveAll(o.dir) }()
	var argv []string
	if err == nil {
		argv, err = s.onHost(o.dir)
	}
	if err != nil {
		return "\nThe step could not be repeated outside the sandbox: " + err.Error()
	}
	paths, out, err := o.trace(ctx, s.limit, argv)
	if errors.Is(err, errCannotExecute) && o.command.User != nil {
		return "\nThe step could not be repeated outside the sandbox, because the user nobody cannot run it. Run the doctor as an ordinary user who can:\n" + lastLines(out, 3)
	}
	text := r.verdict(s, out, err)
	heading := "Paths that it used there and that differ (other devices than the leased ones are expected):"
	if paths == nil {
		heading = "Known paths that differ (install strace to see those that the step uses):"
		for _, pattern := range knownPaths {
			found, _ := filepath.Glob(pattern)
			paths = append(paths, found...)
		}
	}
	differences, err := r.compare(ctx, o, s.policy, needs, paths)
	if err != nil {
		return text + "\nThe files could not be compared: " + err.Error()
	}
	return text + "\n" + heading + "\n" + cmp.Or(differences, "none")
}

func (r Run) verdict(s step, out string, err error) string {
	where := "\nOutside the sandbox"
	if r.Host.Image(s.policy) != "" {
		where += ", with the host's programs instead of the image's,"
	}
	if err == nil {
		return where + " the step passes."
	}
	return fmt.Sprintf("%s the step fails too (%v):\n%s", where, err, lastLines(out, 30))
}

func lastLines(text string, n int) string {
	lines := strings.Split(strings.TrimSpace(text), "\n")
	return strings.Join(lines[max(0, len(lines)-n):], "\n")
}

// compare lists the paths that exist on the host and are not the same in a sandbox.
func (r Run) compare(ctx context.Context, o outside, policy sandbox.Policy, needs npu.Needs, paths []string) (string, error) {
	inImage := r.Host.Image(policy) != ""
	paths = slices.DeleteFunc(paths, func(path string) bool {
		return ownProcess.MatchString(path) || strings.HasPrefix(path, o.dir) || inImage && !hostPaths.MatchString(path)
	})
	rank := func(path string) int { return len(hostPaths.FindAllString(path, 1)) }
	slices.SortStableFunc(paths, func(a, b string) int { return rank(b) - rank(a) })
	list, states := filepath.Join(o.dir, "paths"), filepath.Join(o.dir, "states")
	if err := writePublic(list, strings.Join(paths, "\n")+"\n"); err != nil {
		return "", err
	}
	onHost, err := o.run(ctx, compareTime, "/bin/bash", "-c", listStates, "bash", list)
	if err != nil {
		return "", err
	}
	policy.Args = []string{"/bin/bash", "-c", compareStates, "bash", statesPath}
	policy.ReadOnly = append(slices.Clone(policy.ReadOnly), sandbox.Bind{Source: states, Target: statesPath})
	if err := errors.Join(writePublic(states, onHost), devices.Give(r.Host, &policy, needs)); err != nil {
		return "", err
	}
	out, err := r.try(ctx, policy, compareTime)
	if lines := strings.Split(out, "\n"); len(lines) > maxDifferences {
		out = strings.Join(lines[:maxDifferences], "\n") + "\nand more"
	}
	return out, err
}

// writePublic ignores the umask, because other users read the file.
func writePublic(file, content string) error {
	return errors.Join(os.WriteFile(file, []byte(content), 0o600), os.Chmod(file, 0o644))
}
