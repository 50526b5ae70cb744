package compat

import (
	"encoding/json"
	"fmt"
	"maps"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"sync/atomic"
	"syscall"
	"testing"

	"skerry.internal/internal/linux/hostbind"
	"skerry.internal/internal/testkit/imagetest"
	"skerry.internal/internal/testkit/waittest"
)

// If the daemons are root's, each release's listener has its own UID and GID above firstBindUser.
// Releases run concurrently, and the cleanup of each removes its user's directory in /tmp.
const firstBindUser = 54400

var bindUsers atomic.Int32

// mounts names what a release wrote for an ordinary user's mounted binds: grants, the
// user's range of ids, and the listener's state. At the upgrade, the containers are:
//
//	running   running under the release's supervisor
//	resumed   running, and then resumed from the release's grant while no listener runs
//	stopped   ended, with a file that belongs to another of its users
type mounts struct {
	*cluster
	agent  string // token
	uid    int
	docker *dockerListener
}

// newHome returns a directory that another user can reach.
func newHome(t *testing.T) string {
	home, err := os.MkdirTemp("", "home")
	check(t, err)
	t.Cleanup(func() { _ = os.RemoveAll(home) })
	return home
}

func populateMounts(c *cluster) scenario {
	s := &mounts{cluster: c, uid: os.Getuid()}
	s.agent = c.skerry(c.admin, "token", "create", "--agent", "lee")
	c.abandonOnFailure("lee")
	c.skerry(s.agent, "image", "load", "--runner", "r1", "--name", "box", imagetest.Bash(c.t).ArchiveFile(c.t, "box"))
	service := "true"
	if s.uid == 0 {
		s.uid, service = firstBindUser+int(bindUsers.Add(1)), "chown 7:7 /bind/service"
		c.t.Cleanup(func() { _ = os.RemoveAll(hostbind.LocalDir(s.uid)) })
		check(c.t, os.Chown(c.home, s.uid, s.uid))
	}
	s.listenAsUser()
	s.run("running", awaitStop)
	s.run("resumed", awaitStop)
	s.run("stopped", "[ -e /bind/service ] || { touch /bind/service; "+service+"; }; stat -c %u /bind/service >> /bind/owners")
	s.docker.wait("stopped")
	return s
}

func (s *mounts) asUser(cmd *exec.Cmd) *exec.Cmd {
	cmd.Dir = s.home
	if s.uid != os.Getuid() {
		cmd.SysProcAttr = &syscall.SysProcAttr{Credential: &syscall.Credential{Uid: uint32(s.uid), Gid: uint32(s.uid)}}
	}
	return cmd
}

func (s *mounts) shell(script string) string {
	s.t.Helper()
	return output(s.t, s.asUser(exec.Command("sh", "-ec", script)))
}

// listenAsUser copies the program and the CA, which only the daemons' user can reach.
func (s *mounts) listenAsUser() {
	output(s.t, exec.Command("install", "-m", "755", s.bin+"/skerry", s.caFile, s.home))
	cmd := s.asUser(exec.Command(s.home+"/skerry", "docker", "--json", "--runner", "r1", "--binds", "mount"))
	cmd.Env = []string{"HOME=" + s.home, "SKERRY_ENDPOINT=" + s.endpoint, "SKERRY_TOKEN=" + s.agent, "SKERRY_CA_FILE=" + filepath.Join(s.home, filepath.Base(s.caFile))}
	s.docker = startDockerListener(s.t, s.bin, cmd)
}

func (s *mounts) run(name, script string) {
	s.shell("mkdir " + name)
	s.docker.call("POST /containers/create?name="+name, s.docker.encode(map[string]any{
		"Image": "box", "Cmd": []string{"bash", "-c", "echo ran >> /bind/count; " + script},
		"HostConfig": map[string]any{"Binds": []string{filepath.Join(s.home, name) + ":/bind"}},
	}))
	s.docker.call("POST /containers/"+name+"/start", "")
	s.awaitRuns(name, 1)
}

func (s *mounts) awaitRuns(name string, want int) {
	waittest.For(s.t, fmt.Sprint("run ", want, " of ", name), func() error {
		if text, err := os.ReadFile(filepath.Join(s.home, name, "count")); strings.Count(string(text), "ran") != want {
			return fmt.Errorf("its file has %q: %v", text, err) //nolint:errorlint // it may be nil
		}
		return nil
	})
}

// upgradeListener follows the upgrade of the daemons.
func (s *mounts) upgradeListener() {
	released := s.docker
	released.stop()
	id := s.expect(`in_\w+`, s.agent, "instance", "list", "--label", "docker.name=resumed")
	s.skerry(s.agent, "instance", "stop", id)
	s.skerry(s.agent, "instance", "resume", id)
	s.awaitRuns("resumed", 2)
	s.listenAsUser()
	if s.docker.socket != released.socket {
		s.t.Errorf("the socket is %s, and was %s", s.docker.socket, released.socket)
	}
}

// records leaves out empty values, which a later listener may fill.
func (s *mounts) records() map[string]any {
	if s.docker.bin != s.bin {
		s.upgradeListener()
	}
	values := map[string]any{}
	for _, name := range []string{"running", "stopped"} {
		var response any
		check(s.t, json.Unmarshal([]byte(s.docker.call("GET /containers/"+name+"/json", "")), &response))
		flatten(values, "mounted "+name+": ", response)
	}
	maps.DeleteFunc(values, func(_ string, value any) bool { return value == "" })
	return values
}

func (s *mounts) use() {
	for name, runs := range map[string]string{"running": "ran\n", "resumed": "ran\nran\n"} {
		s.shell("echo host > " + name + "/input")
		s.docker.prints(name, "cat /bind/input /bind/count; echo container > /bind/output", "host\n"+runs)
		if got, want := s.shell("cd "+name+"; cat output; stat -c %u output"), fmt.Sprintln("container\n"+fmt.Sprint(s.uid)); got != want {
			s.t.Errorf("%s wrote %q, want %q", name, got, want)
		}
	}
	s.docker.call("POST /containers/running/restart", "")
	s.awaitRuns("running", 2)

	s.docker.call("POST /containers/stopped/start", "")
	s.docker.wait("stopped")
	if owners := lines(s.shell("cat stopped/owners")); len(owners) != 2 || owners[0] != owners[1] {
		s.t.Errorf("two runs saw the owners %q", owners)
	}
	for _, name := range []string{"running", "resumed", "stopped"} {
		s.docker.call("DELETE /containers/"+name+"?force=1", "")
	}
	if left := s.shell("ls .config/skerry/binds"); left != "" {
		s.t.Errorf("grants are left: %s", left)
	}
	s.docker.stop()
}

// restore has nothing to do, because a coordinator's backup has none of this.
func (*mounts) restore() {}
