package ondemand

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/prometheus/procfs"

	"skerry.internal/e2e/internal/coldtest"
	"skerry.internal/e2e/internal/devtest"
	"skerry.internal/e2e/internal/e2btest"
	skerryv1 "skerry.internal/proto/skerry/v1"
)

func TestI2SandboxesStartBeforeTheirImageIsCopied(t *testing.T) {
	t.Parallel()
	withEachUser(t, "", func(t *testing.T, s *site) {
		e := s.owner.Prints(t, s.withImage(), read(0), sum(0))
		x := s.startCold(borrower)
		devtest.WantTexts(t, s.CommandAs(s.ann.Token, "exec", "status", e.Id), "image wait")
		devtest.WantTexts(t, s.CommandAs(s.ann.Token, "instance", "show", x.ID), "image wait")
		devtest.WantTexts(t, s.CommandAs(s.ann.Token, "image", "list"), "borrower(incomplete),lender")
		checkRestartDuringReads(s, x)

		s.allowCopy()
		s.awaitUnpacked()
		checkReadWithoutDaemons(s, x)
		warm := s.startOn(borrower)
		wantWhole(warm)
		e = s.owner.Prints(t, s.withImage(), read(4), sum(4))
		if e.Usage.ImageWaitMs+warm.Get().ImageWaitMs > 0 {
			t.Errorf("a start from the complete image has waited: %v\n%v", e, warm.Get())
		}
		s.awaitServers(1)
		wantFault(x, "")
		x.Halt()
		x.Resume()
		s.awaitServers(0)
		wantWhole(x)
	})
}

func checkRestartDuringReads(s *site, x devtest.Machine) {
	inside, alone := s.hold(x.Options(), read(1)), s.hold(s.withImage(), read(2))
	s.Crash(lender)
	s.release()
	s.RestartAfter(borrower, "")
	s.revive(lender)
	for id, want := range map[string]string{inside: sum(1), alone: sum(2)} {
		if e := s.wantOutput(id, want); e.Usage.GetImageWaitMs() == 0 {
			s.T.Errorf("no wait is recorded: %v", e)
		}
	}
}

func checkReadWithoutDaemons(s *site, x devtest.Machine) {
	id := s.hold(x.Options(), read(3)+"; touch /was-read")
	s.Crash(lender)
	s.Crash(borrower)
	s.release()
	s.Eventually("the file was read", func() bool { return s.hasFile("instances", "was-read") })
	s.revive(borrower)
	s.wantOutput(id, sum(3))
}

func TestI7AnIncompleteImageOpensNothingToOthers(t *testing.T) {
	t.Parallel()
	withEachUser(t, "", func(t *testing.T, s *site) {
		x := s.startCold(borrower)
		for _, o := range []*skerryv1.RunOptions{x.Options(), s.withImage()} {
			s.owner.Prints(t, o, "test ! -e /dev/fuse && ls /proc/self/fd", "0\n1\n2\n3\n")
		}
		id := s.begin(s.withImage(), "sleep 1000")
		checkDescriptors(s)
		s.Cancel(s.owner.Client, id)

		bob := s.MachinesOf(t, "bob")
		for image, refusal := range map[string]string{s.image: "does not have it", x.Get().ImageId: "not_found"} {
			err := devtest.CallErr(bob.API().StartInstance, &skerryv1.StartInstanceRequest{Runner: borrower, Spec: &skerryv1.InstanceSpec{Image: image}})
			devtest.WantTexts(t, fmt.Sprint(err), refusal)
			if e, err := bob.Client().TryShell(t, read(0), &skerryv1.RunOptions{Runner: borrower, Image: image}); err == nil && e.Verdict.Kind == skerryv1.VerdictExited {
				t.Errorf("bob ran %v", e)
			}
		}
		if seen := s.Owner(bob.Token).Where(""); len(seen) > 0 {
			t.Errorf("bob sees %q", seen)
		}
	})
}

