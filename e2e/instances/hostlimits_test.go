package instances

import (
	"fmt"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"testing"

	"github.com/prometheus/procfs"
	"golang.org/x/sys/unix"

	"skerry.internal/e2e/internal/devtest"
	"skerry.internal/internal/testkit/imagetest"
	"skerry.internal/proto/problem"
	skerryv1 "skerry.internal/proto/skerry/v1"
)

// pipePages returns the capacity of the pipes that some processes hold.
func pipePages(match func(procfs.Proc) bool) (pages int) {
	seen := map[string]bool{}
	all, _ := procfs.AllProcs()
	for _, p := range all {
		if !match(p) {
			continue
		}
		files, _ := filepath.Glob(fmt.Sprintf("/proc/%d/fd/*", p.PID))
		for _, file := range files {
			if pipe, _ := os.Readlink(file); strings.HasPrefix(pipe, "pipe:") && !seen[pipe] {
				seen[pipe] = true
				fd, _ := unix.Open(file, unix.O_RDONLY|unix.O_NONBLOCK|unix.O_CLOEXEC, 0)
				size, _ := unix.FcntlInt(uintptr(fd), unix.F_GETPIPE_SZ, 0)
				unix.Close(fd)
				pages += size / os.Getpagesize()
			}
		}
	}
	return pages
}

// The daemon sees a limit on pipes that allows two instances.
func TestInstancesKeepWithinAHostLimit(t *testing.T) {
	t.Parallel()
	const lower = `echo 24 >"$0" && chmod 644 "$0" && mount --bind "$0" /proc/sys/fs/pipe-user-pages-soft && mkdir -p "$0.proc" && mount -t proc proc "$0.proc" && exec "$@"`
	d := devtest.NewSingleIDDev(t, []string{"unshare", "--mount", "sh", "-c", lower, filepath.Join(t.TempDir(), "limit")})
	m := d.Machines(t, d.Ready.Token)
	image, seconds := m.Load("box", imagetest.Busybox(t)), strconv.Itoa(7e7+os.Getpid())
	m.Start(&skerryv1.InstanceSpec{Image: image}).Prints("echo first", "first\n")
	startMain(m, &skerryv1.InstanceSpec{Image: image, Main: &skerryv1.MainProcess{Cmd: []string{"sleep", seconds}, Interactive: &skerryv1.Interactive{Stdin: true}}})
	d.Eventually("the main process has three small pipes", func() bool {
		return pipePages(func(p procfs.Proc) bool {
			argv, _ := p.CmdLine()
			return len(argv) == 2 && argv[1] == seconds
		}) == 6
	})
	devtest.Refuse(t, m.API().StartInstance, &skerryv1.StartInstanceRequest{Spec: &skerryv1.InstanceSpec{Image: image}, WaitMs: new(uint32(0))},
		problem.LimitExceeded, "2 instances on runner local (fs.pipe-user-pages-soft = 24)")
}
