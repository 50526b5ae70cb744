package networks

import (
	"fmt"
	"net"
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"testing"

	"golang.org/x/net/dns/dnsmessage"

	"skerry.internal/e2e/internal/devtest"
	"skerry.internal/internal/testkit/imagetest"
	"skerry.internal/internal/testkit/suitetest"
	"skerry.internal/proto/problem"
	skerryv1 "skerry.internal/proto/skerry/v1"
)

func TestI7HostNetworkIsOnlyForItsTokens(t *testing.T) {
	t.Parallel()
	address := devtest.ServePage(t, "127.0.0.1:0")
	port := uint32(netPort(t, address))
	devtest.WithEachBackend(t, devtest.HostPolicy, func(t *testing.T, d *devtest.Dev) {
		granted := devtest.Succeed(t, d.Admin().Tokens.CreateToken, &skerryv1.CreateTokenRequest{Subject: "ann", NetworkPolicies: []string{"fabric"}}).Secret
		ann := d.Client(granted)
		restricted, other := d.Agent("ann")
		for range 2 { // in turn, so that a prepared sandbox could go to the wrong one
			if e := ann.Prints(t, &skerryv1.RunOptions{Network: "fabric"}, devtest.GetDirectly(address), "the page\n"); !strings.HasSuffix(e.Tier, "+host-network") {
				t.Errorf("tier %q", e.Tier)
			}
			if e := ann.Sh(t, devtest.GetDirectly(address)); !strings.Contains(e.Stderr.GetText(), "Connection refused") || strings.Contains(e.Tier, "host") {
				t.Errorf("without the policy: %v", e)
			}
		}
		restricted.WantOptionError(t, &skerryv1.RunOptions{Network: "fabric"}, "options.network", "for your token")

		running := ann.Start(t, "echo up; until [ -e stop ]; do sleep 0.02; done; "+devtest.GetDirectly(address), &skerryv1.RunOptions{Network: "fabric", Concurrent: new(true)}).Id
		d.Eventually("the command runs", func() bool { return ann.Log(t, running, "") != "" })
		restricted.WantOptionError(t, &skerryv1.RunOptions{Join: running}, "options.join", "has the host's network")
		for token, want := range map[string]string{granted: "", other: problem.PermissionDenied} {
			s := d.Streams(token).PortForward(t.Context())
			_ = s.Send(&skerryv1.PortForwardRequest{ExecutionId: running, Port: port})
			if _, err := s.Receive(); (err == nil) != (want == "") || problem.Of(err).GetReason() != want {
				t.Errorf("forward: %v, want %q", err, want)
			}
			_, _ = s.CloseRequest(), s.CloseResponse()
		}
		d.Kill()
		d.Start()
		ann = d.Client(granted)
		ann.Prints(t, &skerryv1.RunOptions{Concurrent: new(true)}, "touch stop", "")
		if e := ann.Wait(t, running); e.Stdout.GetText() != "up\nthe page\n" {
			t.Errorf("after a restart: %v", e)
		}
		d.Eventually("the generated files are removed", func() bool {
			left, _ := filepath.Glob(d.Dir + "/data/*/names/*")
			return len(left) == 0
		})
	})
}

func netPort(t *testing.T, address string) int {
	t.Helper()
	a, err := net.ResolveTCPAddr("tcp", address)
	if err != nil {
		t.Fatal(err)
	}
	return a.Port
}

func TestI7ReloadGivesNoQueuedCommandTheHostNetwork(t *testing.T) {
	t.Parallel()
	const policies = "network: {policies: {a: {%s}, b: {%s}}}\n"
	const host, allowlist = "host: true", "allow: [a.example]"
	file := devtest.WriteFile(t, filepath.Join(t.TempDir(), "runnerd.yaml"), fmt.Sprintf(policies, host, allowlist))
	d := devtest.NewWith(t, []string{"--runner-config", file})
	c := d.Admin()
	devtest.Refuse(t, d.Machines(t, d.Ready.Token).API().StartInstance, &skerryv1.StartInstanceRequest{Runner: "local", Spec: &skerryv1.InstanceSpec{Network: "a"}}, problem.Unsupported, "an instance cannot have")
	first := c.Start(t, "sleep 300", nil)
	queued := []string{c.Start(t, "true", &skerryv1.RunOptions{Network: "a"}).Id, c.Start(t, "true", &skerryv1.RunOptions{Network: "b"}).Id}
	devtest.WriteFile(t, file, fmt.Sprintf(policies, allowlist, host))
	if err := d.Cmd.Process.Signal(syscall.SIGHUP); err != nil {
		t.Fatal(err)
	}
	d.Said("configuration reloaded")
	devtest.Succeed(t, c.Executions.CancelExecution, &skerryv1.CancelExecutionRequest{ExecutionId: first.Id})
	for _, id := range queued {
		e := c.Wait(t, id)
		devtest.WantState(t, e, "failed", skerryv1.VerdictStartFailed)
		devtest.WantTexts(t, e.Verdict.Detail, "no longer")
	}
}

