package emulation

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"testing"

	"skerry.internal/e2e/internal/devtest"
	"skerry.internal/e2e/internal/dockertest"
	"skerry.internal/internal/testkit/imagetest"
	"skerry.internal/internal/testkit/suitetest"
	skerryv1 "skerry.internal/proto/skerry/v1"
)

func publicDir(t *testing.T) string {
	dir := dockertest.TempDir(t, 0)
	if err := os.Chmod(dir, 0o755); err != nil {
		t.Fatal(err)
	}
	return dir
}

// ownQEMU returns a copy, which the test may try to change.
func ownQEMU(t *testing.T) string {
	program := filepath.Join(publicDir(t), "qemu")
	if out, err := exec.Command("install", imagetest.QEMU(t), program).CombinedOutput(); err != nil {
		t.Fatal(err, string(out))
	}
	return program
}

func withEmulator(program string) string {
	return fmt.Sprintf("images: {emulate: [%s], emulators: {%[1]s: %s}}", imagetest.Foreign, program)
}

// configFile can be read by every user.
func configFile(t *testing.T, text string) string {
	file := devtest.WriteFile(t, publicDir(t)+"/runnerd.yaml", text)
	if err := os.Chmod(file, 0o644); err != nil {
		t.Fatal(err)
	}
	return file
}

//skerry:test needs=qemu
func TestI2EachSandboxKeepsItsOwnEmulator(t *testing.T) {
	t.Parallel()
	for name, start := range map[string]func(*testing.T, ...string) *devtest.Dev{
		"default": func(t *testing.T, args ...string) *devtest.Dev { return devtest.NewWith(t, args) },
		"single":  func(t *testing.T, args ...string) *devtest.Dev { return devtest.NewSingleIDDev(t, nil, args...) },
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			config := configFile(t, withEmulator(ownQEMU(t)))
			d := start(t, "--runner-config", config, "--fake-npus", "1")
			m := d.Machines(t, d.Ready.Token)
			x := m.Start(&skerryv1.InstanceSpec{Image: m.Load("box", imagetest.ForeignBusybox(t))})
			wantEmulated(x)
			m.Client().Prints(t, &skerryv1.RunOptions{Instance: x.ID, Npu: 1}, "uname -m", foreign)
			m.Client().Prints(t, &skerryv1.RunOptions{Instance: x.ID, User: "app"}, "id -u", "1000\n")
			wantEmulated(m.Start(&skerryv1.InstanceSpec{Image: "box", Join: x.ID}))
			x.Prints("ls /proc/sys/fs/binfmt_misc; touch /proc/$$/exe 2>&1 | grep -o Read-only", "Read-only\n")
			shellOf(m).Expect(`skerry run --npu 1 --image box -- sh -c 'uname -m | tee out; id -u; grep CapEff /proc/self/status'
				skerry artifact declare out --name out; skerry artifact recipe out`, foreign, "1000\n", "0000000000000000", "emulated", foreignPlatform)
			wantEmulated(m.Adopt(devtest.Succeed(t, m.API().ForkInstance, &skerryv1.ForkInstanceRequest{InstanceId: x.ID}).Instances[0].Id))

			d.Kill()
			devtest.WriteFile(t, config, "{}")
			d.Start()
			wantEmulated(x)
			x.Halt()
			d.Prints(m.Token, "images.emulate", "instance", "resume", x.ID)
			d.Prints(m.Token, "images.emulate", "instance", "start", "--image", "box")
			x.AwaitState(skerryv1.InstanceStopped, "")
		})
	}
}

// asHost starts skerry as an ordinary user, below a user namespace that stands in for a host with a registration.
const asHost = `dir=$0 uid=$1 rule=$2 bin=${3%/*}
shift 3
cp "$bin"/{skerry,skerry-dev,runnerd-shim} "$dir"
exec setpriv --reuid $uid --regid $uid --clear-groups unshare --user --map-root-user --mount sh -ec '
	mount -t binfmt_misc none /proc/sys/fs/binfmt_misc
	printf %s "$0" >/proc/sys/fs/binfmt_misc/register
	exec "$@"' "$rule" unshare --map-user $uid --map-group $uid "$dir/skerry" "$@"`

//skerry:test needs=qemu
func TestTheHostsRegistrationIsUsed(t *testing.T) {
	t.Parallel()
	dir := publicDir(t)
	suitetest.Require(t, "root", os.Chown(dir, devtest.OrdinaryUID, devtest.OrdinaryUID))
	machine := map[string]string{"amd64": `\x3e`, "arm64": `\xb7`}[imagetest.Foreign]
	rule := ":foreign:M:18:" + machine + `\x00::` + imagetest.QEMU(t) + ":PF"
	d := &devtest.Dev{T: t, Dir: dir, Args: []string{"--runner-config", configFile(t, "images: {emulate: [amd64, arm64]}")},
		Wrapper: []string{"bash", "-ec", asHost, dir, strconv.Itoa(devtest.OrdinaryUID), rule}}
	t.Cleanup(func() {
		d.Kill()
		d.RemoveData(dir)
	})
	d.Start()
	m := d.Machines(t, d.Ready.Token)
	wantEmulated(m.Start(&skerryv1.InstanceSpec{Image: m.Load("box", imagetest.ForeignBusybox(t))}))
}

//skerry:test needs=qemu
func TestDoctorTriesTheEmulator(t *testing.T) {
	t.Parallel()
	wrong := filepath.Join(filepath.Dir(imagetest.QEMU(t)), "qemu-s390x-static")
	for emulator, want := range map[string]string{imagetest.QEMU(t): "which each sandbox registers", "/bin/bash": "not statically linked", wrong: "a test program failed"} {
		out, _ := exec.Command(devtest.BinDir+"/runnerd", "doctor", "--config", configFile(t, withEmulator(emulator))).CombinedOutput()
		devtest.WantTexts(t, string(out), want)
	}
}
