package ascend

import (
	"errors"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"skerry.internal/npu"
)

// siteHost returns a host whose files the unprivileged capture can read.
func siteHost(t *testing.T) (h host, root string) {
	h = newHost(t)
	root = filepath.Dir(h.SMI)
	if err := errors.Join(os.Chmod(filepath.Dir(root), 0o755), os.Symlink("toolkit", root+"/cann")); err != nil {
		t.Fatal(err)
	}
	h.node(managerNode, 0o666, 0)
	h.tool(a2Rows("OK"), "")
	h.Toolkit = root + "/cann"
	return h, root
}

func scannedNeeds(t *testing.T, d *Driver) (npu.Needs, error) {
	if _, err := d.Scan(t.Context()); err != nil {
		t.Fatal(err)
	}
	return d.Needs(nil)
}

func TestSetEnvIsCaptured(t *testing.T) {
	h, root := siteHost(t)
	h.write("toolkit/set_env.sh", `echo NOISE=1; cd "$(dirname "${BASH_SOURCE[0]}")"
export ASCEND_HOME_PATH=$PWD PATH=$PWD/ccec:$PATH PYTHONPATH=$PWD/py:$PYTHONPATH WHO=$UID BROAD=/:/etc/passwd:/dev/null:/tmp
[ -d /absent ] && export OPTIONAL=1`)
	d := New(h.Config)
	n, err := scannedNeeds(t, d)
	want := map[string]string{"ASCEND_HOME_PATH": h.Toolkit, "WHO": "65534", "BROAD": "/:/etc/passwd:/dev/null:/tmp"}
	if err != nil || !maps.Equal(n.Defaults, want) || !slices.Equal(n.Paths["PATH"], []string{root, h.Toolkit + "/ccec"}) || !slices.Equal(n.Paths["PYTHONPATH"], []string{h.Toolkit + "/py"}) {
		t.Fatalf("%+v, %v", n, err)
	}
	if got := n.Mounts[len(n.InImage.Mounts):]; len(got) != 2 || got[0].Host != h.Toolkit || got[1].Host != root+"/toolkit" {
		t.Errorf("toolkit mounts %v", got)
	}
	h.write("toolkit/set_env.sh", "export UPGRADED=1")
	if n, err = scannedNeeds(t, d); err != nil || n.Defaults["UPGRADED"] != "1" {
		t.Errorf("after an upgrade: %v, %v", n.Defaults, err)
	}
}

func TestI7SetEnvDoesNotExposeTheDataDirectory(t *testing.T) {
	h, root := siteHost(t)
	h.write("toolkit/set_env.sh", "export SITE="+root)
	for dataDir, want := range map[string]bool{t.TempDir(): true, h.Etc: false} {
		h.DataDir = dataDir
		n, err := scannedNeeds(t, New(h.Config))
		if err != nil || slices.Contains(n.Mounts, npu.Mount{Host: root, Sandbox: root}) != want {
			t.Errorf("data in %s: %v, %v", dataDir, n.Mounts, err)
		}
	}
}

func TestBrokenSetEnv(t *testing.T) {
	for script, want := range map[string]string{"": "No such file", "export A=1\nif then": "syntax error", "echo no licence; exit": "no licence",
		"export A=1\r\n": "Unix line endings", "\ufeffexport A=1\nexport B=1\n": "byte order mark"} {
		h, root := siteHost(t)
		h.SetEnv = []string{root + "/site.sh"}
		if script != "" {
			h.write("site.sh", script)
		}
		if _, err := scannedNeeds(t, New(h.Config)); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%q: %v", script, err)
		}
	}
}

func FuzzParseCapture(f *testing.F) {
	f.Add("PATH=/bin\x00\x00noise\n\x00\x00PATH=/a:/bin\x00A=b=c\x00")
	f.Fuzz(func(t *testing.T, out string) {
		env, _ := parseCapture(out)
		for name, value := range env {
			if name == "" || strings.Contains(name, "=") || strings.Contains(name+value, "\x00") {
				t.Errorf("a sandbox would refuse %q=%q", name, value)
			}
		}
	})
}
