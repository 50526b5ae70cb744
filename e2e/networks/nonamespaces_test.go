package networks

import (
	"bufio"
	"fmt"
	"net"
	"net/http"
	"net/http/httptest"
	"os"
	"os/exec"
	"regexp"
	"strings"
	"syscall"
	"testing"

	"golang.org/x/sys/unix"

	"skerry.internal/e2e/internal/devtest"
	"skerry.internal/e2e/internal/dockertest"
	"skerry.internal/internal/testkit/imagetest"
	"skerry.internal/internal/testkit/suitetest"
	"skerry.internal/proto/problem"
	skerryv1 "skerry.internal/proto/skerry/v1"
)

const setting = "user.max_net_namespaces"

// hardenedHost returns a command that runs another in a user namespace with all ids, where the setting is 0.
func hardenedHost(t *testing.T) []string {
	t.Helper()
	if os.Getuid() != 0 {
		t.Skip("needs root")
	}
	all := []syscall.SysProcIDMap{{Size: 1<<32 - 1}}
	holder := exec.CommandContext(t.Context(), "sh", "-ec", "echo 0 >/proc/sys/user/max_net_namespaces; echo; exec sleep 3600")
	holder.SysProcAttr = &syscall.SysProcAttr{Cloneflags: syscall.CLONE_NEWUSER | syscall.CLONE_NEWNS, UidMappings: all, GidMappings: all, GidMappingsEnableSetgroups: true}
	ready, err := holder.StdoutPipe()
	if err == nil {
		err = holder.Start()
	}
	suitetest.Require(t, "a user namespace with all ids", err)
	t.Cleanup(func() { _ = holder.Wait() })
	if _, err := bufio.NewReader(ready).ReadString('\n'); err != nil {
		t.Fatal(err)
	}
	return []string{"nsenter", "--user", "--mount", "--target", fmt.Sprint(holder.Process.Pid)}
}

// hardenedSite is an agent of a daemon on such a host. It has the image box.
type hardenedSite struct {
	devtest.Machines
	user devtest.ImageUser
	// page is a server on the host, and index is a package index with the package tiny.
	page, index string
}

func onHardenedHost(t *testing.T, choice string, test func(*testing.T, hardenedSite)) {
	for _, daemon := range suitetest.Sample(t, 1, []string{"root", "user"}) {
		t.Run(daemon, func(t *testing.T) {
			wrapper, s := hardenedHost(t), hardenedSite{page: devtest.ServePage(t, "127.0.0.1:0"), index: serveIndex(t)}
			config := devtest.WriteFile(t, dockertest.TempDir(t, devtest.OrdinaryUID)+"/runnerd.yaml", fmt.Sprintf(
				"network: {without_namespaces: %s, policies: {web: {public: true, allow: [%q]}}}\nenvironments: {allow_indexes: [%q]}", choice, s.page, s.index))
			if err := os.Chmod(config, 0o644); err != nil {
				t.Fatal(err)
			}
			args := []string{"--runner-config", config, "--fake-npus", "1", "--listen", suitetest.FreeAddress(t)}
			if daemon == "root" {
				s.Machines = devtest.NewUnder(t, wrapper, args).MachinesOf(t, "ann")
			} else {
				s.Machines = devtest.NewSingleIDDev(t, wrapper, args...).MachinesOf(t, "ann")
			}
			s.user = devtest.ImageUser{Dev: s.D, T: t, Dir: t.TempDir(), Token: s.Token}
			s.Load("box", imagetest.Bash(t))
			test(t, s)
			s.refusesWhatNeedsANamespace(t)
		})
	}
}

func serveIndex(t *testing.T) string {
	name, wheel := devtest.PureWheel("tiny", "1.0")
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if strings.HasSuffix(r.URL.Path, name) {
			_, _ = w.Write(wheel)
			return
		}
		fmt.Fprintf(w, "<!DOCTYPE html><a href=%q>%[1]s</a>", name)
	}))
	t.Cleanup(server.Close)
	return server.URL + "/simple"
}

