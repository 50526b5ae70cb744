//go:build long

package slurm

import (
	"testing"

	"skerry.internal/e2e/internal/dockertest"
	"skerry.internal/internal/testkit/imagetest"
	"skerry.internal/sandbox/sandboxtest"
)

func TestOneRefusedLoginEndsTheAttempts(t *testing.T) {
	t.Parallel()
	sandboxtest.Require(t, errMissing)
	server, laptop, registry := newHost(t).withUp(), newHost(t).withUp(), imagetest.StartRegistry(t, false)
	allowSSH(laptop, server)
	mcp := laptop.mcpEntry(laptop.run("sed -i '$a LogLevel QUIET' .ssh/config; skerry up --ssh login --local --registry http://" + registry.Host))
	docker := dockertest.Programs + "/docker"
	container := docker + " run -d --name $1 " + registry.Push(t, "bash:1", imagetest.Bash(t)) + " bash -c 'coproc read; wait'\n"
	const idle = "echo started; until [ -e go ]; do sleep 0.2; done\n"
	laptop.write(laptop.home+"/plain", "#!/bin/sh -e\n"+container+idle+docker+" exec $1 bash -c 'echo resumed'\n")
	laptop.write(laptop.home+"/tidy", "#!/bin/sh -e\n"+container+"trap '"+docker+" rm -f $1; exit' TERM\n"+idle)
	for name, line := range map[string]string{"plain": "docker -- ./plain one", "tidy": "docker -- ./tidy two", "stays": "docker -- ./plain three",
		"e2b": "e2b -- sh -c '" + idle + "'", "sh": "sh --wait 1h 'echo started; sleep 1000'"} {
		laptop.start(name, laptop.command("exec >"+name+".out 2>&1; skerry "+line+" & echo $! >"+name+".pid; wait $! || true; echo ended"))
		laptop.await("grep started " + name + ".out")
	}

	server.root("mv authorized revoked")
	laptop.run("ssh -O exit -S .ssh/sk-* login")
	laptop.await("grep 'log in again with: skerry up' stays.out")
	for _, line := range []string{"skerry file ls", "skerry status", "skerry docker", mcp + ` call run_shell '{"command": "true"}'`} {
		laptop.says(line, "Permission denied", "log in again with: skerry up")
	}
	laptop.says(mcp+" call list_files", "ask the user to log in")
	for _, name := range []string{"plain", "tidy", "e2b", "sh"} {
		laptop.run("kill $(cat " + name + ".pid) || true")
		laptop.await("grep -x ended " + name + ".out")
	}
	laptop.says("tail *.out")
	if got := server.root("grep -c 'authenticating user' sshd.log"); got != "1" {
		t.Errorf("%s logins were refused, want 1", got)
	}

	server.root("mv revoked authorized")
	laptop.run("skerry up; touch go")
	laptop.await("grep resumed stays.out && grep -x ended stays.out")

	laptop.run("ssh -O exit -S .ssh/sk-* login; echo ' ControlPath none' >>.ssh/config")
	laptop.want("skerry status >&2; find .ssh -type s", "")

	// The user's own shared login also serves after a refusal.
	server.root("mv authorized revoked")
	laptop.says("skerry file ls", "shares no login")
	server.root("mv revoked authorized")
	laptop.run("sed -i 's,Path none,Path ~/.ssh/own-%C,' .ssh/config; ssh -M -o ControlPersist=yes login true; skerry file ls; skerry down")
}
