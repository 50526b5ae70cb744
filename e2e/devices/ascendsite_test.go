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
	skerryv1 "skerry.internal/proto/skerry/v1"
	"skerry.internal/sandbox/sandboxtest"
)

// installAscend simulates, in the working directory, a first-generation server
// with only chips 1, 3 and 4, and CANN 8.2 and ATB outside /usr. $1 is the source
// of the runtime library.
const installAscend = `umask 022; chmod 755 .
mkdir -p dev driver/lib64 ascend-toolkit/{latest,8.2/lib64,8.2/opp} nnal/atb/8.2/lib
for n in 1 3 4 _manager; do mknod -m 660 dev/davinci$n c 1 5; chgrp 1000 dev/davinci$n; done
echo Version=24.1 >driver/version.info
gcc -DWEDGED="\"$PWD/driver/wedged\"" -shared -fPIC -o ascend-toolkit/8.2/lib64/libascendcl.so "$1"
ln -s ../8.2/lib64 ../8.2/opp ascend-toolkit/latest/
ln -s 8.2 nnal/atb/latest
touch nnal/atb/8.2/lib/libatb.so
cat >ascend-toolkit/set_env.sh <<END
export ASCEND_HOME_PATH=$PWD/ascend-toolkit/latest
export LD_LIBRARY_PATH=\$ASCEND_HOME_PATH/lib64:\$LD_LIBRARY_PATH ASCEND_OPP_PATH=\$ASCEND_HOME_PATH/opp
END
echo "export ATB_HOME_PATH=$PWD/nnal/atb/latest ATB_TUNING=site" >nnal/atb/set_env.sh
cat >npu-smi <<'END'
#!/bin/bash
if [ "$2" = -m ]; then printf 'NPU ID  Chip ID  Chip Logic ID  Chip Name\n1  0  0  910B\n3  0  1  910B\n4  0  2  910B\n'; exit; fi
health=OK used=0; [ ! -e ${0%/*}/driver/state ] || . ${0%/*}/driver/state
if [ "$3" = health ]; then echo "Error Code   : $code"; exit; fi
echo "| NPU Name | Health | Power(W) Temp(C) Hugepages-Usage(page) |"
echo "| Chip | Bus-Id | AICore(%) Memory-Usage(MB) HBM-Usage(MB) |"
dev=${0%/*}/dev; [ -z "$ASCEND_RT_VISIBLE_DEVICES" ] || dev=/dev
for node in $dev/davinci[0-9]; do
	: <$node || exit 190
	printf '| %s 910B | %s | 90 50 0 / 0 |\n| 0 | 0000:c%s:00.0 | 0 0 / 0 %s / 32768 |\n+===+===+===+\n' ${node: -1} $health ${node: -1} $used
done
[ -z "$pid" ] || printf '| NPU Chip | Process id | Process name | Process memory(MB) |\n| 1 0 | %s | %s | %s |\n' $pid $name $used
END
chmod +x npu-smi`

// ascendSite returns the directory of a simulated server and its runner configuration.
func ascendSite(t *testing.T) (root, config string) {
	t.Helper()
	root = installSite(t, installAscend, "testdata/ascend/ascendcl.c")
	return root, strings.ReplaceAll("npu: {drivers: [ascend], ascend: {scan: host, dev: @/dev, npu_smi: @/npu-smi, driver: @/driver, toolkit: @/ascend-toolkit/latest}}\n", "@", root)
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
