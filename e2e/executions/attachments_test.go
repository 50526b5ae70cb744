package executions

import (
	"errors"
	"fmt"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"testing"

	"connectrpc.com/connect"
	"google.golang.org/protobuf/proto"

	"skerry.internal/e2e/internal/devtest"
	skerryv1 "skerry.internal/proto/skerry/v1"
	rpc "skerry.internal/proto/skerry/v1/skerryv1connect"
)

func TestI7JoinSharesLoopbackButNoPolicy(t *testing.T) {
	t.Parallel()
	address := devtest.Page(t)
	devtest.WithEachBackend(t, fmt.Sprintf("network: {policies: {web: {allow: [%q]}}}\n", address), func(t *testing.T, d *devtest.Dev) {
		const get = `python3 -c 'import urllib.request as r; print(r.urlopen("http://localhost:8000/f").read().decode())'`
		c := d.Admin()
		server := c.Start(t, "printf served > f; exec timeout 300 python3 -m http.server -b 127.0.0.1 8000", &skerryv1.RunOptions{Network: "web"}).Id
		d.Eventually("Python's unflushed output", func() bool { return strings.Contains(c.Log(t, server, ""), "Serving HTTP") })
		join, keyed := &skerryv1.RunOptions{Join: server, Network: "web"}, &skerryv1.RunOptions{Join: server, Network: "web", IdempotencyKey: "k"}
		first := c.Prints(t, keyed, get, "served\n")
		c.WantOptionError(t, &skerryv1.RunOptions{Join: server}, "options.join", "must be the same")
		c.WantOptionError(t, &skerryv1.RunOptions{Join: "../x"}, "options.join", "no execution")
		other, _ := d.Agent("other")
		other.WantOptionError(t, &skerryv1.RunOptions{Join: server}, "options.join", "no execution")

		waiting := c.Start(t, "echo up; until [ -e go ]; do sleep 0.05; done; "+get, join).Id
		d.Eventually("the joined command runs", func() bool { return c.Log(t, waiting, "") != "" })
		d.Kill()
		d.Start()
		c = d.Admin()
		c.Prints(t, join, "touch go; "+devtest.Fetch(address), "the page\n")
		devtest.WantState(t, c.Wait(t, waiting), "completed", "exited")

		if _, err := c.Executions.CancelExecution(t.Context(), connect.NewRequest(&skerryv1.CancelExecutionRequest{ExecutionId: server})); err != nil {
			t.Fatal(err)
		}
		c.Wait(t, server)
		c.WantOptionError(t, join, "options.join", "has ended")
		if again := c.Start(t, get, keyed); again.Id != first.Id {
			t.Errorf("the repeat is %s, not %s", again.Id, first.Id)
		}
		if e := c.Sh(t, "sleep 600 &"); e.Verdict.LeftoverProcesses != 1 {
			t.Errorf("verdict %v", e.Verdict)
		}
	})
}

func TestPersistentHome(t *testing.T) {
	t.Parallel()
	d := devtest.NewWith(t, []string{"--runner-config", devtest.WriteFile(t, filepath.Join(t.TempDir(), "runnerd.yaml"), "limits: {workspace_bytes: 8M}")})
	c, home := d.Admin(), &skerryv1.RunOptions{PersistentHome: proto.Bool(true)}
	wheel, content := devtest.PureWheel("alpha", "1.0")
	install := &skerryv1.RunOptions{PersistentHome: proto.Bool(true), Stdin: content, Env: map[string]string{"PIP_BREAK_SYSTEM_PACKAGES": "1"}}
	e := c.Prints(t, install, "git config --global user.name ann; cd /tmp; cat > "+wheel+"; python3 -m pip -q install --no-index --user *.whl", "")
	if len(e.Changes.GetCreated()) > 0 {
		t.Errorf("the home is in the snapshot: %v", e.Changes)
	}
	c.Prints(t, home, "git config user.name; python3 -c 'import alpha; print(alpha.VALUE)'", "ann\n1.0\n")
	c.Prints(t, nil, "ls -A ~; head -c 5M /dev/urandom > half", "")
	other, _ := d.Agent("other")
	other.Prints(t, home, "ls -A ~", "")
	devtest.WantState(t, c.Wait(t, c.Start(t, "head -c 5M /dev/urandom > ~/half; sleep 300", home).Id), "failed", "quota_exceeded")
	c.Prints(t, home, "chmod -R u+rwX ~; find ~ -mindepth 1 -delete; ls -A ~", "")
	c.Write(t, "after", "there is space again")
}

