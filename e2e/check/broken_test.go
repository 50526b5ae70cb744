//go:build long

package check

import (
	"fmt"
	"os"
	"os/exec"
	"testing"

	"skerry.internal/e2e/internal/devtest"
)

const (
	noEnvironments = "environments: {enabled: false}\n"
	onlyCommands   = noEnvironments + "instances: {max: 0}\n"
)

// publicDir is open to the agents' users.
func publicDir(t *testing.T) string {
	t.Helper()
	dir, err := os.MkdirTemp("", "broken")
	if err == nil {
		err = os.Chmod(dir, 0o777|os.ModeSticky)
	}
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { os.RemoveAll(dir) })
	return dir
}

// wrapper changes bubblewrap's options once the file "broken" exists, and so after the runner's probes.
const wrapper = `#!/bin/bash
dir=${0%%/*}
[[ $1 == --args && -e $dir/broken ]] || exec %[1]s "$@"
mapfile -d '' -u "$2" options
%[2]s
exec %[1]s "${options[@]}" "${@:3}"
`

// withWrapper returns a runner whose bubblewrap a site has wrapped.
func withWrapper(t *testing.T, config, change string) *devtest.Dev {
	t.Helper()
	bwrap, err := exec.LookPath("bwrap")
	if err != nil {
		t.Fatal(err)
	}
	dir := publicDir(t)
	os.Chmod(devtest.WriteFile(t, dir+"/bwrap", fmt.Sprintf(wrapper, bwrap, change)), 0o755)
	a := devtest.NewApartWith(t, "", config+"sandbox: {bwrap: "+dir+"/bwrap}\n", "a")
	devtest.WriteFile(t, dir+"/broken", "")
	return a.Dev
}

func TestCheckFindsBrokenSandboxes(t *testing.T) {
	for name, c := range map[string]struct{ config, change, check, text string }{
		"shared tmp":     {onlyCommands, `options+=(--bind "$dir" /tmp)`, "isolation", "another sandbox's file in /tmp"},
		"shared ipc":     {onlyCommands, `options=("${options[@]/--unshare-ipc/--unshare-uts}")`, "isolation", "ipc namespace"},
		"shared network": {onlyCommands, `options=("${options[@]/--unshare-net/--unshare-uts}")`, "network", "reaches a listener"},
		"unlimited shm":  {onlyCommands, `options+=(--tmpfs /dev/shm)`, "limits", "instead of"},
		"no sandbox":     {onlyCommands, `echo "bwrap: No permissions to create new namespace" >&2; exit 1`, "command doctor", "sandbox"},
		"no device node": {onlyCommands + twoChips, `options=("${options[@]/fakenpu1/other}")`, "devices", "smoke test failed"},
	} {
		t.Run(name, func(t *testing.T) {
			start(t, withWrapper(t, c.config, c.change)).ends(1).has("failed", c.check, c.text)
		})
	}
}

func TestCheckFindsBrokenRunners(t *testing.T) {
	chips := publicDir(t)
	devtest.WriteFile(t, chips+"/chip1", "fault DEVICE_USED by another program")
	for name, c := range map[string]struct{ config, text string }{
		"environment": {"environments: {python: /usr/bin/false}\n", "no usable pip"},
		"transfer":    {onlyCommands + "limits: {workspace_bytes: 128KiB}\n", "131072"},
		"instance":    {noEnvironments + "images: {max_bytes: 64KiB}\n", "images.max_bytes"},
		"bind":        {noEnvironments + "binds: {trees: [" + chips + "]}\n", "binds.trees"},
		"devices":     {onlyCommands + "npu: {drivers: [fake], fake: 2, fake_state: " + chips + "}\n", "withdrawn"},
		"gang":        {onlyCommands + "network: {policies: {fabric: {host: true, interface: absent0}}}\n", "absent0"},
	} {
		t.Run(name, func(t *testing.T) {
			a := devtest.NewApartWith(t, "", fabric, "b")
			a.More["a"] = c.config
			a.Node("a")
			a.Up("a")
			start(t, a.Dev, "a", "--bind-dir", t.TempDir()).ends(1).has("failed", name, c.text).has("passed", "command isolation", "")
		})
	}
}

// ignoreMemoryLimits runs a program whose supervisors see no process to measure. Only they list a
// directory into a buffer of 4,096 bytes.
const ignoreMemoryLimits = `
import ctypes, os, struct, sys
getdents = {"x86_64": 217, "aarch64": 61}[os.uname().machine]
LOAD, EQUALS, RETURN, SUCCEED, ALLOW = 0x20, 0x15, 6, 0x50000, 0x7FFF0000
steps = [(LOAD, 0, 0, 0), (EQUALS, 0, 3, getdents), (LOAD, 0, 0, 32), (EQUALS, 0, 1, 4096), (RETURN, 0, 0, SUCCEED), (RETURN, 0, 0, ALLOW)]
code = ctypes.create_string_buffer(b"".join(struct.pack("HBBI", *step) for step in steps))
prctl = ctypes.CDLL(None).prctl
assert prctl(38, 1, 0, 0, 0) == 0 and prctl(22, 2, struct.pack("HP", len(steps), ctypes.addressof(code))) == 0
os.execv(sys.argv[1], sys.argv[1:])`

func TestCheckFindsUnlimitedMemory(t *testing.T) {
	config := devtest.WriteFile(t, t.TempDir()+"/runnerd.yaml", onlyCommands+"sandbox: {no_cgroups: true}\n")
	d := devtest.NewUnder(t, []string{"python3", "-c", ignoreMemoryLimits}, []string{"--runner-config", config})
	start(t, d).ends(1).has("failed", "limits", "used 256 MiB")
}

func TestCheckFindsAVisibleDataDir(t *testing.T) {
	dir := publicDir(t)
	t.Setenv("TMPDIR", dir)
	config := devtest.WriteFile(t, dir+"/runnerd.yaml", onlyCommands+"sandbox: {read_only: ["+dir+"]}\n")
	os.Chmod(config, 0o644)
	start(t, devtest.NewSingleIDDev(t, nil, "--runner-config", config)).ends(1).has("failed", "isolation", "data_dir through "+dir)
}
