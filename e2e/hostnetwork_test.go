package e2e

import (
	"fmt"
	"net"
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"testing"

	"golang.org/x/net/dns/dnsmessage"

	"skerry.internal/internal/imagetest"
	"skerry.internal/internal/suitetest"
	"skerry.internal/proto/problem"
	skerryv1 "skerry.internal/proto/skerry/v1"
)

const hostPolicy = "network: {policies: {fabric: {host: true, interface: lo}}}\n"

// getDirectly is a shell command that gets the page without a proxy.
func getDirectly(address string) string {
	return fmt.Sprintf(`exec 3<>/dev/tcp/%s; printf 'GET / HTTP/1.0\r\n\r\n' >&3; tail -1 <&3`, strings.Replace(address, ":", "/", 1))
}

func TestI7HostNetworkIsOnlyForItsTokens(t *testing.T) {
	t.Parallel()
	address := servePage(t, "127.0.0.1:0")
	port := uint32(netPort(t, address))
	withEachBackend(t, hostPolicy, func(t *testing.T, d *dev) {
		granted := succeed(t, d.admin().tok.CreateToken, &skerryv1.CreateTokenRequest{Subject: "ann", NetworkPolicies: []string{"fabric"}}).Secret
		ann := d.client(granted)
		restricted, other := d.agent("ann")
		for range 2 { // in turn, so that a prepared sandbox could go to the wrong one
			if e := ann.prints(t, &skerryv1.RunOptions{Network: "fabric"}, getDirectly(address), "the page\n"); !strings.HasSuffix(e.Tier, "+host-network") {
				t.Errorf("tier %q", e.Tier)
			}
			if e := ann.sh(t, getDirectly(address)); !strings.Contains(e.Stderr.GetText(), "Connection refused") || strings.Contains(e.Tier, "host") {
				t.Errorf("without the policy: %v", e)
			}
		}
		restricted.wantOptionError(t, &skerryv1.RunOptions{Network: "fabric"}, "options.network", "for your token")

		running := ann.start(t, "echo up; until [ -e stop ]; do sleep 0.02; done; "+getDirectly(address), &skerryv1.RunOptions{Network: "fabric", Concurrent: new(true)}).Id
		d.eventually("the command runs", func() bool { return ann.log(t, running, "") != "" })
		restricted.wantOptionError(t, &skerryv1.RunOptions{Join: running}, "options.join", "has the host's network")
		for token, want := range map[string]string{granted: "", other: problem.PermissionDenied} {
			s := d.streams(token).PortForward(t.Context())
			_ = s.Send(&skerryv1.PortForwardRequest{ExecutionId: running, Port: port})
			if _, err := s.Receive(); (err == nil) != (want == "") || problem.Of(err).GetReason() != want {
				t.Errorf("forward: %v, want %q", err, want)
			}
			_, _ = s.CloseRequest(), s.CloseResponse()
		}
		d.kill()
		d.start()
		ann = d.client(granted)
		ann.prints(t, &skerryv1.RunOptions{Concurrent: new(true)}, "touch stop", "")
		if e := ann.wait(t, running); e.Stdout.GetText() != "up\nthe page\n" {
			t.Errorf("after a restart: %v", e)
		}
		d.eventually("the generated files are removed", func() bool {
			left, _ := filepath.Glob(d.dir + "/data/*/names/*")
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
	file := writeFile(t, filepath.Join(t.TempDir(), "runnerd.yaml"), fmt.Sprintf(policies, host, allowlist))
	d := newDevWith(t, []string{"--runner-config", file})
	c := d.admin()
	refuse(t, d.machines(t, d.ready.Token).api().StartInstance, &skerryv1.StartInstanceRequest{Runner: "local", Spec: &skerryv1.InstanceSpec{Network: "a"}}, problem.Unsupported, "an instance cannot have")
	first := c.start(t, "sleep 300", nil)
	queued := []string{c.start(t, "true", &skerryv1.RunOptions{Network: "a"}).Id, c.start(t, "true", &skerryv1.RunOptions{Network: "b"}).Id}
	writeFile(t, file, fmt.Sprintf(policies, allowlist, host))
	if err := d.cmd.Process.Signal(syscall.SIGHUP); err != nil {
		t.Fatal(err)
	}
	d.said("configuration reloaded")
	succeed(t, c.ex.CancelExecution, &skerryv1.CancelExecutionRequest{ExecutionId: first.Id})
	for _, id := range queued {
		e := c.wait(t, id)
		wantState(t, e, "failed", skerryv1.VerdictStartFailed)
		wantTexts(t, e.Verdict.Detail, "no longer")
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
	writeFile(t, dir+"/resolv.conf", "nameserver 127.0.36.53\n")
	writeFile(t, dir+"/hosts", "127.0.0.1 localhost\n127.0.36.1 listed\n127.0.1.1 local\n")
	const install = `cp "${1%/*}"/skerry "${1%/*}"/skerry-dev "${1%/*}"/runnerd-shim "$0" && chown -R 54377 "$0" && shift && umask 077 &&
		mount --bind "$0/resolv.conf" /etc/resolv.conf && mount --bind "$0/hosts" /etc/hosts &&
		exec setpriv --reuid 54377 --regid 54377 --clear-groups "$0/skerry" "$@"`
	d := &dev{t: t, dir: dir, wrapper: []string{"unshare", "--mount", "sh", "-c", install, dir}, args: []string{"--runner-config", writeFile(t, dir+"/runnerd.yaml", hostPolicy)}}
	t.Cleanup(func() { d.kill(); d.removeData(dir) })
	d.start()
	m := d.machines(t, d.ready.Token)
	const resolve = `for name in listed asked.example; do getent hosts $name | awk 'NR == 1 { print $1 }' || echo unknown; done`
	m.client().prints(t, nil, resolve, "unknown\nunknown\n")
	image := m.load("box", imagetest.Bash(t).With(t, imagetest.Program(t, "getent")...))
	m.client().prints(t, &skerryv1.RunOptions{Network: "fabric"}, resolve, "127.0.36.1\n127.0.36.2\n")
	m.client().prints(t, &skerryv1.RunOptions{Network: "fabric", Image: image}, resolve, "127.0.36.1\n127.0.36.2\n")
	const runner = `python3 -c 'import socket; print(socket.gethostbyname("local"))'`
	m.client().prints(t, &skerryv1.RunOptions{Network: "fabric"}, runner, "127.0.1.1\n")
	m.client().prints(t, &skerryv1.RunOptions{Network: "fabric", Nodes: 1}, runner, "127.0.0.1\n")
}
