package e2e

import (
	"fmt"
	"strings"
	"testing"

	"golang.org/x/sys/unix"
	"google.golang.org/protobuf/proto"

	"skerry.internal/internal/imagetest"
	"skerry.internal/internal/suitetest"
	"skerry.internal/proto/problem"
	skerryv1 "skerry.internal/proto/skerry/v1"
	rpc "skerry.internal/proto/skerry/v1/skerryv1connect"
)

func (d *dev) machinesOf(t *testing.T, agent string) machines {
	t.Helper()
	_, token := d.agent(agent)
	return d.machines(t, token)
}

func TestI10InstancesThatFillTheDiskStopFirst(t *testing.T) {
	t.Parallel()
	d := newDevOnTmpfs(t, suitetest.Size("500m", "2g"), suitetest.Size([]string{"SKERRY_RUNNERD_STORE_MIN_FREE=300M"}, nil)...)
	piece := suitetest.Size("2000000", "3200000") // 10 or 16 MB/s
	ann, bob := d.machinesOf(t, "ann"), d.machinesOf(t, "bob")
	spec := &skerryv1.InstanceSpec{Image: ann.load("box", imagetest.Busybox(t))}
	idle := ann.start(spec)
	var writers []machine
	for range 6 {
		writers = append(writers, ann.start(spec))
	}
	for i, x := range writers {
		temporary := []string{":", "rm /big"}[i%2] // a deleted file takes space too
		x.prints("(trap '' TERM; exec >/big; "+temporary+"; sleep 2; while :; do head -c "+piece+" /dev/zero; sleep 0.2; done) &", "")
	}
	d.eventually("the writers have stopped", func() bool {
		var disk unix.Statfs_t
		if err := unix.Statfs(d.dir, &disk); err != nil || disk.Bavail == 0 {
			t.Fatalf("the disk is full: %v", err)
		}
		running := &skerryv1.ListInstancesRequest{State: skerryv1.InstanceRunning}
		return succeed(t, ann.api().ListInstances, running).Total <= 1
	})
	for _, x := range writers {
		x.awaitState(skerryv1.InstanceStopped, "about to fill the runner's disk")
	}
	if in := idle.get(); in.State != skerryv1.InstanceRunning {
		t.Errorf("the idle instance: %v", in)
	}
	bob.client().wantOutput(t, "echo unaffected | tee f", nil, "unaffected\n")
}

func TestI10TheOwnerOfALayerIsRefused(t *testing.T) {
	t.Parallel()
	mib := suitetest.Size(100, 810)
	d := newDevOnTmpfs(t, "100g", "SKERRY_RUNNERD_STORE_MIN_FREE=160M")
	ann, bob := d.machinesOf(t, "ann"), d.machinesOf(t, "bob")
	x := ann.start(&skerryv1.InstanceSpec{Image: ann.load("box", imagetest.Busybox(t))})
	other := bob.start(&skerryv1.InstanceSpec{Image: bob.load("box", imagetest.Busybox(t).With(t, imagetest.Text("data", 0o644, strings.Repeat("x", 4<<20))))})
	x.prints(fmt.Sprintf("fallocate -l %dM /big", mib), "")
	// The disk shrinks afterwards, because the runner may stop a fast writer on a small one.
	if err := unix.Mount("", d.dir, "", unix.MS_REMOUNT, fmt.Sprint("size=", mib+200, "m")); err != nil {
		t.Fatal(err)
	}
	d.prints(d.ready.Token, `(?s)INSTANCES +IMAGES\nann .* `+fmt.Sprint(mib)+`.0 MiB +\d.\d MiB\nbob .* 1\d.\d MiB\n.*ann gets no new work.*for instances; .*skerry instance delete`, "runner", "storage", "local")
	refuse(t, ann.client().ex.RunShell, &skerryv1.RunShellRequest{Command: "true", Options: x.options()}, problem.LimitExceeded, "much of it for instances")
	refuse(t, ann.api().StartInstance, &skerryv1.StartInstanceRequest{}, problem.LimitExceeded, "much of it for instances")
	d.mcpHTTP(t, ann.token).shows("run_shell", `{"command":"true"}`, "instance_change with operation delete")
	other.prints("echo unaffected", "unaffected\n")
	x.prints("rm /big", "")
	x.prints("echo again", "again\n")
}

func TestI10AStorageQuotaCountsLayers(t *testing.T) {
	t.Parallel()
	d := newDevOnTmpfs(t, "100g") // so large that no writer is about to fill it
	ann, usage := d.machinesOf(t, "ann"), rpc.NewUsageServiceClient(d.machines(t, d.ready.Token).http())
	succeed(t, usage.SetQuota, &skerryv1.SetQuotaRequest{Quota: &skerryv1.Quota{Agent: "ann", StorageBytes: proto.Uint64(50 << 20)}})
	awaitUse := func(from, to uint64) {
		t.Helper()
		d.eventually(fmt.Sprint("the quota counts ", from, " MiB"), func() bool {
			used := succeed(t, usage.ListQuotas, &skerryv1.ListQuotasRequest{}).Quotas[0].Used.StorageBytes >> 20
			return used >= from && used < to
		})
	}
	// Nothing here asks for the instance, which would measure it.
	x := ann.adopt(succeed(t, ann.api().StartInstance, &skerryv1.StartInstanceRequest{}).Instance.Id)
	x.prints("(trap 'head -c 10M /dev/zero >~/last; exit' TERM; head -c 150M /dev/zero >~/big; while sleep 0.1; do :; done; sleep 1) &", "")
	awaitUse(150, 151)
	succeed(t, x.api().StopInstance, &skerryv1.StopInstanceRequest{InstanceId: x.id})
	awaitUse(160, 161)
	if got := succeed(t, usage.GetUsage, &skerryv1.GetUsageRequest{Agent: "ann"}).GetTotal().GetStorageBytes() >> 20; got != 160 {
		t.Errorf("the usage has %d MiB", got)
	}
	d.stop()
	d.start()
	usage = rpc.NewUsageServiceClient(d.machines(t, d.ready.Token).http())
	awaitUse(160, 161)

	x.resume()
	refuse(t, ann.client().ex.RunShell, &skerryv1.RunShellRequest{Command: "true", Options: x.options()}, problem.QuotaExceeded, "of storage")
	x.prints("rm big last", "")
	x.prints("echo immediately", "immediately\n")
}

func TestI10AnImageWithTooManyFilesNamesTheInodes(t *testing.T) {
	t.Parallel()
	m := newDevOnTmpfs(t, "1g,nr_inodes=6000").machinesOf(t, "ann")
	var files []imagetest.File
	for i := range suitetest.Size(20_000, 1_000_000) {
		files = append(files, imagetest.Text(fmt.Sprint("many/", i), 0o644, ""))
	}
	m.d.prints(m.token, `more files than the runner's disk has inodes for \(\d{4} were free\)`, "image", "load", imagetest.Busybox(t).With(t, files...).ArchiveFile(t, "many"))
	m.start(&skerryv1.InstanceSpec{Image: m.load("box", imagetest.Busybox(t))}).prints("echo fits", "fits\n")
}
