package instances

import (
	"net/http"
	"net/url"
	"regexp"
	"slices"
	"strings"
	"testing"

	"skerry.internal/e2e/internal/devtest"
	"skerry.internal/internal/testkit/imagetest"
	"skerry.internal/proto/problem"
	skerryv1 "skerry.internal/proto/skerry/v1"
	rpc "skerry.internal/proto/skerry/v1/skerryv1connect"
)

// snapshot returns the ID of a new image.
func snapshot(x devtest.Machine, name string) string {
	x.T.Helper()
	return devtest.Succeed(x.T, x.API().SnapshotInstance, &skerryv1.SnapshotInstanceRequest{InstanceId: x.ID, Name: name}).Image.Id
}

func remove(x devtest.Machine) {
	x.T.Helper()
	devtest.Succeed(x.T, x.API().DeleteInstance, &skerryv1.DeleteInstanceRequest{InstanceId: x.ID})
}

func TestAPurgeListsInstancesAndImagesAndFreesTheQuota(t *testing.T) {
	t.Parallel()
	a := devtest.NewApart(t, "", "one", "two")
	root, ada := a.Ready.Token, newTenant(a, "ada")
	prints := func(pattern string, args ...string) {
		t.Helper()
		if out, err := a.Operate(args...); err != nil || !regexp.MustCompile(pattern).MatchString(out) {
			t.Fatalf("skerry %v: %v; no %s in:\n%s", args, err, pattern, out)
		}
	}
	ada.WantOutput(t, "echo a workspace", &skerryv1.RunOptions{Runner: "one"}, "a workspace\n")
	for runner, size := range map[string]string{"one": "2M", "two": "3M"} {
		id := ada.instance(&skerryv1.StartInstanceRequest{Runner: runner}).Id
		ada.in(id, "head -c "+size+" /dev/urandom >~/f")
		devtest.Succeed(t, ada.SnapshotInstance, &skerryv1.SnapshotInstanceRequest{InstanceId: id})
	}
	prints(`(?s)one +images +4.\d MiB.*one +instances +2.0 MiB.*two +images +6.\d MiB.*two +instances +3.0 MiB.*total: 15.\d MiB`, "agent", "purge", "ada", "--dry-run")
	prints("ada", "quota", "set", "--agent", "ada", "--storage", "1G")
	usage := rpc.NewUsageServiceClient(a.Machines(t, root).HTTP())
	used := func() uint64 {
		return devtest.Succeed(t, usage.ListQuotas, &skerryv1.ListQuotasRequest{}).Quotas[0].Used.StorageBytes
	}
	a.Eventually("the runners have reported", func() bool { return used()>>20 == 10 })

	a.Crash("two")
	prints(`two +instances +6.\d MiB +as last reported`, "agent", "purge", "ada", "--dry-run")
	a.Nodes["two"].Start()
	a.Up("two")

	purge := devtest.OperateJSON[skerryv1.PurgeAgentResponse](a, "agent", "purge", "ada", "--yes")
	if n := used(); n != 0 {
		t.Errorf("%d bytes count during the undo period", n)
	}
	prints("is kept", "deletion", "undo", purge.Deletion.Id)
	a.Eventually("they count again", func() bool { return used()>>20 == 10 })
}

func TestDeletingAWorkspaceStopsItsInstancesAndSaysWhy(t *testing.T) {
	t.Parallel()
	d := devtest.New(t)
	ann := d.MachinesOf(t, "ann")
	mounted, other := ann.Start(&skerryv1.InstanceSpec{Workspace: true}), ann.Start(nil)
	d.Prints(d.Ready.Token, "is being deleted", "workspace", "delete", mounted.Get().Workspace, "--yes", "--undo-period", "0")
	mounted.AwaitState(skerryv1.InstanceStopped, "its workspace was deleted")
	other.Prints("echo continues", "continues\n")
}

func TestAnAdminFindsAndDeletesInstancesAndImages(t *testing.T) {
	t.Parallel()
	registry := imagetest.StartRegistry(t, false)
	d := devtest.NewMachines(t, registry.Config()).D
	root, ann, bob := d.Ready.Token, d.MachinesOf(t, "ann"), d.MachinesOf(t, "bob")
	shared := registry.Push(t, "box:1", imagetest.Busybox(t))
	x := ann.Start(&skerryv1.InstanceSpec{Image: shared})
	x.Prints("head -c 3145728 /dev/zero >/f", "")
	snapshot(x, "first")
	x.Prints("touch /g", "")
	second := snapshot(x, "second")
	snapshot(bob.Start(nil), "first")
	d.Prints(root, "\nann ", "runner", "storage", "local")
	d.Prints(root, `^ID .* DISK\n`+x.ID+` .* 3.\d MiB$`, "instance", "list", "--everybody", "--agent", "ann")
	d.MCPOverHTTP(t, ann.Token).Shows("instance_list", `{}`, `files 3.\d MiB`)

	d.Prints(bob.Token, "PERMISSION_DENIED", "image", "delete", "--agent", "ann", "first")
	d.Prints(bob.Token, "PERMISSION_DENIED", "image", "prune", "--agent", "ann")
	d.Prints(bob.Token, "PERMISSION_DENIED", "image", "delete", "--shared", shared)
	d.Prints(root, `no agent "nobody"`, "image", "delete", "--agent", "nobody", "first")
	d.Prints(root, "^deleted", "image", "delete", "--agent", "ann", "first")
	d.Prints(root, `DeleteImage .*agent=ann`, "audit")
	d.Prints(root, "--shared", "image", "delete", shared)
	d.Prints(root, "^deleted", "image", "delete", "--shared", shared)
	x.Prints("echo continues", "continues\n")

	if page := d.Visitor(t, bob.Token).Want("images", http.StatusOK, "first"); strings.Contains(page, second) {
		t.Errorf("bob sees ann's image:\n%s", page)
	}
	console := d.Visitor(t, root)
	console.Want("images?agent=ann", http.StatusOK, second)
	console.Send("images/"+second+"/delete", url.Values{"agent": {"ann"}})
	d.Prints(root, `^ID .*\n\S+ +first +bob .*$`, "image", "list", "--everybody")

	d.Prints(root, "", "agent", "cancel", "ann")
	x.AwaitState(skerryv1.InstanceStopped, "cancelled by")
	d.Prints(root, "", "instance", "delete", x.ID)
	d.Prints(ann.Token, `(?s)image_deleted.*first.*instance_deleted.*`+x.ID, "inbox")
}

