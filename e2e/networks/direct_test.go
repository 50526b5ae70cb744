package networks

import (
	"fmt"
	"net"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"skerry.internal/e2e/internal/devtest"
	"skerry.internal/internal/testkit/imagetest"
	skerryv1 "skerry.internal/proto/skerry/v1"
)

// site is a server that the runner knows as site.example.
type site struct {
	port          string
	wrapper, args []string
}

func newSite(t *testing.T) site {
	address, dir := devtest.ServePage(t, "127.0.0.1:0"), t.TempDir()
	_, port, _ := net.SplitHostPort(address)
	hosts := devtest.WriteFile(t, filepath.Join(dir, "hosts"), "127.0.0.1 localhost site.example\n")
	allow := fmt.Sprintf("allow: [%q, %q]", address, "site.example:"+port)
	config := devtest.WriteFile(t, filepath.Join(dir, "runnerd.yaml"), "network: {policies: {web: {"+allow+", proxy_only_commands: true}, direct: {"+allow+"}}}\n")
	for _, name := range []string{filepath.Dir(dir), dir, hosts, config} { // for an ordinary user
		if err := os.Chmod(name, 0o755); err != nil {
			t.Fatal(err)
		}
	}
	return site{port, []string{"unshare", "--mount", "sh", "-c", `mount --bind "$0" /etc/hosts && exec "$@"`, hosts}, []string{"--runner-config", config}}
}

func wantHint(t *testing.T, c *devtest.Client, o *skerryv1.RunOptions, command, want string) {
	t.Helper()
	if e := c.Wait(t, c.Start(t, command, o).Id); !strings.Contains(e.Verdict.GetHint(), want) {
		t.Errorf("%s: want the hint %q in %v", command, want, e)
	}
}

func TestNamesAndDirectConnections(t *testing.T) {
	t.Parallel()
	for name, start := range map[string]func(*testing.T, site) *devtest.Dev{
		"root":   func(t *testing.T, s site) *devtest.Dev { return devtest.NewUnder(t, s.wrapper, s.args) },
		"one id": func(t *testing.T, s site) *devtest.Dev { return devtest.NewSingleIDDev(t, s.wrapper, s.args...) },
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			s := newSite(t)
			d := start(t, s)
			m := d.Machines(t, d.Ready.Token)
			image := m.Load("box", imagetest.Busybox(t))
			x := m.Start(&skerryv1.InstanceSpec{Image: image, Network: "web"})
			reachesItself(x, s)
			url := " http://site.example:" + s.port
			x.Prints("wget -qO-"+url+"; wget -Y off -O-"+url+" 2>/tmp/log", "the page\nthe page\n")
			wantHint(t, m.Client(), x.Options(), "wget -Y off http://other.example/", "network policy web")
			wantHint(t, m.Client(), x.Options(), "wget -Y off http://site.example:1/", "network policy web does not allow that port")

			d.Kill()
			d.Start()
			x.Prints(`wget -Y off -qO- --header "Host: site.example" http://$(grep -o '198[0-9.:]*' /tmp/log | tail -1)`, "the page\n")
			if why := x.Get().ProxyOnly; why != "" {
				t.Errorf("proxy_only is %q", why)
			}
			devtest.Succeed(t, m.API().UpdateInstance, &skerryv1.UpdateInstanceRequest{InstanceId: x.ID, NetworkFilter: &skerryv1.NetworkFilter{}})
			wantHint(t, m.Client(), x.Options(), "wget -Y off"+url, "the instance's filter")

			curl := "curl -sS --noproxy '*'" + url
			m.Start(&skerryv1.InstanceSpec{Network: "web"}).Prints(curl, "the page\n")
			// curl reports a refused connection (7) and an unknown name (6) as it does without a policy.
			m.Start(&skerryv1.InstanceSpec{Network: "web", Group: "g", Aliases: []string{"db"}}).Prints("curl -s db:81; echo $?; curl -s bd; echo $?; curl -s"+url, "7\n6\nthe page\n")
			m.Start(&skerryv1.InstanceSpec{Hostname: "own"}).Prints("cat /etc/hostname; hostname -i", "own\n127.0.1.1\n")
			m.Start(&skerryv1.InstanceSpec{}).Prints("getent ahostsv4 localhost | cut -d' ' -f1 | sort -u", "127.0.0.1\n")
			wantHint(t, m.Client(), &skerryv1.RunOptions{Network: "web"}, curl, "only its HTTP proxy")
			for range 2 { // the second may get a prepared sandbox
				m.Client().Prints(t, &skerryv1.RunOptions{Network: "direct"}, curl, "the page\n")
			}
			x.Halt()
			d.Eventually("the instance's names are gone", func() bool { return len(d.EgressEntries(x.ID)) == 0 })
		})
	}
}

// reachesItself uses BusyBox's wget, which sends every request to the proxy. The instance's server has the port of the site's.
func reachesItself(x devtest.Machine, s site) {
	x.Prints("mkdir /www; echo own >/www/index.html; httpd -h /www -p 80; httpd -h /www -p "+s.port+`; echo 127.0.0.1 Alias.example >>/etc/hosts
		for host in localhost 127.0.0.1 0.0.0.0 $(hostname) alias.example 172.27.83.2 alias.example:`+s.port+" 127.0.0.1:"+s.port+"; do wget -qO- http://$host; done",
		strings.Repeat("own\n", 7)+"the page\n")
}

func TestDirectCommandsWithEachBackend(t *testing.T) {
	t.Parallel()
	devtest.WithEachBackend(t, "network: {policies: {direct: {allow: [site.example]}}}\n", func(t *testing.T, d *devtest.Dev) {
		d.Admin().Prints(t, &skerryv1.RunOptions{Network: "direct"}, "getent hosts site.example | cut -d. -f1,2; getent hosts other.example || echo denied", "198.19\ndenied\n")
	})
}

func TestTheProxyWorksOnAHostWithoutInterfaces(t *testing.T) {
	t.Parallel()
	s := newSite(t)
	d := devtest.NewUnder(t, append(s.wrapper, "setpriv", "--bounding-set", "-net_admin"), s.args)
	m := d.Machines(t, d.Ready.Token)
	x := m.Start(&skerryv1.InstanceSpec{Image: m.Load("box", imagetest.Busybox(t)), Network: "web"})
	devtest.WantTexts(t, x.Get().ProxyOnly, "operation not permitted", "doctor")
	x.Prints("wget -qO- http://site.example:"+s.port, "the page\n")
	wantHint(t, m.Client(), x.Options(), "wget -Y off http://site.example:"+s.port, "proxy_only")
	m.Client().Prints(t, &skerryv1.RunOptions{Network: "direct"}, "curl -sS http://site.example:"+s.port, "the page\n")
	d.Said("network-direct.*CAP_NET_ADMIN")
}
