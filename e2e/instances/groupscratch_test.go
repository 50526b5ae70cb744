package instances

import (
	"fmt"
	"testing"

	"google.golang.org/protobuf/proto"

	"skerry.internal/e2e/internal/devtest"
	"skerry.internal/internal/testkit/imagetest"
	"skerry.internal/internal/testkit/waittest"
	skerryv1 "skerry.internal/proto/skerry/v1"
	rpc "skerry.internal/proto/skerry/v1/skerryv1connect"
)

func scratchImage(t *testing.T) imagetest.Image {
	return imagetest.Busybox(t).With(t, imagetest.Dir("srv", 0o755, 0), imagetest.Dir("srv/db", 0o750, 1000), imagetest.Dir("srv/db/sub", 0o700, 1000),
		imagetest.Text("srv/db/sub/seed", 0o644, "seed\n"), imagetest.Symlink("srv/db/link", "/etc/passwd"),
		imagetest.Symlink("db", "/srv/db"), imagetest.Symlink("top", "../../.."))
}

func checkScratch(m devtest.Machines) {
	t := m.T
	launch := func(scratch ...string) devtest.Machine {
		spec := &skerryv1.InstanceSpec{Image: "box", Group: "s", User: "app", Scratch: scratch}
		return m.Adopt(devtest.Succeed(t, m.API().StartInstance, &skerryv1.StartInstanceRequest{Spec: spec, WaitMs: proto.Uint32(0)}).Instance.Id)
	}
	writer, reader := launch("/new/in/ner", "v:/db", "/new"), launch("v:/srv/db:ro", "/new/") // both would fill v
	writer.AwaitState(skerryv1.InstanceRunning, "")
	reader.AwaitState(skerryv1.InstanceRunning, "")
	writer.Prints("cd /srv/db; stat -c '%U %a' . sub; cat sub/seed; readlink link; echo a >sub/a; echo b >/new/b; : >/new/in/ner/c", "app 750\napp 700\nseed\n/etc/passwd\n")
	const read, seen = "cat /db/sub/a /new/b; ls /new/in/ner; stat -c %U /new/b; touch /db/x 2>&1 | grep -o Read-only", "a\nb\napp\nRead-only\n"
	reader.Prints(read, seen)
	m.Client().Prints(t, &skerryv1.RunOptions{Instance: reader.ID, Npu: 1}, read, seen)
	m.Start(&skerryv1.InstanceSpec{Image: snapshot(writer, ""), Group: "other", Scratch: []string{"w:/db"}}).Prints("ls /db/sub /new; grep -c /srv/db /proc/mounts", "/db/sub:\nseed\n\n/new:\n1\n")

	writer.Prints("rm -r /db/*", "")
	writer.Halt()
	writer.Resume()
	remove(writer)
	reader.Prints("ls /db/; cat /new/b", "b\n")
	remove(reader)
	m.Start(&skerryv1.InstanceSpec{Image: "box", Group: "s", Scratch: []string{"/new"}}).Prints("ls /new", "")
	for _, path := range []string{"/top", "/top/proc/sys", "/top/.skerry"} {
		launch(path).AwaitState(skerryv1.InstanceFailed, "scratch volume 1: its path leads to a directory that the sandbox needs")
	}
}

func TestI10ScratchCountsOnceAndStopsItsWriters(t *testing.T) {
	t.Parallel()
	d := devtest.NewDevOnTmpfs(t, "100g")
	ann, admin := d.MachinesOf(t, "ann"), d.Machines(t, d.Ready.Token)
	devtest.Succeed(t, rpc.NewUsageServiceClient(admin.HTTP()).SetQuota, &skerryv1.SetQuotaRequest{Quota: &skerryv1.Quota{Agent: "ann", StorageBytes: proto.Uint64(1 << 30)}})
	awaitUse := func(mib uint64) {
		t.Helper()
		waittest.For(t, fmt.Sprint("the quota counts ", mib, " MiB besides the image"), func() error {
			used := devtest.Succeed(t, rpc.NewUsageServiceClient(admin.HTTP()).ListQuotas, &skerryv1.ListQuotasRequest{}).Quotas[0].Used.StorageBytes >> 20
			if used < mib || used >= mib+20 {
				return fmt.Errorf("it counts %d MiB", used)
			}
			return nil
		})
	}
	image := ann.Load("box", imagetest.Busybox(t))
	member := func(scratch ...string) devtest.Machine {
		return ann.Start(&skerryv1.InstanceSpec{Image: image, Group: "g", Disk: "30.25M", Scratch: scratch})
	}
	writer, reader, last := member("v:/v"), member("v:/v:ro"), member()
	// The runner can stop the writer anywhere between the limit and the file's end at 30.75 MiB.
	// The test avoids fallocate, because tmpfs undoes an allocation that a signal interrupts.
	ann.Client().Start(t, "dd if=/dev/zero of=/v/big bs=256k count=123", writer.Options())
	writer.AwaitState(skerryv1.InstanceStopped, "over its disk limit")
	reader.Prints("ls /v", "big\n")
	awaitUse(30)
	d.Prints(d.Ready.Token, `(?s)INSTANCES +IMAGES\nann .* 30.\d MiB`, "runner", "storage", "local")
	remove(writer)
	remove(reader)
	d.Kill()
	d.Start()
	awaitUse(30)
	remove(last)
	awaitUse(0)
}
