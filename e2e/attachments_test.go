package e2e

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

	"skerry.internal/proto/problem"
	skerryv1 "skerry.internal/proto/skerry/v1"
	rpc "skerry.internal/proto/skerry/v1/skerryv1connect"
)

// withEachBackend runs a test against skerry dev with the given runner configuration.
func withEachBackend(t *testing.T, config string, test func(*testing.T, *dev)) {
	t.Run("bubblewrap", func(t *testing.T) {
		test(t, newDevWith(t, []string{"--runner-config", writeFile(t, filepath.Join(t.TempDir(), "runnerd.yaml"), config)}))
	})
	t.Run("containerd", func(t *testing.T) {
		d, ctrd := newContainerdDev(t, config)
		test(t, d)
		noContainers(d, ctrd)
	})
}

func (c *client) prints(t *testing.T, o *skerryv1.RunOptions, command, want string) *skerryv1.Execution {
	t.Helper()
	e := c.wait(t, c.start(t, command, o).Id)
	if wantState(t, e, "completed", "exited"); e.Stdout.GetText() != want {
		t.Errorf("%s: got %q, want %q", command, e.Stdout.GetText(), want)
	}
	return e
}

func (c *client) wantOptionError(t *testing.T, o *skerryv1.RunOptions, field, text string) {
	t.Helper()
	_, err := c.ex.RunShell(t.Context(), connect.NewRequest(&skerryv1.RunShellRequest{Command: "true", Options: o}))
	if err == nil || problem.Of(err).GetField() != field || !strings.Contains(err.Error(), text) {
		t.Errorf("%v: got %v, want %s: %s", o, err, field, text)
	}
}

func TestI7JoinSharesLoopbackButNoPolicy(t *testing.T) {
	t.Parallel()
	address := page(t)
	withEachBackend(t, fmt.Sprintf("network: {policies: {web: {allow: [%q]}}}\n", address), func(t *testing.T, d *dev) {
		const get = `python3 -c 'import urllib.request as r; print(r.urlopen("http://localhost:8000/f").read().decode())'`
		c := d.admin()
		server := c.start(t, "printf served > f; exec timeout 300 python3 -m http.server -b 127.0.0.1 8000", &skerryv1.RunOptions{Network: "web"}).Id
		d.eventually("Python's unflushed output", func() bool { return strings.Contains(c.log(t, server, ""), "Serving HTTP") })
		join, keyed := &skerryv1.RunOptions{Join: server, Network: "web"}, &skerryv1.RunOptions{Join: server, Network: "web", IdempotencyKey: "k"}
		first := c.prints(t, keyed, get, "served\n")
		c.wantOptionError(t, &skerryv1.RunOptions{Join: server}, "options.join", "must be the same")
		c.wantOptionError(t, &skerryv1.RunOptions{Join: "../x"}, "options.join", "no execution")
		other, _ := d.agent("other")
		other.wantOptionError(t, &skerryv1.RunOptions{Join: server}, "options.join", "no execution")

		waiting := c.start(t, "echo up; until [ -e go ]; do sleep 0.05; done; "+get, join).Id
		d.eventually("the joined command runs", func() bool { return c.log(t, waiting, "") != "" })
		d.kill()
		d.start()
		c = d.admin()
		c.prints(t, join, "touch go; "+fetch(address), "the page\n")
		wantState(t, c.wait(t, waiting), "completed", "exited")

		if _, err := c.ex.CancelExecution(t.Context(), connect.NewRequest(&skerryv1.CancelExecutionRequest{ExecutionId: server})); err != nil {
			t.Fatal(err)
		}
		c.wait(t, server)
		c.wantOptionError(t, join, "options.join", "has ended")
		if again := c.start(t, get, keyed); again.Id != first.Id {
			t.Errorf("the repeat is %s, not %s", again.Id, first.Id)
		}
		if e := c.sh(t, "sleep 600 &"); e.Verdict.LeftoverProcesses != 1 {
			t.Errorf("verdict %v", e.Verdict)
		}
	})
}

