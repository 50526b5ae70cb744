package instances

import (
	"fmt"
	"strings"
	"testing"

	"golang.org/x/sys/unix"
	"google.golang.org/protobuf/proto"

	"skerry.internal/e2e/internal/devtest"
	"skerry.internal/internal/testkit/imagetest"
	"skerry.internal/internal/testkit/suitetest"
	"skerry.internal/proto/problem"
	skerryv1 "skerry.internal/proto/skerry/v1"
	rpc "skerry.internal/proto/skerry/v1/skerryv1connect"
)

//skerry:test exempt=cold: it inspects the space that images take on its own runner
func TestI10TheOwnerOfALayerIsRefused(t *testing.T) {
	t.Parallel()
	mib := suitetest.Size(100, 810)
	d := devtest.NewDevOnTmpfs(t, "100g", "SKERRY_RUNNERD_STORE_MIN_FREE=160M")
	ann, bob := d.MachinesOf(t, "ann"), d.MachinesOf(t, "bob")
	x := ann.Start(&skerryv1.InstanceSpec{Image: ann.Load("box", imagetest.Busybox(t))})
	other := bob.Start(&skerryv1.InstanceSpec{Image: bob.Load("box", imagetest.Busybox(t).With(t, imagetest.Text("data", 0o644, strings.Repeat("x", 4<<20))))})
	x.Prints(fmt.Sprintf("fallocate -l %dM /big", mib), "")
	// The disk shrinks afterwards, because the runner may stop a fast writer on a small one.
	if err := unix.Mount("", d.Dir, "", unix.MS_REMOUNT, fmt.Sprint("size=", mib+200, "m")); err != nil {
		t.Fatal(err)
	}
	d.Prints(d.Ready.Token, `(?s)INSTANCES +IMAGES\nann .* `+fmt.Sprint(mib)+`.0 MiB +\d.\d MiB\nbob .* 1\d.\d MiB\n.*ann gets no new work.*for instances; .*skerry instance delete`, "runner", "storage", "local")
	devtest.Refuse(t, ann.Client().Executions.RunShell, &skerryv1.RunShellRequest{Command: "true", Options: x.Options()}, problem.LimitExceeded, "much of it for instances")
	devtest.Refuse(t, ann.API().StartInstance, &skerryv1.StartInstanceRequest{}, problem.LimitExceeded, "much of it for instances")
	d.MCPOverHTTP(t, ann.Token).Shows("run_shell", `{"command":"true"}`, "instance_change with operation delete")
	other.Prints("echo unaffected", "unaffected\n")
	x.Prints("rm /big", "")
	x.Prints("echo again", "again\n")
}

func TestI10AStorageQuotaCountsLayers(t *testing.T) {
	t.Parallel()
	d := devtest.NewDevOnTmpfs(t, "100g") // so large that no writer is about to fill it
	ann, usage := d.MachinesOf(t, "ann"), rpc.NewUsageServiceClient(d.Machines(t, d.Ready.Token).HTTP())
	devtest.Succeed(t, usage.SetQuota, &skerryv1.SetQuotaRequest{Quota: &skerryv1.Quota{Agent: "ann", StorageBytes: proto.Uint64(50 << 20)}})
	awaitUse := func(from, to uint64) {
		t.Helper()
		d.Eventually(fmt.Sprint("the quota counts ", from, " MiB"), func() bool {
			used := devtest.Succeed(t, usage.ListQuotas, &skerryv1.ListQuotasRequest{}).Quotas[0].Used.StorageBytes >> 20
			return used >= from && used < to
		})
	}
	// Nothing here asks for the instance, which would measure it.
	x := ann.Adopt(devtest.Succeed(t, ann.API().StartInstance, &skerryv1.StartInstanceRequest{}).Instance.Id)
	x.Prints("(trap 'head -c 10M /dev/zero >~/last; exit' TERM; head -c 150M /dev/zero >~/big; while sleep 0.1; do :; done; sleep 1) &", "")
	awaitUse(150, 151)
	devtest.Succeed(t, x.API().StopInstance, &skerryv1.StopInstanceRequest{InstanceId: x.ID})
	awaitUse(160, 161)
	if got := devtest.Succeed(t, usage.GetUsage, &skerryv1.GetUsageRequest{Agent: "ann"}).GetTotal().GetStorageBytes() >> 20; got != 160 {
		t.Errorf("the usage has %d MiB", got)
	}
	d.Stop()
	d.Start()
	usage = rpc.NewUsageServiceClient(d.Machines(t, d.Ready.Token).HTTP())
	awaitUse(160, 161)

	x.Resume()
	devtest.Refuse(t, ann.Client().Executions.RunShell, &skerryv1.RunShellRequest{Command: "true", Options: x.Options()}, problem.QuotaExceeded, "of storage")
	x.Prints("rm big last", "")
	x.Prints("echo immediately", "immediately\n")
}

//skerry:test exempt=cold: it limits the inodes of the runner that it expects to store the image
func TestI10AnImageWithTooManyFilesNamesTheInodes(t *testing.T) {
	t.Parallel()
	m := devtest.NewDevOnTmpfs(t, "1g,nr_inodes=6000").MachinesOf(t, "ann")
	var files []imagetest.File
	for i := range suitetest.Size(20_000, 1_000_000) {
		files = append(files, imagetest.Text(fmt.Sprint("many/", i), 0o644, ""))
	}
	m.D.Prints(m.Token, `more files than the runner's disk has inodes for \(\d{4} were free\)`, "image", "load", imagetest.Busybox(t).With(t, files...).ArchiveFile(t, "many"))
	m.Start(&skerryv1.InstanceSpec{Image: m.Load("box", imagetest.Busybox(t))}).Prints("echo fits", "fits\n")
}
