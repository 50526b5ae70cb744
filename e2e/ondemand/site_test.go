package ondemand

import (
	"bytes"
	"crypto/sha256"
	"fmt"
	"math/rand/v2"
	"path/filepath"
	"strings"
	"testing"

	"github.com/prometheus/procfs"

	"skerry.internal/e2e/internal/coldtest"
	"skerry.internal/e2e/internal/devtest"
	"skerry.internal/internal/api/ending"
	"skerry.internal/internal/testkit/imagetest"
	"skerry.internal/internal/testkit/suitetest"
	skerryv1 "skerry.internal/proto/skerry/v1"
)

const (
	lender, borrower = coldtest.Lender, coldtest.Borrower
	// The image has so many files in /data. Each is too large to be fetched along with another.
	dataFiles, dataSize = 10, 160 << 10
	// readPrograms leaves only /data to be fetched.
	readPrograms = "find /bin /etc /lib* -type f -exec cat {} + >/dev/null"
	impatient    = "images: {retry_for: 1s}"
)

func content(n int) []byte {
	data := make([]byte, dataSize)
	_, _ = rand.NewChaCha8([32]byte{byte(n)}).Read(data)
	return data
}

// read returns a command that reads a data file, and sum its output.
func read(n int) string { return fmt.Sprintf("sha256sum </data/%d", n) }
func sum(n int) string  { return fmt.Sprintf("%x  -\n", sha256.Sum256(content(n))) }

func dataImage(t *testing.T) imagetest.Image {
	files := []imagetest.File{imagetest.Dir("data", 0o755, 0)}
	for n := range dataFiles {
		files = append(files, imagetest.Text(fmt.Sprint("data/", n), 0o644, string(content(n))))
	}
	return imagetest.Bash(t).With(t, files...)
}

// site has the agent ann, who uses one image.
type site struct {
	coldtest.Site
	ann   devtest.Machines
	owner devtest.ImageOwner
	image string
	// gates are the processes that the held commands wait for.
	gates []procfs.ProcStat
}

func siteOf(a *devtest.Apart) *site {
	s := &site{Site: coldtest.Site{Apart: a}, ann: a.MachinesOf(a.T, "ann"), image: "app"}
	s.owner = s.Owner(s.ann.Token)
	a.T.Cleanup(s.killServed)
	return s
}

// newSite gives the image to the lender. config is the borrower's.
func newSite(t *testing.T, user coldtest.User, config string) *site {
	s := siteOf(coldtest.Start(t, user, "", "slots: 16\n"+config).Apart)
	s.owner.Upload(lender, s.image, dataImage(t))
	return s
}

func withEachUser(t *testing.T, config string, test func(*testing.T, *site)) {
	for _, user := range []coldtest.User{coldtest.Root, coldtest.OneID} {
		t.Run(string(user), func(t *testing.T) {
			t.Parallel()
			test(t, newSite(t, user, config))
		})
	}
}

func (s *site) startOn(runner string) devtest.Machine {
	s.T.Helper()
	req := &skerryv1.StartInstanceRequest{Runner: runner, Spec: &skerryv1.InstanceSpec{Image: s.image}}
	return s.running(devtest.Succeed(s.T, s.ann.API().StartInstance, req).Instance)
}

func (s *site) running(in *skerryv1.Instance) devtest.Machine {
	s.T.Helper()
	x := s.ann.Adopt(in.Id)
	s.Eventually("the instance has started", func() bool { return x.Get().State != skerryv1.InstanceStarting })
	if in := x.Get(); in.State != skerryv1.InstanceRunning {
		s.T.Fatalf("%v", in)
	}
	return x
}

// startCold returns an instance that needs a lender only for /data.
func (s *site) startCold(runner string) devtest.Machine {
	s.T.Helper()
	x := s.startOn(runner)
	x.Prints(readPrograms, "")
	coldtest.WantIncomplete(s.owner, s.image, x.Get().Runner)
	return x
}

// withImage returns the options of a command with a sandbox of its own.
func (s *site) withImage() *skerryv1.RunOptions {
	return &skerryv1.RunOptions{Runner: borrower, Image: s.image, Concurrent: new(true), ShellMode: "plain"}
}

func limited(o *skerryv1.RunOptions, seconds uint32) *skerryv1.RunOptions {
	o.TimeoutS = seconds
	return o
}

// begin returns when the command's shell runs.
func (s *site) begin(o *skerryv1.RunOptions, command string) (id string) {
	s.T.Helper()
	id = s.owner.Start(s.T, "echo began >&2; "+command, o).Id
	s.Eventually("the command runs", func() bool {
		return s.owner.Log(s.T, id, "stderr") != "" || skerryv1.Terminal(s.owner.Get(s.T, id).State)
	})
	return id
}

func (s *site) wantOutput(id, want string) *skerryv1.Execution {
	s.T.Helper()
	e := s.owner.Wait(s.T, id)
	if e.State != skerryv1.StateCompleted || e.Stdout.GetText() != want {
		s.T.Errorf("want the output %q: %v", want, e)
	}
	return e
}

func (s *site) wantCause(id, cause, detail string) *skerryv1.Execution {
	s.T.Helper()
	e := s.owner.Wait(s.T, id)
	v := e.Verdict
	if v.Cause != cause || !strings.Contains(v.Detail, detail) || (v.Owner == ending.Cluster) != (cause == ending.ImageUnavailable) || e.State == skerryv1.StateCompleted {
		s.T.Errorf("want the cause %s with %q: %v", cause, detail, e)
	}
	return e
}

func wantFault(x devtest.Machine, cause string) {
	x.T.Helper()
	if in := x.Get(); in.Fault.GetCause() != cause {
		x.T.Errorf("want the fault %q: %v", cause, in)
	}
}

func wantWhole(x devtest.Machine) {
	x.T.Helper()
	var commands, sums []string
	for n := range dataFiles {
		commands = append(commands, read(n))
		sums = append(sums, sum(n))
	}
	x.Prints(strings.Join(commands, "; "), strings.Join(sums, ""))
}

func (s *site) revive(runner string) {
	s.T.Helper()
	s.Nodes[runner].Start()
	s.Up(runner)
}

func (s *site) allowCopy() { s.Reload(borrower, "background_copy: false", "background_copy: true") }

func (s *site) awaitUnpacked() {
	s.T.Helper()
	s.Eventually("the image is complete", func() bool { return !coldtest.Incomplete(s.owner, s.image, borrower) })
	s.Eventually("the image is unpacked", func() bool { return s.hasFile("images", "outcome.json") })
}

// hasFile searches the upper levels of one of the borrower's directories.
func (s *site) hasFile(dir, name string) bool {
	for depth := range 5 {
		if found, _ := filepath.Glob(filepath.Join(s.Dir, borrower, dir, strings.Repeat("*/", depth), name)); len(found) > 0 {
			return true
		}
	}
	return false
}

// damage changes a runner's chunks of a data file. Random data is stored as it is.
func (s *site) damage(runner string, n int) {
	start := content(n)[:64]
	suitetest.DamageStore(s.T, filepath.Join(s.Dir, runner, "cas"), func(stored []byte) bool { return bytes.Contains(stored, start) })
}