// checkDescriptors looks from the host, because a command cannot see those of its sandbox's init.
func checkDescriptors(s *site) {
	servers := s.servers()
	if len(servers) < 2 {
		s.T.Fatalf("%d file servers run", len(servers))
	}
	for _, p := range s.served() {
		if slices.ContainsFunc(servers, func(server procfs.ProcStat) bool { return server.PID == p.PID || server.PPID == p.PID }) {
			continue
		}
		descriptors, _ := filepath.Glob(fmt.Sprintf("/proc/%d/fd/*", p.PID))
		for _, fd := range descriptors {
			target, _ := os.Readlink(fd)
			if slices.Contains([]string{"fuse", "index", "image-reads"}, filepath.Base(strings.TrimSuffix(target, " (deleted)"))) {
				s.T.Errorf("%s has %s open", p.Comm, target)
			}
		}
	}
}

// The token may not store anything on the lender.
func TestSnapshotsAndForksOfAnIncompleteImageAreWhole(t *testing.T) {
	t.Parallel()
	const change, show = "echo more >>/etc/os-release; rm /bin/vi; chmod 600 /data/1", "cat /etc/os-release; ls /bin/vi; stat -c %a /data/1"
	const changed = "ID=imagetest\nmore\n600\n"
	withEachUser(t, "", func(t *testing.T, s *site) {
		x := s.startCold(borrower)
		x.Prints(change, "")
		x.Halt()
		s.awaitServers(0)
		x.Resume()
		if got, err := x.Download(&skerryv1.DownloadInstanceFileRequest{Path: "/data/2"}); err != nil || got != string(content(2)) {
			t.Errorf("a download has %d bytes: %v", len(got), err)
		}
		x.Prints(show, changed)
		coldtest.WantIncomplete(s.owner, s.image, borrower)
		token := devtest.OperateJSON[skerryv1.CreateTokenResponse](s.Apart, "token", "create", "--agent", "ann", "--runner-scope", borrower).Secret
		restricted := s.Machines(t, token).API()
		fork := s.running(devtest.Succeed(t, restricted.ForkInstance, &skerryv1.ForkInstanceRequest{InstanceId: x.ID}).Instances[0])
		s.image = "kept"
		devtest.Succeed(t, restricted.SnapshotInstance, &skerryv1.SnapshotInstanceRequest{InstanceId: x.ID, Name: s.image})
		s.Crash(lender)
		for _, each := range []devtest.Machine{x, fork, s.startOn(borrower)} {
			each.Prints(show, changed)
			wantWhole(each)
		}
	})
}

func TestE2BEpisodeOnAColdRunner(t *testing.T) {
	t.Parallel()
	s := newSite(t, coldtest.OneID, "")
	listener := e2btest.Start(t, devtest.BinDir, "SKERRY_ENDPOINT="+s.Ready.Endpoint, "SKERRY_TOKEN="+s.ann.Token)
	harness := &e2btest.Harness{URL: listener.URL, Key: s.ann.Token, Template: s.image}
	s.owner.Check(harness.Episode(0))
	coldtest.WantIncomplete(s.owner, s.image, borrower)
}

func TestImagesAreCopiedWhereTheyCannotLoadOnDemand(t *testing.T) {
	t.Parallel()
	s := newSite(t, coldtest.OneID, "")
	s.Join("off", coldtest.Root, coldtest.Config("images: {on_demand: false}"))
	s.Join("stacked", coldtest.OneID, coldtest.Config("images: {layer: fuse-overlayfs}"))
	devtest.WantTexts(t, doctor(s.Nodes[borrower]), "load on demand")
	closed := s.Nodes[borrower]
	closed.Wrapper = slices.Insert(closed.Wrapper, len(devtest.WithFUSE()), "sh", "-ec", `chmod 600 /dev/fuse; exec "$@"`, "close-fuse")
	s.RestartAfter(borrower, "")
	for runner, why := range map[string]string{"off": "images.on_demand is false", "stacked": "not the kernel's overlay", borrower: "read and write /dev/fuse"} {
		wantWhole(s.startOn(runner))
		if coldtest.Incomplete(s.owner, s.image, runner) || len(s.servers()) > 0 {
			t.Errorf("%s loads the image on demand", runner)
		}
		devtest.WantTexts(t, doctor(s.Nodes[runner]), "images are copied whole", why)
	}
}

func doctor(p *devtest.Process) string {
	argv := slices.Concat(p.Wrapper, []string{filepath.Join(devtest.BinDir, p.Name), "doctor"}, p.Args)
	out, _ := exec.CommandContext(p.T.Context(), argv[0], argv[1:]...).CombinedOutput() // other checks may fail
	return string(out)
}