func (s hardenedSite) refusesWhatNeedsANamespace(t *testing.T) {
	x := s.Start(&skerryv1.InstanceSpec{})
	s.Client().WantOptionError(t, &skerryv1.RunOptions{Network: "web"}, "options.network", setting)
	s.Client().WantOptionError(t, &skerryv1.RunOptions{Network: "none", Join: x.Prints("true", "").Id}, "options.join", setting)
	for _, instance := range []string{"", x.ID} {
		s.Client().WantOptionError(t, &skerryv1.RunOptions{Instance: instance, RequireTier: "bwrap-userns+seccomp"}, "options.requireTier", "includes a network namespace")
	}
	for _, spec := range []*skerryv1.InstanceSpec{{Network: "web"}, {Group: "g"}, {Join: x.ID}} {
		if err := devtest.CallErr(s.API().StartInstance, &skerryv1.StartInstanceRequest{Spec: spec}); !strings.Contains(fmt.Sprint(err), setting) {
			t.Errorf("%v: %v", spec, err)
		}
	}
	text, _, _ := s.D.MCPAt(t, s.Token, "?toolsets=all").Tool("run_code", map[string]any{"instance": x.ID, "code": "1"})
	devtest.WantTexts(t, text, setting)
}

// has checks what a command reaches, and what its record says.
func (s hardenedSite) has(t *testing.T, o *skerryv1.RunOptions, fallback string) {
	t.Helper()
	e := s.Client().Wait(t, s.Client().Start(t, "set -e; "+devtest.GetDirectly(s.page), o).Id)
	ok := e.Stdout.GetText() == "the page\n"
	if fallback == "no-sockets" {
		ok = !ok && strings.Contains(e.Verdict.GetHint(), setting)
	}
	if !ok || !strings.HasSuffix(e.Tier, "+"+fallback) {
		t.Errorf("%v: want %s, got %v", o, fallback, e)
	}
}

func (s hardenedSite) startWith(t *testing.T, spec *skerryv1.InstanceSpec, fallback string) devtest.Machine {
	t.Helper()
	x := s.Start(spec)
	if in := x.Get(); in.NetworkFallback != fallback || in.ProxyOnly != "" {
		t.Errorf("want %s, got %v", fallback, in)
	}
	s.has(t, x.Options(), fallback)
	s.has(t, &skerryv1.RunOptions{Instance: x.ID, Npu: 1}, fallback)
	return x
}

// forward returns the reason why a port cannot be forwarded, or "".
func (s hardenedSite) forward(t *testing.T, id, address string) string {
	stream, err := s.D.OpenPort(t.Context(), s.Token, id, uint32(netPort(t, address)))
	_, _ = stream.CloseRequest(), stream.CloseResponse()
	if err != nil && problem.Of(err).GetReason() == "" {
		t.Error(err)
	}
	return problem.Of(err).GetReason()
}

func TestNoNetworkNamespacesAreRefusedByDefault(t *testing.T) {
	t.Parallel()
	wrapper := hardenedHost(t)
	for _, args := range [][]string{{devtest.BinDir + "/runnerd", "doctor"}, {devtest.BinDir + "/skerry", "dev", "--listen", "127.0.0.1:0", "--data", t.TempDir(), "--context", t.TempDir() + "/context"}} {
		out, err := exec.CommandContext(t.Context(), wrapper[0], append(wrapper[1:], args...)...).CombinedOutput()
		if err == nil || strings.Contains(string(out), "install bubblewrap") {
			t.Errorf("%v: %s", err, out)
		}
		if args[1] == "dev" { // a pool shows this much of a pilot's error
			out = regexp.MustCompile(`(?m)^skerry.{0,394}`).Find(out)
		}
		devtest.WantTexts(t, string(out), setting+" is 0", "network.without_namespaces")
	}
}

