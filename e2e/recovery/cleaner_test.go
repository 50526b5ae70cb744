package recovery

import (
	"os/exec"
	"strings"
	"testing"

	"skerry.internal/e2e/internal/devtest"
	"skerry.internal/internal/api/ending"
	"skerry.internal/internal/testkit/imagetest"
	skerryv1 "skerry.internal/proto/skerry/v1"
)

func onHost(t *testing.T, dir, script string) string {
	t.Helper()
	cmd := exec.Command("sh", "-ec", script)
	cmd.Dir = dir
	out, err := cmd.CombinedOutput()
	if err != nil {
		t.Fatalf("%s: %v\n%s", script, err, out)
	}
	return string(out)
}

func withData(t *testing.T) imagetest.Image {
	return imagetest.Bash(t).With(t, imagetest.Text("data/answer", 0o644, strings.Repeat("42\n", 10_000)))
}

//skerry:test exempt=cold: it deletes an image's unpacked files on its own runner
func TestI12CleanerIsNoticedAndRepaired(t *testing.T) {
	t.Parallel()
	const oldFiles, read = "find . -ignore_readdir_race ! -type d -mtime +30 ! -path '*/bin/*' ! -path '*/lib*' -delete", "head -1 /data/answer; stat -c %Y /data/answer; true"
	for name, c := range map[string]struct{ config, cleaner string }{
		"old files":  {"", oldFiles},
		"copy":       {"images: {layer: copy}", oldFiles},
		"one id":     {"", oldFiles},
		"content":    {"", `f=$(find images/*/pool -size 30000c || true); rm ${f:-$(find images -name answer)}`},
		"all images": {"", "find images -ignore_readdir_race ! -type d -delete"},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			var m devtest.Machines
			if name == "one id" {
				m = devtest.NewSingleIDDev(t, nil).MachinesOf(t, "ann")
			} else {
				m = devtest.NewMachines(t, c.config)
			}
			spec := &skerryv1.InstanceSpec{Image: m.Load("app", withData(t))}
			running, stopped := m.Start(spec), m.Start(spec)
			stopped.Halt()
			inImage := &skerryv1.RunOptions{Image: "app"}
			m.Client().Prints(t, inImage, read, "42\n1000000000\n")

			onHost(t, m.D.Dir+"/data/runner", c.cleaner)
			e, err := m.Client().TryShell(t, read, running.Options())
			if e.GetVerdict().GetCause() != ending.ImageDamaged || running.Get().Fault.GetCause() != ending.ImageDamaged {
				t.Errorf("%v, %v in %v", e, err, running.Get())
			}
			next := m.Start(spec)
			for _, o := range []*skerryv1.RunOptions{next.Options(), inImage} {
				if v := m.Client().Prints(t, o, read, "42\n1000000000\n").Verdict; v.Owner == ending.Cluster {
					t.Errorf("after the repair: %v", v)
				}
			}
			if c.config == "" {
				stopped.Resume()
				e, err := m.Client().TryShell(t, read, stopped.Options())
				if layerCleaned := c.cleaner == oldFiles; e.GetStdout().GetText() != "42\n1000000000\n" || (e.Verdict.Owner == ending.Cluster) != layerCleaned {
					t.Errorf("after a resume: %v, %v", e, err)
				}
				stopped.Halt()
				stopped.Resume()
				stopped.Prints(read, "42\n1000000000\n")
			}
		})
	}
}

func TestFilesDoNotLookOld(t *testing.T) {
	t.Parallel()
	m := devtest.NewMachines(t, "")
	dir, x := m.D.Dir+"/data/runner", m.Start(&skerryv1.InstanceSpec{Image: m.Load("app", withData(t))})
	x.Prints("echo mine > /own", "")
	if old := onHost(t, dir, "find . -ignore_readdir_race -atime +1"); old != "" {
		t.Errorf("these are old from the start:\n%s", old)
	}
	m.D.Stop()
	const used = "find images cas instances/*/layer/upper instances/*/layer/canary -ignore_readdir_race "
	onHost(t, dir, used+"-exec touch -ahd 2020-01-01 {} +; touch -d 2020-01-01 refreshed cas/format")
	m.D.Start()
	m.D.Eventually("the times are renewed", func() bool { return onHost(t, dir, "find refreshed -mtime +1") == "" })
	if old := onHost(t, dir, used+"-atime +1; find cas/format -mtime +1"); old != "" {
		t.Errorf("these stay old:\n%s", old)
	}
	if _, err := exec.LookPath("systemd-tmpfiles"); err == nil {
		onHost(t, m.D.Dir, `touch -d 2020-01-01 data/control; echo "e $PWD/data - - - mM:30d" > cleaner.conf; systemd-tmpfiles --clean $PWD/cleaner.conf; test ! -e data/control`)
	}
	if v := x.Prints("cat /own; stat -c %Y /data/answer", "mine\n1000000000\n").Verdict; v.Owner == ending.Cluster {
		t.Errorf("%v", v)
	}
}

func TestEnvironmentThatLostFilesIsRestored(t *testing.T) {
	t.Parallel()
	a := devtest.NewApart(t, "", "a")
	k := a.Keeper("ann")
	o := &skerryv1.RunOptions{EnvironmentId: k.MakeEnvironment(t)}
	const list = "find $(dirname $(dirname $(command -v python))) -name pyvenv.cfg | wc -l"
	k.WantOutput(t, list, o, "1\n")
	running := k.Start(t, "echo began; while [ $("+list+") = 1 ]; do sleep .05; done", &skerryv1.RunOptions{EnvironmentId: o.EnvironmentId, Background: true})
	a.Eventually("the command runs", func() bool { return k.Get(t, running.Id).Stdout.GetText() != "" })
	a.OnHost("rm a/environments/*/tree/pyvenv.cfg")
	if v := k.Wait(t, running.Id).Verdict; v.Cause != ending.ImageDamaged {
		t.Errorf("%v", v)
	}
	k.WantOutput(t, list, o, "1\n")
}

func TestImageWhosePacksWereDeletedIsPulledAgain(t *testing.T) {
	t.Parallel()
	registry := imagetest.StartRegistry(t, false)
	m, spec := devtest.NewMachines(t, registry.Config()), &skerryv1.InstanceSpec{Image: registry.Push(t, "app:1", withData(t))}
	m.Start(spec).Halt()
	onHost(t, m.D.Dir+"/data/runner", "find images cas/packs -ignore_readdir_race -type f -delete")
	m.Start(spec).Prints("head -1 /data/answer", "42\n")
	m.D.Stop()
	m.D.Start()
	m.Start(spec).Prints("head -1 /data/answer", "42\n")
}