// serveDNS gives every name one address.
func serveDNS(t *testing.T, at string, address [4]byte) {
	t.Helper()
	conn, err := net.ListenPacket("udp4", at)
	suitetest.Require(t, "port 53", err)
	t.Cleanup(func() { _ = conn.Close() })
	go func() {
		for buf := make([]byte, 512); ; {
			n, from, err := conn.ReadFrom(buf)
			var m dnsmessage.Message
			if err != nil || m.Unpack(buf[:n]) != nil || len(m.Questions) != 1 {
				return
			}
			m.Response, m.RecursionAvailable = true, true
			if q := m.Questions[0]; q.Type == dnsmessage.TypeA {
				m.Answers = []dnsmessage.Resource{{Header: dnsmessage.ResourceHeader{Name: q.Name, Class: q.Class}, Body: &dnsmessage.AResource{A: address}}}
			}
			reply, _ := m.Pack()
			_, _ = conn.WriteTo(reply, from)
		}
	}()
}

// The daemon is an ordinary user's, with a resolver and a hosts file of the test.
func TestHostNetworkResolvesNames(t *testing.T) {
	t.Parallel()
	if os.Getuid() != 0 {
		t.Skip("needs root to replace the resolver")
	}
	serveDNS(t, "127.0.36.53:53", [4]byte{127, 0, 36, 2})
	dir, err := os.MkdirTemp("", "ordinary")
	if err != nil {
		t.Fatal(err)
	}
	devtest.WriteFile(t, dir+"/resolv.conf", "nameserver 127.0.36.53\n")
	devtest.WriteFile(t, dir+"/hosts", "127.0.0.1 localhost\n127.0.36.1 listed\n127.0.1.1 local\n")
	const install = `cp "${1%/*}"/skerry "${1%/*}"/skerry-dev "${1%/*}"/runnerd-shim "$0" && chown -R 54377 "$0" && shift && umask 077 &&
		mount --bind "$0/resolv.conf" /etc/resolv.conf && mount --bind "$0/hosts" /etc/hosts &&
		exec setpriv --reuid 54377 --regid 54377 --clear-groups "$0/skerry" "$@"`
	d := &devtest.Dev{T: t, Dir: dir, Wrapper: []string{"unshare", "--mount", "sh", "-c", install, dir}, Args: []string{"--runner-config", devtest.WriteFile(t, dir+"/runnerd.yaml", devtest.HostPolicy)}}
	t.Cleanup(func() { d.Kill(); d.RemoveData(dir) })
	d.Start()
	m := d.Machines(t, d.Ready.Token)
	const resolve = `for name in listed asked.example; do getent hosts $name | awk 'NR == 1 { print $1 }' || echo unknown; done`
	m.Client().Prints(t, nil, resolve, "unknown\nunknown\n")
	image := m.Load("box", imagetest.Bash(t).With(t, imagetest.Program(t, "getent")...))
	m.Client().Prints(t, &skerryv1.RunOptions{Network: "fabric"}, resolve, "127.0.36.1\n127.0.36.2\n")
	m.Client().Prints(t, &skerryv1.RunOptions{Network: "fabric", Image: image}, resolve, "127.0.36.1\n127.0.36.2\n")
	const runner = `python3 -c 'import socket; print(socket.gethostbyname("local"))'`
	m.Client().Prints(t, &skerryv1.RunOptions{Network: "fabric"}, runner, "127.0.1.1\n")
	m.Client().Prints(t, &skerryv1.RunOptions{Network: "fabric", Nodes: 1}, runner, "127.0.0.1\n")
}