func TestI7NoNetworkNamespacesWithSocketsDenied(t *testing.T) {
	t.Parallel()
	onHardenedHost(t, "deny-sockets", func(t *testing.T, s hardenedSite) {
		s.has(t, &skerryv1.RunOptions{RequireTier: "bwrap-userns+seccomp+no-sockets"}, "no-sockets")
		s.has(t, &skerryv1.RunOptions{Image: "box"}, "no-sockets")
		s.Client().WantOptionError(t, &skerryv1.RunOptions{Network: "host-network"}, "options.network", "no network policy")
		s.Client().Prints(t, nil, `python3 -c 'import asyncio; print(asyncio.run(asyncio.sleep(0, "pairs work")))'`, "pairs work\n")
		for _, image := range []string{"", "box"} {
			x := s.startWith(t, &skerryv1.InstanceSpec{Image: image}, "no-sockets")
			if reason := s.forward(t, x.ID, s.page); reason != problem.Unsupported {
				t.Errorf("a forwarded port: %q", reason)
			}
		}
		s.user.Dockerfile("FROM box\nRUN echo built >/file\n")
		s.user.Expect("skerry image build -t built . >&2; skerry sh --image built 'cat /file'", "built")
	})
}

func TestI7NoNetworkNamespacesOnTheHostsNetwork(t *testing.T) {
	t.Parallel()
	onHardenedHost(t, "host", func(t *testing.T, s hardenedSite) {
		s.has(t, nil, "host-network")
		s.has(t, &skerryv1.RunOptions{Network: "none"}, "no-sockets")
		s.startWith(t, &skerryv1.InstanceSpec{NetworkFilter: &skerryv1.NetworkFilter{WholeHosts: true}}, "no-sockets") // E2B's allow_internet_access=False
		plain := s.startWith(t, &skerryv1.InstanceSpec{}, "host-network")
		keepsOffAbstractSockets(t, plain)

		x := s.startWith(t, &skerryv1.InstanceSpec{Image: "box", Hosts: []string{"db=127.0.0.9"}}, "host-network")
		filter := &skerryv1.NetworkFilter{Hosts: []string{s.page}}
		s.Client().WantOptionError(t, &skerryv1.RunOptions{NetworkFilter: filter}, "options.networkFilter", setting)
		devtest.WantTexts(t, fmt.Sprint(devtest.CallErr(s.API().UpdateInstance, &skerryv1.UpdateInstanceRequest{InstanceId: x.ID, NetworkFilter: filter})), setting)

		s.D.Kill()
		s.D.Start()
		x.Halt()
		x.Resume()
		x.Prints("grep -c '^127.0.0.9.db' /etc/hosts", "1\n")
		for _, user := range []string{"root", "app"} {
			own := suitetest.FreeAddress(t)
			s.Client().Prints(t, &skerryv1.RunOptions{Instance: x.ID, User: user}, "busybox httpd -p "+own, "")
			s.D.Eventually("its own port is forwarded", func() bool { return s.forward(t, x.ID, own) == "" })
			if host, other := s.forward(t, x.ID, s.page), s.forward(t, plain.ID, own); host != problem.PortClosed || other != problem.PortClosed {
				t.Errorf("the host's port: %q; another instance's: %q", host, other)
			}
		}
	})
}

func keepsOffAbstractSockets(t *testing.T, x devtest.Machine) {
	if abi, _, errno := unix.Syscall(unix.SYS_LANDLOCK_CREATE_RULESET, 0, 0, unix.LANDLOCK_CREATE_RULESET_VERSION); errno != 0 || abi < 6 {
		t.Log("this kernel cannot restrict abstract sockets")
		return
	}
	l, err := net.Listen("unix", "@"+x.ID)
	if err != nil {
		t.Fatal(err)
	}
	defer l.Close()
	x.Prints(`python3 -c 'import socket; print(socket.socket(socket.AF_UNIX).connect_ex("\0`+x.ID+`"))'`, fmt.Sprintln(int(unix.EPERM)))
}
