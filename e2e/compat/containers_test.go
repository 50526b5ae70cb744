package compat

import (
	"encoding/json"
	"fmt"
	"maps"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strconv"
	"strings"

	"skerry.internal/internal/testkit/imagetest"
	"skerry.internal/internal/testkit/waittest"
)

const (
	// editBind is what each container does to its copy of the client's directory.
	editBind = "echo result > /bind/result; rm -f /bind/removed; echo ran >> /anonymous/count; echo ready; "
	// awaitStop ends a main process at SIGTERM.
	awaitStop = "trap 'exit 0' TERM; sleep 3000 & wait"
	// largeFile exceeds the file size limit that the release's listener gets.
	largeFile = 2 << 20
)

// containers names what a release's Docker listener wrote. Each container has a copied bind,
// an anonymous volume, a named volume and a network. At the upgrade, they are:
//
//	created   never started
//	stopped   ended, with its files copied back
//	running   running, with files that are not yet copied back
//	unseen    like running, but it ends while no listener runs
//	uncopied  ended, and the copy back has failed
type containers struct {
	*cluster
	agent  string // token
	docker *dockerListener
}

func populateContainers(c *cluster) scenario {
	s := &containers{cluster: c}
	s.agent = c.skerry(c.admin, "token", "create", "--agent", "ida")
	c.abandonOnFailure("ida")
	c.skerry(s.agent, "image", "load", "--runner", "r1", "--name", "box", imagetest.Bash(c.t).ArchiveFile(c.t, "box"))
	s.docker = c.listenForDocker(c.t, s.agent)
	s.docker.call("POST /networks/create", `{"Name": "back", "Labels": {"run": "42"}}`)
	s.docker.call("POST /volumes/create", `{"Name": "data", "Labels": {"run": "42"}}`)
	s.docker.call("POST /volumes/create", `{"Name": "unused"}`)
	s.create("created", editBind)
	s.run("stopped", "echo named > /data/note; "+editBind+"wc -l < /anonymous/count; cat /bind/kept; exit 3")
	s.wantExit("stopped", 3)
	s.run("running", "httpd -p 8000 -h /data; "+editBind+awaitStop)
	s.run("unseen", "trap 'exit 4' USR1; "+editBind+"while :; do sleep 1; done")
	s.failToCopyBack()
	return s
}

func (s *containers) bind(container string) string { return filepath.Join(s.dir, "binds", container) }

func (s *containers) create(name, script string) {
	check(s.t, os.MkdirAll(s.bind(name), 0o755))
	s.write("binds/"+name+"/kept", "kept\n")
	s.write("binds/"+name+"/removed", "removed\n")
	s.docker.call("POST /containers/create?name="+name, s.docker.encode(map[string]any{
		"Image": "box", "Cmd": []string{"bash", "-c", script}, "Env": []string{"MODE=eval"}, "Volumes": map[string]struct{}{"/anonymous": {}},
		"HostConfig": map[string]any{"Binds": []string{s.bind(name) + ":/bind", "data:/data"}, "NetworkMode": "back"},
	}))
}

func (s *containers) run(name, script string) {
	s.create(name, script)
	s.docker.call("POST /containers/"+name+"/start", "")
	s.awaitRun(name, 1)
}

func (s *containers) awaitRun(name string, number int) {
	waittest.For(s.t, fmt.Sprint("run ", number, " of ", name), func() error {
		if log := s.docker.logs(name); strings.Count(log, "ready") != number {
			return fmt.Errorf("it printed %q", log)
		}
		return nil
	})
}

func (s *containers) failToCopyBack() {
	output(s.t, exec.Command("prlimit", "--pid", strconv.Itoa(s.docker.cmd.Process.Pid), "--fsize="+strconv.Itoa(largeFile/2)))
	s.run("uncopied", editBind+"head -c "+strconv.Itoa(largeFile)+" /dev/zero > /bind/large")
	if s.docker.wait("uncopied") == 0 {
		s.t.Fatal("the copy back did not fail")
	}
}

