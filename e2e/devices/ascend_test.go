package devices

import (
	"strings"
	"testing"

	"skerry.internal/e2e/internal/devtest"
	"skerry.internal/npu/nputest"
	skerryv1 "skerry.internal/proto/skerry/v1"
)

// F24: an Ascend host whose tool and driver are not where most have them. Its chips
// pass their probes in real sandboxes, and a command finds them.
func TestF24AscendHost(t *testing.T) {
	t.Parallel()
	root := nputest.NewAscend(t, nputest.A2, 0, 1).Root
	d := devtest.New(t, "SKERRY_RUNNERD_NPU_DRIVERS=ascend", "SKERRY_RUNNERD_NPU_ONLY=ascend0,ascend1", "SKERRY_RUNNERD_NPU_ASCEND_DEV="+root+"/dev", "SKERRY_RUNNERD_NPU_ASCEND_NPU_SMI="+root+"/npu-smi",
		"SKERRY_RUNNERD_NPU_ASCEND_DRIVER="+root+"/driver", "SKERRY_RUNNERD_NPU_ASCEND_TOOLKIT="+root+"/ascend-toolkit/latest", "SKERRY_RUNNERD_NPU_ASCEND_SCAN=host")
	d.AwaitChips(t, "ff")
	a, _ := d.Agent("anna")
	e := a.Wait(t, a.Start(t, "npu-smi info | grep -c 910B; ls /dev | grep davinci; head -c 2 /dev/davinci0 | od -An -tx1; echo $ASCEND_RT_VISIBLE_DEVICES $LD_LIBRARY_PATH", &skerryv1.RunOptions{Npu: 2}).Id)
	want := "2\ndavinci0\ndavinci1\ndavinci_manager\n 00 00\n0,1 "
	if got := a.Log(t, e.Id, "stdout"); !strings.HasPrefix(got, want) || !strings.Contains(got, root+"/driver/lib64:") || ids(e) != "ascend0 ascend1" {
		t.Errorf("%s %v\n%s", ids(e), e.Verdict, got)
	}
	a.Prints(t, &skerryv1.RunOptions{Npu: 2, Nodes: 1, RankTable: "1.0"}, "hccn_tool -i 5 -ip -g; grep -c device_ip $RANK_TABLE_FILE", "ipaddr:192.0.2.15\n2\n")
	e = a.Wait(t, a.Start(t, "true", &skerryv1.RunOptions{Npu: 2, Nodes: 1, RankTable: "1.2"}).Id)
	devtest.WantState(t, e, "failed", skerryv1.VerdictStartFailed)
	devtest.WantTexts(t, e.Verdict.Detail, "cannot read the SuperPoD ids of ascend0 (NOT_SUPPORTED)")
}