func TestPersistentHome(t *testing.T) {
	t.Parallel()
	d := newDevWith(t, []string{"--runner-config", writeFile(t, filepath.Join(t.TempDir(), "runnerd.yaml"), "limits: {workspace_bytes: 8M}")})
	c, home := d.admin(), &skerryv1.RunOptions{PersistentHome: proto.Bool(true)}
	wheel, content := pureWheel("alpha", "1.0")
	install := &skerryv1.RunOptions{PersistentHome: proto.Bool(true), Stdin: content, Env: map[string]string{"PIP_BREAK_SYSTEM_PACKAGES": "1"}}
	e := c.prints(t, install, "git config --global user.name ann; cd /tmp; cat > "+wheel+"; python3 -m pip -q install --no-index --user *.whl", "")
	if len(e.Changes.GetCreated()) > 0 {
		t.Errorf("the home is in the snapshot: %v", e.Changes)
	}
	c.prints(t, home, "git config user.name; python3 -c 'import alpha; print(alpha.VALUE)'", "ann\n1.0\n")
	c.prints(t, nil, "ls -A ~; head -c 5M /dev/urandom > half", "")
	other, _ := d.agent("other")
	other.prints(t, home, "ls -A ~", "")
	wantState(t, c.wait(t, c.start(t, "head -c 5M /dev/urandom > ~/half; sleep 300", home).Id), "failed", "quota_exceeded")
	c.prints(t, home, "chmod -R u+rwX ~; find ~ -mindepth 1 -delete; ls -A ~", "")
	c.write(t, "after", "there is space again")
}

// A project is mapped to a user after its agent has made files and an environment.
func TestVolumesAndProjectUsers(t *testing.T) {
	if os.Getuid() != 0 {
		t.Skip("running commands as another user needs root")
	}
	t.Parallel()
	lab, results, address := t.TempDir(), t.TempDir(), page(t)
	data := writeFile(t, filepath.Join(lab, "set"), "samples\n")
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
	withEachBackend(t, config, func(t *testing.T, d *dev) {
		c, token := d.agent("ann")
		k := &keeper{c, t, rpc.NewEnvironmentServiceClient(&http.Client{Transport: bearer(token)}, d.ready.Endpoint)}
		made, err := k.env.CreateEnvironment(t.Context(), connect.NewRequest(&skerryv1.CreateEnvironmentRequest{Name: "e", Language: "python"}))
		if err != nil {
			t.Fatal(err)
		}
		k.ended(made.Msg.Revision)
		o := &skerryv1.RunOptions{Volumes: []string{"lab", "results", "lab"}, PersistentHome: proto.Bool(true), Network: "web", EnvironmentId: made.Msg.Environment.Id}
		c.prints(t, o, "umask 77; mkdir d; touch d/old ~/old; ln -s "+data+" link; cat /data/lab/set || echo closed", "closed\n")
		c.wantOptionError(t, &skerryv1.RunOptions{Volumes: []string{"theirs"}}, "options.volumes", "no volume")
		wantState(t, c.wait(t, c.start(t, "true", &skerryv1.RunOptions{Volumes: []string{"gone"}}).Id), "failed", "start_failed")

		original, err := os.ReadFile(d.args[1])
		if err != nil {
			t.Fatal(err)
		}
		restart := func(more string) {
			d.stop()
			writeFile(t, d.args[1], string(original)+more)
			d.start()
			c = d.client(token)
		}
		restart("projects: {default: {user: 54400, group: 54401, groups: [54402]}}\n")
		c.prints(t, o, "cat d/old ~/old /data/lab/set | tee /data/results/out; python -c 'import sys; print(sys.prefix)'; "+fetch(address), "samples\n/opt/env\nthe page\n")
		for file, want := range map[string][2]uint32{filepath.Join(results, "out"): {54400, 54401}, data: {0, 0}} {
			var st syscall.Stat_t
			if err := syscall.Stat(file, &st); err != nil || [2]uint32{st.Uid, st.Gid} != want {
				t.Errorf("%s belongs to %d:%d, want %v (%v)", file, st.Uid, st.Gid, want, err)
			}
		}
		const foreign = "find . ~ ! -user agent -o ! -group agent"
		c.write(t, "new/file", "x")
		c.prints(t, o, foreign, "")
		restart("")
		c.prints(t, o, foreign+"; cat /data/lab/set || echo closed", "closed\n")
	})
}
