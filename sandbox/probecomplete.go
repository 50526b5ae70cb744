package sandbox

import (
	"context"
	"errors"
	"fmt"
	"net"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"skerry.internal/internal/linux/hostprobe"
	"skerry.internal/sandbox/supervisor"
)

// probeScript looks at the complete sandbox from within. Each line it prints is
// "NAME VALUE".
const probeScript = `
while read -r name value rest; do
  case "$name" in Seccomp:|NoNewPrivs:|CapEff:|CapBnd:) echo "$name $value";; esac
done < /proc/self/status
while read -r name rest; do
  case "$name" in *:*) echo "interface $name";; esac
done < /proc/net/dev
if unshare -U true 2>/dev/null; then echo "nested yes"; else echo "nested no"; fi
`

// tryComplete runs the script as an execution like any other and judges what it
// saw.
func (p *prober) tryComplete(ctx context.Context, nested string) error {
	seen, failure, err := p.look(ctx, probeScript, Policy{})
	if err != nil {
		return err
	}
	p.addMade(Guarantee{Name: Launch, Available: failure == "", Why: failure, Remedy: launchRemedy(failure)})
	if failure != "" && p.notMade == nil {
		return nil // nothing else could be checked
	}
	judge := func(name string, ok bool, how, remedy string) {
		p.addMade(Guarantee{Name: name, Available: ok, Why: choose(ok, how, "the sandbox has "+strings.Join(seen, "; ")), Remedy: remedy})
	}
	has := func(line string) bool { return slices.Contains(seen, line) }
	const needsFilter = "use a kernel with CONFIG_SECCOMP_FILTER"
	judge(Seccomp, has("Seccomp: 2"), "", needsFilter)
	judge(NoPrivileges, has("NoNewPrivs: 1") && has("CapEff: 0000000000000000") && has("CapBnd: 0000000000000000"), "",
		"use the runnerd-shim of this version, and the distribution's "+p.config.Backend)
	if p.host.sharesNetwork {
		judge(NestedUserns, has("nested no"), nested, needsFilter)
		return p.tryNoSockets(ctx)
	}
	judge(NetworkNoneG, onlyLoopback(seen), "", "tunnel modules add interfaces to every namespace: sysctl -w net.core.fb_tunnels_only_for_init_net=1")
	judge(NestedUserns, has("nested no"), nested, needsFilter)
	return p.tryEgress(ctx)
}

// egressScript asks through the proxy's port and looks for another way.
const egressScript = `
( exec 3<>/dev/tcp/127.0.0.1/3128; read -r line <&3; echo "$line" ) 2>/dev/null
while read -r name rest; do
  case "$name" in *:*) echo "interface $name";; esac
done < /proc/net/dev
`

// egressHello is what the probe's gateway says.
const egressHello = "gateway reached"

// tryEgress looks whether a sandbox reaches a gateway, and only that.
func (p *prober) tryEgress(ctx context.Context) error {
	seen, failure, err := p.look(ctx, egressScript, Policy{Network: NetworkAllowlist})
	if err != nil {
		return err
	}
	g := Guarantee{Name: NetworkAllowed, Available: failure == "" && slices.Contains(seen, egressHello) && onlyLoopback(seen),
		Why: "by the egress gateway's socket"}
	if !g.Available {
		g.Why = strings.TrimSpace(failure + " " + strings.Join(seen, "; "))
		g.Remedy = "a bubblewrap that brings up the loopback interface; until then only network \"none\" works here"
	}
	p.addMade(g)
	return p.tryDirect(ctx)
}

// addMade is add for what only a sandbox that was made could have shown.
func (p *prober) addMade(g Guarantee) {
	if p.notMade != nil {
		g.Available, g.Why, g.Remedy = false, "no sandbox could be made", "see "+p.config.Backend+" above"
	}
	p.add(g)
}

// greet stands for the gateway of one probe. The directory must be one that the
// sandbox's user can pass.
func (p *prober) greet(dir string) (stop func(), err error) {
	if err := os.Mkdir(dir, 0o711); err != nil {
		return nil, err
	}
	// By way of the descriptor, for the path may be too long for a socket.
	d, err := os.Open(dir)
	if err != nil {
		return nil, err
	}
	defer d.Close()
	name := fmt.Sprintf("/proc/self/fd/%d/%s", d.Fd(), EgressSocket)
	l, err := net.ListenUnix("unix", &net.UnixAddr{Name: name, Net: "unix"})
	if err != nil {
		return nil, err
	}
	l.SetUnlinkOnClose(false)
	if err := os.Chmod(name, 0o666); err != nil {
		_ = l.Close()
		return nil, err
	}
	done := make(chan struct{})
	go func() {
		defer close(done)
		for {
			c, err := l.Accept()
			if err != nil {
				return
			}
			_, _ = c.Write([]byte(egressHello + "\n"))
			_ = c.Close()
		}
	}()
	return func() { _ = l.Close(); <-done }, nil
}

func onlyLoopback(seen []string) bool {
	for _, s := range seen {
		if name, ok := strings.CutPrefix(s, "interface "); ok && name != "lo:" {
			return false
		}
	}
	return true
}

// look runs the script, with a gateway if the policy needs one. failure says why it
// could not, if the sandbox is to blame.
func (p *prober) look(ctx context.Context, script string, policy Policy) (seen []string, failure string, err error) {
	dir, err := os.MkdirTemp(p.config.StateDir, triedPrefix)
	if err != nil {
		return nil, "", err
	}
	defer os.RemoveAll(dir)
	policy.Args = []string{"bash", "-c", script}
	if policy.Network == NetworkAllowlist {
		policy.Egress = filepath.Join(dir, "net")
		stop, err := p.greet(policy.Egress)
		if err != nil {
			return nil, "", err
		}
		defer stop()
	}
	exit, out, notMade, err := p.host.tryIn(ctx, dir, policy, probeTimeout)
	if notMade != nil {
		p.note(notMade)
		p.notMade = notMade // the verdict has other causes
	}
	if err != nil {
		return nil, "", err
	}
	if notMade == nil && interrupted(exit) {
		return nil, "", fmt.Errorf("%w: %s: %s", hostprobe.ErrInconclusive, exit.Kind, exit.Detail)
	}
	if exit.Kind == supervisor.KindExited && *exit.Code != 0 {
		return nil, fmt.Sprintf("the test script exited with status %d", *exit.Code), nil
	}
	if exit.Kind != supervisor.KindExited {
		return nil, fmt.Sprintf("%s: %s", exit.Kind, exit.Detail), nil
	}
	return strings.Split(strings.TrimSpace(string(out)), "\n"), "", err
}

// interrupted reports whether a probe's sandbox ended for a reason other than the host's features.
func interrupted(exit supervisor.Exit) bool {
	switch exit.Kind {
	case supervisor.KindTimedOut, supervisor.KindOOMKilled, supervisor.KindCancelled, supervisor.KindLost:
		return true
	case supervisor.KindSignaled:
		return exit.Signal == "SIGKILL" || exit.Signal == "SIGTERM"
	default:
		return hostprobe.Inconclusive(errors.New(exit.Detail))
	}
}
