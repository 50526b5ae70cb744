package devices

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"skerry.internal/e2e/internal/devtest"
	skerryv1 "skerry.internal/proto/skerry/v1"
	"skerry.internal/sandbox/sandboxtest"
)

// installNvidia simulates, in the working directory, a host with one GPU and driver
// 550.90.07. $1 is the source of the libraries.
const installNvidia = `umask 022; chmod 755 .
mkdir -p dev lib bin cdi proc/gpus/0000:3b:00.0 module/nvidia{,_uvm}
for n in 0 ctl -uvm; do mknod -m 666 dev/nvidia$n c 1 5; done
echo live | tee module/nvidia{,_uvm}/initstate
echo 'Device Minor: 0' >proc/gpus/0000:3b:00.0/information
for name in cuda nvidia-ptxjitcompiler; do
	gcc -DWEDGED="\"$PWD/bin/wedged\"" -shared -fPIC -Wl,-soname,lib$name.so.1 -o lib/lib$name.so.550.90.07 "$1" -ldl
	ln -s lib$name.so.550.90.07 lib/lib$name.so.1
done
ln -s libcuda.so.1 lib/libcuda.so
gcc -DPROGRAM -o bin/cuda-init "$1" -ldl
cat >bin/nvidia-smi <<'END'
#!/bin/bash
[ -r /sys/module/nvidia/initstate ] || { echo 'Failed to initialize NVML: GPU access blocked by the operating system'; exit 17; }
[ ! -e ${0%/*}/state ] || . ${0%/*}/state
echo '<nvidia_smi_log><gpu id="00000000:3B:00.0"><product_name>A100</product_name><minor_number>0</minor_number>'
echo "<fb_memory_usage><total>32768 MiB</total><used>${used:-4} MiB</used></fb_memory_usage>"
echo "<processes><process_info><pid>$pid</pid><type>C</type><process_name>$name</process_name></process_info></processes></gpu></nvidia_smi_log>"
END
chmod +x bin/nvidia-smi`

// nvidiaSpec is a CDI spec of the form that nvidia-ctk generates. LIB is the
// libraries' directory in the container.
const nvidiaSpec = `cdiVersion: 0.5.0
kind: nvidia.com/gpu
devices: [{name: "0", containerEdits: {deviceNodes: [{path: /dev/nvidia0, hostPath: @/dev/nvidia0}]}}]
containerEdits:
  mounts:
  - {hostPath: @/lib/libcuda.so.550.90.07, containerPath: LIB/libcuda.so.550.90.07}
  - {hostPath: @/lib/libnvidia-ptxjitcompiler.so.550.90.07, containerPath: LIB/libnvidia-ptxjitcompiler.so.550.90.07}
  - {hostPath: @/bin, containerPath: @/bin}
  hooks:
  - {hookName: createContainer, path: /usr/bin/nvidia-cdi-hook, args: [nvidia-cdi-hook, create-symlinks, --link, "libcuda.so.1::LIB/libcuda.so"]}
  - {hookName: createContainer, path: /usr/bin/nvidia-cdi-hook, args: [nvidia-cdi-hook, update-ldcache, --folder, LIB]}
`

const (
	nativeNvidia = "npu: {drivers: [nvidia], nvidia: {dev: @/dev, proc: @/proc, nvidia_smi: @/bin/nvidia-smi, libraries: [@/lib, /usr/lib64], mounts: [@/bin]}}\n"
	cdiNvidia    = "npu: {drivers: [cdi], cdi: {dirs: [@/cdi], kinds: [nvidia.com/gpu]}, nvidia: {proc: @/proc}}\n"
)

// nvidiaSite returns the directory of a simulated host, and the command that starts a
// program with that host's kernel modules.
func nvidiaSite(t *testing.T) (root string, wrapper []string) {
	t.Helper()
	root = installSite(t, installNvidia, "testdata/nvidia/cuda.c")
	return root, []string{"unshare", "--mount", "bash", "-ec", `mount --bind "$0" /sys/module; exec "$@"`, root + "/module"}
}

// installSite runs a script with the path of source, in a directory that it returns.
func installSite(t *testing.T, script, source string) string {
	t.Helper()
	if os.Getuid() != 0 {
		t.Skip("creating device nodes needs root")
	}
	root, err := os.MkdirTemp("", "site") // sandbox users cannot enter t.TempDir
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = os.RemoveAll(root) })
	if source, err = filepath.Abs(source); err != nil {
		t.Fatal(err)
	}
	install := exec.Command("bash", "-ec", script, "bash", source)
	install.Dir = root
	if out, err := install.CombinedOutput(); err != nil {
		t.Fatalf("%v: %s", err, out)
	}
	return root
}

func TestCUDAStartsInSandboxes(t *testing.T) {
	t.Parallel()
	for name, c := range map[string]struct{ driver, rootfs, lib string }{
		"native, bubblewrap": {nativeNvidia, "", ""},
		"native, containerd": {nativeNvidia, "host", ""},
		"native, image":      {nativeNvidia, "image", ""},
		"CDI, bubblewrap":    {cdiNvidia, "", "/opt/nvidia/lib"},
		"CDI, image":         {cdiNvidia, "image", "/usr/lib64"},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			root, wrapper := nvidiaSite(t)
			fill := strings.NewReplacer("@", root, "LIB", c.lib).Replace
			devtest.WriteFile(t, root+"/cdi/nvidia.yaml", fill(nvidiaSpec))
			config, command, want := fill(c.driver), root+"/bin/cuda-init libcuda.so.1 libcuda.so", "0\n0\n"
			if c.rootfs != "" {
				ctrd, image := sandboxtest.StartContainerd(t), ""
				if c.rootfs == "image" {
					image = "localhost/cuda:1"
					ctrd.Import("skerry", image, sandboxtest.Image{Programs: []string{"bash", "sh", "cat", "true"}, Files: map[string]string{"usr/lib64/libown.so": "own\n"}, Env: []string{"LD_LIBRARY_PATH=/cuda/lib"}})
					command, want = command+"; cat /usr/lib64/libown.so; echo ${LD_LIBRARY_PATH##*:}", want+"own\n/cuda/lib\n"
				}
				config += fmt.Sprintf("sandbox: {backends: [containerd], containerd: {address: %q, rootfs: %s, image: %q}}\n", ctrd.Address, c.rootfs, image)
			}
			d := devtest.NewUnder(t, wrapper, []string{"--runner-config", devtest.WriteFile(t, filepath.Join(t.TempDir(), "runnerd.yaml"), config)})
			d.AwaitChips(t, "f")
			d.Admin().WantOutput(t, command, &skerryv1.RunOptions{Npu: 1}, want)
			d.Admin().WantOutput(t, "echo /sys/module/*", nil, "/sys/module/*\n")
		})
	}
}
