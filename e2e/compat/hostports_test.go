package compat

import (
	"io"
	"maps"
	"net/http"
	"net/http/httptest"
	"sync"

	"skerry.internal/internal/testkit/imagetest"
)

// hostPorts names a running instance whose command has lost a connection to a host port.
// The release's daemon has recorded that in cutoffs.json, and the command ends after the upgrade.
type hostPorts struct {
	*cluster
	agent            string // token
	server           *httptest.Server
	instance, cutOff string // an instance, and its execution
}

func populateHostPorts(c *cluster) scenario {
	s := &hostPorts{cluster: c}
	s.server = httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) { _, _ = io.WriteString(w, "from the host\n") }))
	c.t.Cleanup(s.server.Close)
	s.agent = c.skerry(c.admin, "token", "create", "--agent", "ned", "--permission", "host-ports")
	c.abandonOnFailure("ned")
	c.skerry(s.agent, "image", "load", "--runner", "r1", "--name", "box", imagetest.Bash(c.t).ArchiveFile(c.t, "box"))
	s.instance = c.skerry(s.agent, "instance", "start", "--runner", "r1", "--image", "box", "--timeout", "1h")
	kill := s.forward()
	s.cutOff = c.skerry(s.agent, "sh", "--instance", s.instance, "--background", `mkfifo /gate; exec 3<>/dev/tcp/127.0.0.1/8000
		printf 'GET / HTTP/1.1\r\nHost: host\r\n\r\n' >&3; while read -r line <&3; do echo "$line"; done; cat /gate`)
	s.await("from the host", s.agent, "exec", "logs", s.cutOff)
	kill()
	s.await("unreachable", s.agent, "instance", "show", s.instance, "--json")
	return s
}

// forward returns when the instance's port 8000 leads to the server.
func (s *hostPorts) forward() (kill func()) {
	cmd := s.command(s.agent, "port-forward", "--reverse", s.instance, s.server.Listener.Addr().String()+":8000")
	check(s.t, cmd.Start())
	kill = sync.OnceFunc(func() {
		_ = cmd.Process.Kill()
		_ = cmd.Wait()
	})
	s.t.Cleanup(kill)
	s.await("^from the host$", s.agent, "sh", "--instance", s.instance, "wget -qO- 127.0.0.1:8000 || true")
	return kill
}

func (s *hostPorts) records() map[string]any {
	values := map[string]any{}
	s.report(values, "ned", s.agent, "instance list")
	maps.DeleteFunc(values, func(path string, _ any) bool { return measured.MatchString(path) })
	return values
}

func (s *hostPorts) use() {
	s.skerry(s.agent, "sh", "--instance", s.instance, "echo > /gate")
	s.wantMarked(s.agent, s.cutOff, "unreachable", "a connection to host port 8000 broke")
	kill := s.forward() // to the release's supervisor
	s.skerry(s.agent, "instance", "delete", s.instance)
	kill()
}

// restore has nothing to do, because a coordinator's backup has none of this.
func (*hostPorts) restore() {}