func TestI10TheAdviceOfAStorageQuotaFreesImages(t *testing.T) {
	t.Parallel()
	d := devtest.New(t)
	ann := d.MachinesOf(t, "ann")
	snapshot(ann.Start(nil), "kept")
	x := ann.Start(nil)
	x.Prints("head -c 3M /dev/urandom >~/f", "")
	user := ann.Start(&skerryv1.InstanceSpec{Image: snapshot(x, "used")})
	x.Prints("touch ~/g", "")
	snapshot(x, "") // as a fork leaves one
	remove(x)
	d.Prints(d.Ready.Token, "ann", "quota", "set", "--agent", "ann", "--storage", "1M")
	refused := func() bool {
		_, err := ann.Client().TryShell(t, "true", nil)
		return problem.Of(err).GetReason() == problem.QuotaExceeded
	}
	d.Eventually("the quota is used up", refused)
	devtest.Refuse(t, ann.API().SnapshotInstance, &skerryv1.SnapshotInstanceRequest{InstanceId: user.ID}, problem.QuotaExceeded, "of storage")
	devtest.Refuse(t, ann.API().ForkInstance, &skerryv1.ForkInstanceRequest{InstanceId: user.ID}, problem.QuotaExceeded, "of storage")
	d.Prints(ann.Token, "skerry image prune", "image", "load", imagetest.Busybox(t).ArchiveFile(t, "box"))

	s := d.MCPOverHTTP(t, ann.Token)
	s.Shows("run_shell", `{"command":"true"}`, "image_delete with unnamed")
	s.Shows("image_delete", `{"image":"used"}`, "^deleted used")
	s.Shows("image_delete", `{"unnamed":true}`, "^deleted")
	remove(user)
	d.Eventually("the quota is free", func() bool { return !refused() })
	d.Prints(ann.Token, `^ID .*\n\S+ +kept .*$`, "image", "list", "--all")
}

//skerry:test exempt=restarted: it fills the disk that has the file in which a new daemon tells the test that it is ready
func TestI10DeletionsFreeAFullDiskImmediately(t *testing.T) {
	t.Parallel()
	d := devtest.NewDevOnTmpfs(t, "300m", "SKERRY_RUNNERD_STORE_MIN_FREE=50M")
	ann, bob := d.MachinesOf(t, "ann"), d.MachinesOf(t, "bob")
	x := ann.Start(nil)
	x.Prints("head -c 20M /dev/urandom >~/f", "")
	snapshot(x, "large")
	devtest.Succeed(t, x.API().StopInstance, &skerryv1.StopInstanceRequest{InstanceId: x.ID})
	devtest.FillDisk(t, d.Dir+"/filler")
	d.Prints(d.Ready.Token, `ann gets no new work.*for images; .*skerry image delete`, "runner", "storage", "local")
	d.Prints(ann.Token, "^deleted", "image", "delete", "large")
	remove(x)
	bob.Client().Prints(t, nil, "echo again", "again\n") // it needs the layer's space, and both parts of the image's
}

//skerry:test exempt=cold: it damages the copy of an image in its own runner's store
func TestAnImageThatIsDamagedAtTheStartIsRepaired(t *testing.T) {
	t.Parallel()
	a := devtest.NewScrubbed(t, "", devtest.QuickScrub, "one", "two")
	ann := imageOwner(a, "ann")
	ann.Upload("one", "app", imagetest.Bash(t))
	running := &skerryv1.RunOptions{Instance: ann.Instance("one", "app")}
	ann.Instance("two", "app")
	a.Crash("two")
	a.Crash("one")
	a.Damage("one", "")
	a.Nodes["one"].Start()
	a.AwaitDamage("one", "1 of its images, and "+devtest.NoGoodCopy)

	a.Nodes["two"].Start()
	a.AwaitDamage("one", "")
	a.Eventually("the image is back", func() bool { return slices.Equal(ann.Where("app"), []string{"app on one,two"}) })
	ann.Want(running, "echo intact", "intact\n")
}
