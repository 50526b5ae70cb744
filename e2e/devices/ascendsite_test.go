package devices

import (
	"fmt"
	"net/http"
	"net/http/httptest"
	"path/filepath"
	"strings"
	"sync"
	"testing"

	"connectrpc.com/connect"

	"skerry.internal/e2e/internal/devtest"
	"skerry.internal/internal/testkit/imagetest"
	"skerry.internal/npu/nputest"
	skerryv1 "skerry.internal/proto/skerry/v1"
	"skerry.internal/sandbox/sandboxtest"
)

// ascendConfig returns the runner's configuration for a simulated server.
func ascendConfig(server *nputest.Ascend) string {
	return strings.ReplaceAll("npu: {drivers: [ascend], ascend: {scan: host, dev: @/dev, npu_smi: @/npu-smi, driver: @/driver, toolkit: @/ascend-toolkit/latest}}\n", "@", server.Root)
}

// smallServer is of the first generation, and has only chips 1, 3 and 4.
func smallServer(t *testing.T) *nputest.Ascend {
	t.Helper()
	return nputest.NewAscend(t, nputest.Ascend910, 1, 3, 4)
}

// ascendSite returns the directory of a smallServer and its runner configuration.
func ascendSite(t *testing.T) (root, config string) {
	t.Helper()
	server := smallServer(t)
	return server.Root, ascendConfig(server)
}

func wantSiteLease(t *testing.T, c *devtest.Client) {
	t.Helper()
	c.WantOutput(t, `echo /dev/davinci? $ASCEND_RT_VISIBLE_DEVICES $ATB_TUNING; ls /.dockerenv; ls $ASCEND_HOME_PATH/lib64/; ls $ATB_HOME_PATH/lib`,
		&skerryv1.RunOptions{Npu: 2, Env: map[string]string{"ATB_TUNING": "mine"}}, "/dev/davinci1 /dev/davinci3 0,1 mine\n/.dockerenv\nlibascendcl.so\nlibatb.so\n")
}

func TestAscendServerWithAbsentChips(t *testing.T) {
	t.Parallel()
	_, config := ascendSite(t)
	d := devtest.NewWith(t, []string{"--runner-config", devtest.WriteFile(t, filepath.Join(t.TempDir(), "runnerd.yaml"), config)})
	d.AwaitChips(t, "fff")
	c := d.Admin()
	wantSiteLease(t, c)
	for want, o := range map[string]*skerryv1.RunOptions{"valid counts are [1 2]": {Npu: 3}, "does not allow the image": {Image: "localhost/cann:1"}} {
		if _, err := c.TryShell(t, "true", o); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("got %v, want %s", err, want)
		}
	}
}

// privateRegistry serves a vendor image to a logged-in user, once open is called.
func privateRegistry(t *testing.T) (registry *httptest.Server, authFile string, open func()) {
	t.Helper()
	image := sandboxtest.Image{Programs: []string{"bash", "ls"}, Env: []string{"PATH=/cann/bin:/usr/bin", "ASCEND_HOME_PATH=/cann", "LD_LIBRARY_PATH=/cann/lib", "HOME=/root", "MODE=image"}}.Registry(t, "1")
	opened := make(chan struct{})
	registry = httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if user, password, _ := r.BasicAuth(); user != "site" || password != "secret" {
			w.Header().Set("WWW-Authenticate", `Basic realm="test"`)
			w.WriteHeader(http.StatusUnauthorized)
			return
		}
		<-opened
		image.ServeHTTP(w, r)
	}))
	open = sync.OnceFunc(func() { close(opened) })
	t.Cleanup(func() { open(); registry.Close() })
	return registry, devtest.WriteFile(t, filepath.Join(t.TempDir(), "auth.json"), fmt.Sprintf(`{"auths": {%q: {"auth": "c2l0ZTpzZWNyZXQ="}}}`, registry.Listener.Addr())), open
}

