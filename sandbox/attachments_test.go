package sandbox

import (
	"errors"
	"os"
	"path/filepath"
	"testing"

	"skerry.internal/sandbox/supervisor"
)

//skerry:test slow
func TestConformanceOfAttachments(t *testing.T) {
	perBackend(t, func(t *testing.T, open opener) {
		w := open(t, func(c *Config) { c.MountPoints = append(c.MountPoints, DataDir) })
		t.Run("volumes and home", func(t *testing.T) { conformVolumes(t, w) })
		t.Run("join", func(t *testing.T) { conformJoin(t, w) })
		t.Run("leftovers", func(t *testing.T) {
			for script, want := range map[string]uint32{"sleep 600 & sleep 600 &": 2, "true & wait": 0} {
				if r := w.shell(t, script); r.LeftoverProcesses != want {
					t.Errorf("%s: %+v", script, r.Exit)
				}
			}
		})
	})
}

func conformVolumes(t *testing.T, w *world) {
	w.shell(t, "mkdir volume home")
	p, source := w.policy, filepath.Join(w.workspace, "volume")
	p.Volumes, p.Home = []Volume{{"in", source, false}, {"out", source, true}}, filepath.Join(w.workspace, "home")
	w.expect(t, p, `ls /data; for d in /data /data/in /data/out ~; do echo $d >> $d/f && echo wrote $d; done; cat /data/in/f home/f`,
		"in\nout\nwrote /data/out\nwrote /home/agent\n/data/out\n/home/agent\n")
	w.expect(t, w.policy, "find /data ~", "/data\n/home/agent\n")
}

func conformJoin(t *testing.T, w *world) {
	serve := func(p Policy, script string) (*begun, Policy) {
		p.Args = []string{"bash", "-c", script + "; sleep 600"}
		b := w.begin(t, p, func(_ string, s *supervisor.Spec) { s.Timeout *= 10 })
		if err := supervisor.AwaitSandbox(t.Context(), b.Dir()); err != nil {
			t.Fatal(err, b.end(t).Detail)
		}
		p.Join = b.Dir()
		return b, p
	}
	stop := func(b *begun) {
		if err := b.Cancel(t.Context(), "done"); err != nil {
			t.Error(err)
		}
		b.end(t)
	}
	const shared = `until [ -s ns ]; do sleep 0.02; done; readlink /proc/self/ns/{net,pid,mnt,user,ipc} | grep -Ff ns | cut -d: -f1`
	const confinement = `id; grep -E '^(Cap|NoNewPrivs|Seccomp:)' /proc/self/status; ls /proc/self/fd; stat -fc %b /tmp; env | sort`
	first, joined := serve(w.policy, "readlink /proc/self/ns/* > ns; until [ -e ask ]; do sleep 0.02; done; cat /proc/sys/user/max_user_namespaces > limit")
	w.expect(t, w.policy, shared+"; echo end", "end\n")
	w.expect(t, joined, shared, "net\n")
	w.expect(t, joined, confinement, w.shell(t, confinement).stdout)
	if os.Getuid() != 0 { // joining lifts the limit of the parent user namespace
		w.expect(t, w.policy, "touch ask; until [ -s limit ]; do sleep 0.02; done; cat limit", "0\n")
	}
	second, indirect := serve(joined, "true")
	w.expect(t, indirect, shared, "net\n")
	stop(first)
	w.expect(t, indirect, "grep -cFx $(readlink /proc/self/ns/net) ns", "1\n")
	stop(second)
	if err := supervisor.AwaitSandbox(t.Context(), first.Dir()); !errors.Is(err, supervisor.ErrJoinEnded) {
		t.Errorf("joining an execution that has ended: %v", err)
	}
}

func TestUnsafeAttachmentsAreRefused(t *testing.T) {
	for name, p := range map[string]Policy{
		"parent":        {Volumes: []Volume{{Name: "..", Source: "/a"}}},
		"no name":       {Volumes: []Volume{{Source: "/a"}}},
		"covered":       {Volumes: []Volume{{Name: "a", Source: "/a"}}, ReadOnly: []Bind{{"/b", DataDir}}},
		"mount in home": {Home: os.TempDir(), ReadOnly: []Bind{{"/b", HomeDir + "/b"}}},
		"root group":    {Groups: []int{0}},
	} {
		if p.validateAttachments() == nil {
			t.Errorf("%s was accepted", name)
		}
	}
}