// upgradeListener follows the upgrade of the daemons.
func (s *containers) upgradeListener() {
	released := s.docker
	released.stop()
	s.wantFiles("running", "kept removed")
	s.wantFiles("unseen", "kept removed")
	unseen := []string{"instance", "list", "--label", "docker.name=unseen"}
	s.skerry(s.agent, "instance", "signal", s.expect(`in_\w+`, s.agent, unseen...), "SIGUSR1")
	s.await("stopped", s.agent, unseen...)
	s.docker = s.listenForDocker(s.t, s.agent)
	if s.docker.socket != released.socket {
		s.t.Errorf("the socket is %s, and was %s", s.docker.socket, released.socket)
	}
}

// members matches a network's running containers, one of which ends during the upgrade.
var members = regexp.MustCompile(`^/networks/back: \.Containers\.`)

// records leaves out empty values, which a later listener may fill.
func (s *containers) records() map[string]any {
	if s.docker.bin != s.bin {
		s.upgradeListener()
	}
	values := map[string]any{}
	for _, path := range strings.Fields("/containers/created/json /containers/stopped/json /containers/running/json /networks/back /volumes/data /volumes/unused /images/box/json") {
		var response any
		check(s.t, json.Unmarshal([]byte(s.docker.call("GET "+path, "")), &response))
		flatten(values, path+": ", response)
	}
	maps.DeleteFunc(values, func(path string, value any) bool { return value == "" || members.MatchString(path) })
	return values
}

func (s *containers) use() {
	s.useRunning()
	s.useEnded()
	s.docker.call("POST /containers/created/start", "")
	s.wantExit("created", 0)
	for _, name := range strings.Fields("created stopped running unseen uncopied new") {
		s.docker.call("DELETE /containers/"+name+"?force=1&v=1", "")
	}
	for _, name := range strings.Fields("created stopped unseen new") {
		s.wantFiles(name, "kept result")
	}
	s.docker.call("DELETE /networks/back", "")
	s.docker.call("DELETE /volumes/data", "")
	s.docker.stop()
}

func (s *containers) useRunning() {
	s.write("binds/running/added", "added\n")
	s.docker.prints("running", "cat /bind/added /bind/result /anonymous/count /data/note; echo $MODE", "added\nresult\nran\nnamed\neval\n")
	s.wantFiles("running", "added kept result")
	s.run("new", editBind+awaitStop)
	s.docker.prints("new", "cat /data/note; wget -qO- running:8000/note", "named\nnamed\n")
	s.docker.call("POST /containers/running/restart", "")
	s.awaitRun("running", 2)
	s.docker.prints("running", "cat /anonymous/count; mv /bind/added /bind/moved", "ran\nran\n")
	s.wantFiles("running", "kept moved result")
}

func (s *containers) useEnded() {
	s.wantExit("unseen", 4)
	s.wantFiles("unseen", "kept result")

	s.wantExit("uncopied", 0)
	s.wantFiles("uncopied", "kept large result")
	if size := len(readFile(s.t, s.bind("uncopied")+"/large")); size != largeFile {
		s.t.Errorf("the large file has %d bytes", size)
	}

	s.write("binds/stopped/kept", "edited\n")
	s.docker.call("POST /containers/stopped/start", "")
	s.wantExit("stopped", 3)
	if got, want := s.docker.logs("stopped"), "ready\n1\nkept\nready\n2\nedited\n"; got != want {
		s.t.Errorf("two runs printed %q, want %q", got, want)
	}
}

func (s *containers) wantExit(name string, want int) {
	s.t.Helper()
	if got := s.docker.wait(name); got != want {
		s.t.Errorf("%s exited with %d, want %d", name, got, want)
	}
}

func (s *containers) wantFiles(name, want string) {
	s.t.Helper()
	if got := strings.Join(lines(output(s.t, exec.Command("ls", "-A", s.bind(name)))), " "); got != want {
		s.t.Errorf("the client's directory of %s has %q, want %q", name, got, want)
	}
}

// restore has nothing to do, because a coordinator's backup has none of this.
func (*containers) restore() {}
