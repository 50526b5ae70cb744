package devices

import (
	"errors"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"golang.org/x/sys/unix"

	"skerry.internal/e2e/internal/devtest"
	skerryv1 "skerry.internal/proto/skerry/v1"
)

// smi prints as npu-smi does: of all chips on the host, and of those whose nodes it
// finds in a sandbox.
const smi = `#!/bin/sh
row() { echo "| $1 910B2C | OK | 90 50 0 / 0 |"; echo "| 0 | 0000:$2:00.0 | 0 0 / 0 3000 / 65536 |"; echo "+===+===+===+"; }
case "$*" in
info) echo "| NPU Name | Health | Power(W) Temp(C) Hugepages-Usage(page) |"
	echo "| Chip | Bus-Id | AICore(%) Memory-Usage(MB) HBM-Usage(MB) |"
	if [ ! -e /dev/davinci_manager ]; then row 0 13; row 4 15; exit; fi
	for d in /dev/davinci[0-9]; do row "${d#/dev/davinci}" "1$(stat -c %T "$d")"; done;;
"info -m") printf 'NPU ID  Chip ID  Chip Logic ID  Chip Name\n0  0  1  910B2C\n4  0  0  910B2C\n';;
esac
`

// F24: an Ascend host whose tool and driver are not where most have them. Its chips
// pass their probes in real sandboxes, and a command finds them.
func TestF24AscendHost(t *testing.T) {
	t.Parallel()
	if os.Getuid() != 0 {
		t.Skip("no device nodes without root")
	}
	root, err := os.MkdirTemp("", "ascend") // one that everybody can pass
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = os.RemoveAll(root) })
	for _, dir := range []string{"", "/dev", "/driver/lib64", "/driver/tools", "/toolkit"} {
		if err := os.MkdirAll(root+dir, 0o755); err != nil {
			t.Fatal(err)
		}
	}
	if err := os.Chmod(root, 0o755); err != nil {
		t.Fatal(err)
	}
	for name, minor := range map[string]uint32{"davinci1": 3, "davinci0": 5, "davinci_manager": 3} {
		node := filepath.Join(root, "dev", name)
		if err := unix.Mknod(node, unix.S_IFCHR|0o660, int(unix.Mkdev(1, minor))); err != nil {
			if os.Getenv("SKERRY_REQUIRE_PROBES") != "" {
				t.Fatal(err)
			}
			t.Skip("no device nodes here: ", err)
		}
		if err := errors.Join(os.Chown(node, 0, 54321), os.Chmod(node, 0o660)); err != nil {
			t.Fatal(err)
		}
	}
	if err := os.WriteFile(root+"/npu-smi", []byte(smi), 0o755); err != nil {
		t.Fatal(err)
	}
	if err := os.WriteFile(root+"/driver/tools/hccn_tool", []byte("#!/bin/sh\necho ipaddr:192.0.2.1$2\n"), 0o755); err != nil {
		t.Fatal(err)
	}
	d := devtest.New(t, "SKERRY_RUNNERD_NPU_DRIVERS=ascend", "SKERRY_RUNNERD_NPU_ONLY=ascend0,ascend1", "SKERRY_RUNNERD_NPU_ASCEND_DEV="+root+"/dev", "SKERRY_RUNNERD_NPU_ASCEND_NPU_SMI="+root+"/npu-smi",
		"SKERRY_RUNNERD_NPU_ASCEND_DRIVER="+root+"/driver", "SKERRY_RUNNERD_NPU_ASCEND_TOOLKIT="+root+"/toolkit")
	d.AwaitChips(t, "ff")
	a, _ := d.Agent("anna")
	e := a.Wait(t, a.Start(t, "npu-smi info | grep -c 910B; ls /dev | grep davinci; head -c 2 /dev/davinci0 | od -An -tx1; echo $ASCEND_RT_VISIBLE_DEVICES $LD_LIBRARY_PATH", &skerryv1.RunOptions{Npu: 2}).Id)
	want := "2\ndavinci0\ndavinci1\ndavinci_manager\n 00 00\n0,1 " + root + "/driver/lib64:"
	if got := a.Log(t, e.Id, "stdout"); !strings.HasPrefix(got, want) || ids(e) != "ascend0 ascend1" {
		t.Errorf("%s %v\n%s", ids(e), e.Verdict, got)
	}
	a.Prints(t, &skerryv1.RunOptions{Npu: 2, Nodes: 1, RankTable: "1.0"}, "hccn_tool -i 5 -ip -g; grep -c device_ip $RANK_TABLE_FILE", "ipaddr:192.0.2.15\n2\n")
	e = a.Wait(t, a.Start(t, "true", &skerryv1.RunOptions{Npu: 2, Nodes: 1, RankTable: "1.2"}).Id)
	devtest.WantState(t, e, "failed", skerryv1.VerdictStartFailed)
	devtest.WantTexts(t, e.Verdict.Detail, "no SDID or Super Pod ID for ascend0")
}