// A project is mapped to a user after its agent has made files and an environment.
func TestVolumesAndProjectUsers(t *testing.T) {
	if os.Getuid() != 0 {
		t.Skip("running commands as another user needs root")
	}
	t.Parallel()
	lab, results, address := t.TempDir(), t.TempDir(), devtest.Page(t)
	data := devtest.WriteFile(t, filepath.Join(lab, "set"), "samples\n")
	if err := errors.Join(os.Chmod(data, 0o644), os.Chown(lab, 0, 54402), os.Chmod(lab, 0o750), os.Chown(results, 54400, 0)); err != nil {
		t.Fatal(err)
	}
	config := fmt.Sprintf(`network: {policies: {web: {allow: [%q], public: true}}}
volumes:
  lab: {path: %[2]s, projects: [default]}
  theirs: {path: %[2]s, projects: [others]}
  gone: {path: %[2]s/gone, projects: ["*"]}
  results: {path: %[3]s/, projects: [default], writable: true}
`, address, lab, results)
	devtest.WithEachBackend(t, config, func(t *testing.T, d *devtest.Dev) {
		c, token := d.Agent("ann")
		k := &devtest.Keeper{Client: c, T: t, Env: rpc.NewEnvironmentServiceClient(&http.Client{Transport: devtest.Bearer(token)}, d.Ready.Endpoint)}
		made, err := k.Env.CreateEnvironment(t.Context(), connect.NewRequest(&skerryv1.CreateEnvironmentRequest{Name: "e", Language: "python"}))
		if err != nil {
			t.Fatal(err)
		}
		k.Ended(made.Msg.Revision)
		o := &skerryv1.RunOptions{Volumes: []string{"lab", "results", "lab"}, PersistentHome: proto.Bool(true), Network: "web", EnvironmentId: made.Msg.Environment.Id}
		c.Prints(t, o, "umask 77; mkdir d; touch d/old ~/old; ln -s "+data+" link; cat /data/lab/set || echo closed", "closed\n")
		c.WantOptionError(t, &skerryv1.RunOptions{Volumes: []string{"theirs"}}, "options.volumes", "no volume")
		devtest.WantState(t, c.Wait(t, c.Start(t, "true", &skerryv1.RunOptions{Volumes: []string{"gone"}}).Id), "failed", "start_failed")

		original, err := os.ReadFile(d.Args[1])
		if err != nil {
			t.Fatal(err)
		}
		restart := func(more string) {
			d.Stop()
			devtest.WriteFile(t, d.Args[1], string(original)+more)
			d.Start()
			c = d.Client(token)
		}
		restart("projects: {default: {user: 54400, group: 54401, groups: [54402]}}\n")
		c.Prints(t, o, "cat d/old ~/old /data/lab/set | tee /data/results/out; python -c 'import sys; print(sys.prefix)'; "+devtest.Fetch(address), "samples\n/opt/env\nthe page\n")
		for file, want := range map[string][2]uint32{filepath.Join(results, "out"): {54400, 54401}, data: {0, 0}} {
			var st syscall.Stat_t
			if err := syscall.Stat(file, &st); err != nil || [2]uint32{st.Uid, st.Gid} != want {
				t.Errorf("%s belongs to %d:%d, want %v (%v)", file, st.Uid, st.Gid, want, err)
			}
		}
		const foreign = "find . ~ ! -user agent -o ! -group agent"
		c.Write(t, "new/file", "x")
		c.Prints(t, o, foreign, "")
		restart("")
		c.Prints(t, o, foreign+"; cat /data/lab/set || echo closed", "closed\n")
	})
}