func TestPulledImageWithDevices(t *testing.T) {
	t.Parallel()
	root, config := ascendSite(t)
	ctrd := sandboxtest.StartContainerd(t)
	registry, auth, open := privateRegistry(t)
	image := registry.Listener.Addr().String() + "/cann:1"
	config += fmt.Sprintf("sandbox: {backends: [containerd], images: [%q, %q], containerd: {address: %q, auth_file: %q, hosts_dir: %q}}\n", image, image+"-gone", ctrd.Address, auth, t.TempDir())
	d := devtest.NewWith(t, []string{"--runner-config", devtest.WriteFile(t, filepath.Join(t.TempDir(), "runnerd.yaml"), config)})
	d.AwaitChips(t, "fff")
	c := d.Admin()
	wantSiteLease(t, c)
	if _, err := c.TryShell(t, "true", &skerryv1.RunOptions{Image: image + "-other"}); connect.CodeOf(err) != connect.CodeFailedPrecondition {
		t.Errorf("an image that is not allowed: %v", err)
	}
	pulling := func(command string) string {
		id := c.Start(t, command, &skerryv1.RunOptions{Image: image, Npu: 1}).Id
		d.Eventually("the pull", func() bool { return c.Get(t, id).WaitingFor == "image: pulling "+image })
		return id
	}
	cancelled := pulling("true")
	if _, err := c.Executions.CancelExecution(t.Context(), connect.NewRequest(&skerryv1.CancelExecutionRequest{ExecutionId: cancelled})); err != nil {
		t.Fatal(err)
	}
	devtest.WantState(t, c.Wait(t, cancelled), "cancelled", "cancelled")

	id := pulling(`npu-smi info >/dev/null; ls /.dockerenv; set -- /dev/davinci?; echo $# $ASCEND_HOME_PATH ${LD_LIBRARY_PATH%%:*} ${LD_LIBRARY_PATH##*:}; ls ` + root)
	d.AwaitChips(t, "fff") // a pull holds no device
	d.Kill()
	open()
	d.Start()
	c = d.Admin()
	if e := c.Wait(t, id); e.Stdout.GetText() != "/.dockerenv\n1 /cann "+root+"/driver/lib64 /cann/lib\ndriver\nnpu-smi\n" || e.Command.Image != image {
		t.Errorf("after a restart during the pull: %v", e)
	}
	if e := c.Wait(t, c.Start(t, "true", &skerryv1.RunOptions{Image: image + "-gone"}).Id); !strings.Contains(e.Verdict.Detail, "the registry has no image") {
		t.Errorf("a missing tag: %v", e)
	}
	registry.Close()
	c.WantOutput(t, "echo $PATH $HOME $MODE /dev/davinci*", &skerryv1.RunOptions{Image: image, Env: map[string]string{"MODE": "mine"}}, "/cann/bin:/usr/bin /home/agent mine /dev/davinci*\n")
	devtest.NoContainers(d, ctrd)
	if list := ctrd.Ctr("skerry", "snapshots", "list"); strings.Contains(list, "View") {
		t.Errorf("views remain:\n%s", list)
	}
}

func TestStoredImageWithDevices(t *testing.T) {
	t.Parallel()
	root, config := ascendSite(t)
	m := devtest.NewMachines(t, config)
	m.D.AwaitChips(t, "fff")
	image := m.Load("cann:1", imagetest.Bash(t))
	const command = `npu-smi info >/dev/null; echo /.docker* /dev/davinci? $ASCEND_RT_VISIBLE_DEVICES ${LD_LIBRARY_PATH%%:*} $UID`
	want := "/.dockerenv /dev/davinci1 /dev/davinci3 0,1 " + root + "/driver/lib64 "
	c := m.Client()
	if e := c.Wait(t, c.Start(t, command, &skerryv1.RunOptions{Image: image, Npu: 2}).Id); !strings.HasPrefix(e.Stdout.GetText(), want) || e.Stderr.GetText() != "" {
		t.Errorf("a plain command: %v", e)
	}
	x := m.Start(&skerryv1.InstanceSpec{Image: image})
	for _, uid := range []string{"0", "1000"} {
		c.Prints(t, &skerryv1.RunOptions{Instance: x.ID, Npu: 2, User: uid}, command, want+uid+"\n")
	}
	x.Prints("echo /dev/davinci*", "/dev/davinci*\n")
}
