package slurm

import (
	"fmt"
	"net"
	"testing"

	"skerry.internal/internal/testkit/suitetest"
	"skerry.internal/internal/testkit/tooltest"
	"skerry.internal/sandbox/sandboxtest"
)

// allowSSH lets one user log in as another under the names login and localhost. The server forwards no ports, and its shell prints a greeting.
func allowSSH(from, to *host) {
	tooltest.Require(to.t, "sshd")
	_, port, _ := net.SplitHostPort(suitetest.FreeAddress(to.t))
	key := from.run("mkdir -m 700 .ssh; ssh-keygen -q -t ed25519 -N '' -f .ssh/id_ed25519; cat .ssh/id_ed25519.pub")
	to.write(to.dir+"/authorized", key+"\n")
	to.write(to.home+"/.bashrc", "printf 'Welcome'\n")
	to.write(to.home+"/.bash_profile", "echo 'Your quota is fine'; export SLURM_CONF="+to.dir+"/slurm.conf\n")
	to.root("mkdir -p /run/sshd; ssh-keygen -q -t ed25519 -N '' -f hostkey")
	to.start("sshd", to.rootCommand("exec /usr/sbin/sshd -D -e -f /dev/null -h $PWD/hostkey -o PidFile=none -o DisableForwarding=yes "+
		"-o AuthorizedKeysFile=$PWD/authorized -o ListenAddress=127.0.0.1:"+port))
	from.write(from.home+"/.ssh/config", fmt.Sprintf("Host login localhost\n HostName 127.0.0.1\n Port %s\n User user%d\n StrictHostKeyChecking accept-new\n", port, to.uid))
	from.await("ssh login true")
}

//skerry:test needs=sshd
func TestUpOverSSH(t *testing.T) {
	t.Parallel()
	sandboxtest.Require(t, errMissing)
	server, laptop := newHost(t).withUp(), newHost(t).withUp()
	allowSSH(laptop, server)
	mcp := laptop.mcpEntry(laptop.contains("skerry up --ssh login --local --allow-host '*.example.org'", server.home, "*.example.org"))
	laptop.want("head -c 5000000 /dev/urandom >big; skerry file put big big >&2; skerry file cat big | cmp - big", "")
	laptop.contains(mcp+` call run_shell '{"command": "echo $((6*7))"}'`, "42")

	// One client follows a command through the loss of its ssh connection, and of the daemons.
	laptop.start("client", laptop.command(`skerry sh 'echo started; until [ -e go ]; do sleep 0.1; done; echo ended' >out; echo $? >>out`))
	laptop.await("grep started out")
	laptop.kill("ssh")
	laptop.contains("skerry status", "coordinator", "until [ -e go ]")
	server.killDaemons()
	laptop.run("skerry up")
	laptop.run("skerry sh --concurrent 'touch go'")
	laptop.await("grep -x 0 out")
	laptop.want("cat out", "started\nended\n0")

	laptop.background("echo started; sleep 1000")
	laptop.run("skerry instance start")
	server.killDaemons()
	laptop.refused("skerry file ls", "resume it with: skerry up")
	laptop.run("skerry down")
	laptop.kill("ssh")
	server.nothingRuns()
	laptop.want("skerry up --ssh login >log 2>&1; grep -c copying log || true; skerry sh 'ls go'; skerry down >&2", "0\ngo")
}
