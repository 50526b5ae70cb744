//go:build bench

package instances

import (
	"os"
	"slices"
	"strconv"
	"strings"
	"syscall"
	"time"
)

// podmanStore is Podman with private directories and the kernel's overlay.
type podmanStore struct {
	benchVolume
	name string
}

func (v benchVolume) newPodman(name string) podmanStore {
	p := podmanStore{v, name}
	v.check(v.command("mkdir", "-m", "700", name).Run())
	// With locks in files, the stores do not share the host's table of locks.
	v.write(name+"/containers.conf", "[engine]\nlock_type = \"file\"\n")
	v.write(name+"/storage.conf", "[storage]\ndriver = \"overlay\"\ngraphroot = \""+v.path(name+"/storage")+"\"\nrunroot = \""+v.path(name+"/run")+"\"\n")
	v.t.Cleanup(p.stop)
	native, err := p.podman("info", "--format", `{{index .Store.GraphStatus "Native Overlay Diff"}} {{.Store.GraphOptions}}`)
	v.check(err)
	if native != "true map[]" {
		v.t.Fatalf("Podman does not use the native overlay: %s", native)
	}
	return p
}

// stop ends the process that keeps an ordinary user's namespaces.
func (p podmanStore) stop() {
	text, _ := os.ReadFile(p.path(p.name + "/libpod/tmp/pause.pid"))
	if pid, _ := strconv.Atoi(string(text)); pid > 0 {
		p.check(syscall.Kill(pid, syscall.SIGKILL))
	}
}

func (p podmanStore) podman(args ...string) (string, error) {
	dir := p.path(p.name)
	cmd := p.command("podman", append([]string{"--root", dir + "/storage", "--runroot", dir + "/run", "--tmpdir", dir + "/libpod/tmp",
		"--storage-driver", "overlay", "--runtime", "runc", "--cgroup-manager", "cgroupfs", "--events-backend", "none"}, args...)...)
	cmd.Env = append(cmd.Env, "HOME="+dir, "XDG_RUNTIME_DIR="+dir, "CONTAINERS_CONF="+dir+"/containers.conf", "CONTAINERS_STORAGE_CONF="+dir+"/storage.conf")
	return commandOutput(cmd)
}

func (p podmanStore) task(tag, module string, flags ...string) error {
	if _, err := p.podman("pull", "--quiet", "--tls-verify=false", p.reference(tag)); err != nil {
		return err
	}
	out, err := p.podman(slices.Concat(strings.Fields("run --pull=never"+podmanIsolation), flags, []string{p.reference(tag), "bash", "-c", taskCommand(module)})...)
	return wantTag(tag, out, err)
}

// first returns the seconds of podman pull and run. The container is removed afterwards.
func (p podmanStore) first(tag, module string) float64 {
	syscall.Sync()
	began := time.Now()
	p.check(p.task(tag, module))
	seconds := time.Since(began).Seconds()
	_, err := p.podman("rm", "--all")
	p.check(err)
	p.t.Logf("Podman: %s: %.2f s", tag, seconds)
	return seconds
}
