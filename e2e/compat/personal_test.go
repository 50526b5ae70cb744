package compat

import (
	"bufio"
	"encoding/json"
	"errors"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
)

// personal is a release's cluster from skerry up, with its up.json and contexts. It is still up at the upgrade.
type personal struct {
	*cluster
	home, waiting string
}

func populatePersonal(c *cluster) scenario {
	s := &personal{cluster: c, home: c.t.TempDir()}
	c.t.Cleanup(func() { _ = s.own("down", "--force", "--dir", s.home+"/up").Run() }) // after a failure
	s.run("up", "--local", "--dir", s.home+"/up", "--allow-host", "packages.example")
	s.run("sh", "echo admin > note")
	s.run("sh", "--context", s.home+"/up/agent.json", "echo agent > note")
	s.waiting = s.run("sh", "--background", "echo before; until [ -e go ]; do sleep 0.1; done; echo after")
	return s
}

// own uses only the saved context.
func (s *personal) own(args ...string) *exec.Cmd {
	cmd := exec.Command(filepath.Join(s.bin, "skerry"), args...)
	cmd.Env = []string{"HOME=" + s.home, "PATH=" + os.Getenv("PATH")}
	return cmd
}

func (s *personal) run(args ...string) string {
	s.t.Helper()
	return strings.TrimSpace(output(s.t, s.own(args...)))
}

// records resumes the cluster, which restarts its daemons if the program has changed.
func (s *personal) records() map[string]any {
	var printed struct{ Cluster any }
	check(s.t, json.Unmarshal([]byte(s.run("up", "--json")), &printed))
	values := map[string]any{}
	flatten(values, "up: ", printed.Cluster)
	for _, file := range []string{".config/skerry/context.json", "up/agent.json", "up/runner.yaml"} {
		values["up: "+file] = readFile(s.t, filepath.Join(s.home, file))
	}
	return values
}

func (s *personal) use() {
	want := func(want string, args ...string) {
		if got := s.run(args...); got != want {
			s.t.Errorf("skerry %q: got %q, want %q", args, got, want)
		}
	}
	program, err := os.Readlink(s.home + "/up/skerry")
	if err != nil || filepath.Dir(program) != s.bin {
		s.t.Errorf("the cluster's program is %s, %v", program, err)
	}
	s.run("sh", "--concurrent", "touch go")
	want("before\nafter", "exec", "logs", "--follow", s.waiting)
	s.run("down")
	s.run("up")
	want("admin", "sh", "cat note")
	want("agent", "sh", "--context", s.home+"/up/agent.json", "cat note")
	s.run("down")
}

// restore has nothing to do, because this is another cluster.
func (*personal) restore() {}

// abandoned is the cluster of a release's skerry up -- COMMAND, which was killed. Only the key
// forCommand in up.json tells it from a cluster that is in use.
type abandoned struct{ *personal }

func populateAbandoned(c *cluster) scenario {
	s := abandoned{&personal{cluster: c, home: c.t.TempDir()}}
	c.t.Cleanup(func() { _ = s.own("down", "--force", "--dir", s.home+"/up").Run() }) // after a failure
	up := s.own(s.upWith(`"$0" sh 'echo saved > note' && echo ready && cat`)...)
	input, err := up.StdinPipe()
	check(c.t, err)
	printed, err := up.StdoutPipe()
	check(c.t, err)
	check(c.t, up.Start())
	line, _ := bufio.NewReader(printed).ReadString('\n')
	check(c.t, errors.Join(up.Process.Kill(), input.Close()))
	_ = up.Wait() // it reports the signal

	var state struct{ ForCommand bool }
	check(c.t, json.Unmarshal([]byte(readFile(c.t, s.home+"/up/up.json")), &state))
	if line != "ready\n" || !state.ForCommand {
		c.t.Fatalf("the command printed %q, and up.json has %+v", line, state)
	}
	return s
}

// upWith returns the arguments that run a script with the cluster. $0 is skerry.
func (s abandoned) upWith(script string) []string {
	return []string{"up", "--dir", s.home + "/up", "--local", "--", "sh", "-c", script, filepath.Join(s.bin, "skerry")}
}

// records has none, because any use of the cluster would complete its shutdown.
func (abandoned) records() map[string]any { return nil }

func (s abandoned) use() {
	if got := s.run(s.upWith(`"$0" sh 'cat note'`)...); got != "saved" {
		s.t.Errorf("the next command printed %q", got)
	}
}
