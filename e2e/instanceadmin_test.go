package e2e

import (
	"net/http"
	"net/url"
	"regexp"
	"slices"
	"strings"
	"testing"

	"skerry.internal/internal/imagetest"
	"skerry.internal/proto/problem"
	skerryv1 "skerry.internal/proto/skerry/v1"
	rpc "skerry.internal/proto/skerry/v1/skerryv1connect"
)

// snapshot returns the ID of a new image.
func (x machine) snapshot(name string) string {
	x.t.Helper()
	return succeed(x.t, x.api().SnapshotInstance, &skerryv1.SnapshotInstanceRequest{InstanceId: x.id, Name: name}).Image.Id
}

func (x machine) remove() {
	x.t.Helper()
	succeed(x.t, x.api().DeleteInstance, &skerryv1.DeleteInstanceRequest{InstanceId: x.id})
}

func TestAPurgeListsInstancesAndImagesAndFreesTheQuota(t *testing.T) {
	t.Parallel()
	a := newApart(t, "", "one", "two")
	root, ada := a.ready.Token, a.tenant("ada")
	prints := func(pattern string, args ...string) {
		t.Helper()
		if out, err := a.operate(args...); err != nil || !regexp.MustCompile(pattern).MatchString(out) {
			t.Fatalf("skerry %v: %v; no %s in:\n%s", args, err, pattern, out)
		}
	}
	ada.wantOutput(t, "echo a workspace", &skerryv1.RunOptions{Runner: "one"}, "a workspace\n")
	for runner, size := range map[string]string{"one": "2M", "two": "3M"} {
		id := ada.instance(&skerryv1.StartInstanceRequest{Runner: runner}).Id
		ada.in(id, "head -c "+size+" /dev/urandom >~/f")
		succeed(t, ada.SnapshotInstance, &skerryv1.SnapshotInstanceRequest{InstanceId: id})
	}
	prints(`(?s)one +images +4.\d MiB.*one +instances +2.0 MiB.*two +images +6.\d MiB.*two +instances +3.0 MiB.*total: 15.\d MiB`, "agent", "purge", "ada", "--dry-run")
	prints("ada", "quota", "set", "--agent", "ada", "--storage", "1G")
	usage := rpc.NewUsageServiceClient(a.machines(t, root).http())
	used := func() uint64 {
		return succeed(t, usage.ListQuotas, &skerryv1.ListQuotasRequest{}).Quotas[0].Used.StorageBytes
	}
	a.eventually("the runners have reported", func() bool { return used()>>20 == 10 })

	a.crash("two")
	prints(`two +instances +6.\d MiB +as last reported`, "agent", "purge", "ada", "--dry-run")
	a.nodes["two"].start()
	a.up("two")

	purge := operateJSON[skerryv1.PurgeAgentResponse](a, "agent", "purge", "ada", "--yes")
	if n := used(); n != 0 {
		t.Errorf("%d bytes count during the undo period", n)
	}
	prints("is kept", "deletion", "undo", purge.Deletion.Id)
	a.eventually("they count again", func() bool { return used()>>20 == 10 })
}

func TestDeletingAWorkspaceStopsItsInstancesAndSaysWhy(t *testing.T) {
	t.Parallel()
	d := newDev(t)
	ann := d.machinesOf(t, "ann")
	mounted, other := ann.start(&skerryv1.InstanceSpec{Workspace: true}), ann.start(nil)
	d.prints(d.ready.Token, "is being deleted", "workspace", "delete", mounted.get().Workspace, "--yes", "--undo-period", "0")
	mounted.awaitState(skerryv1.InstanceStopped, "its workspace was deleted")
	other.prints("echo continues", "continues\n")
}

func TestAnAdminFindsAndDeletesInstancesAndImages(t *testing.T) {
	t.Parallel()
	registry := imagetest.StartRegistry(t, false)
	d := newMachines(t, registry.Config()).d
	root, ann, bob := d.ready.Token, d.machinesOf(t, "ann"), d.machinesOf(t, "bob")
	shared := registry.Push(t, "box:1", imagetest.Busybox(t))
	x := ann.start(&skerryv1.InstanceSpec{Image: shared})
	x.prints("head -c 3145728 /dev/zero >/f", "")
	x.snapshot("first")
	x.prints("touch /g", "")
	second := x.snapshot("second")
	bob.start(nil).snapshot("first")
	d.prints(root, "\nann ", "runner", "storage", "local")
	d.prints(root, `^ID .* DISK\n`+x.id+` .* 3.\d MiB$`, "instance", "list", "--everybody", "--agent", "ann")
	d.mcpHTTP(t, ann.token).shows("instance_list", `{}`, `files 3.\d MiB`)

	d.prints(bob.token, "PERMISSION_DENIED", "image", "delete", "--agent", "ann", "first")
	d.prints(bob.token, "PERMISSION_DENIED", "image", "prune", "--agent", "ann")
	d.prints(bob.token, "PERMISSION_DENIED", "image", "delete", "--shared", shared)
	d.prints(root, `no agent "nobody"`, "image", "delete", "--agent", "nobody", "first")
	d.prints(root, "^deleted", "image", "delete", "--agent", "ann", "first")
	d.prints(root, `DeleteImage .*agent=ann`, "audit")
	d.prints(root, "--shared", "image", "delete", shared)
	d.prints(root, "^deleted", "image", "delete", "--shared", shared)
	x.prints("echo continues", "continues\n")

	if page := d.visitor(t, bob.token).want("images", http.StatusOK, "first"); strings.Contains(page, second) {
		t.Errorf("bob sees ann's image:\n%s", page)
	}
	console := d.visitor(t, root)
	console.want("images?agent=ann", http.StatusOK, second)
	console.send("images/"+second+"/delete", url.Values{"agent": {"ann"}})
	d.prints(root, `^ID .*\n\S+ +first +bob .*$`, "image", "list", "--everybody")

	d.prints(root, "", "agent", "cancel", "ann")
	x.awaitState(skerryv1.InstanceStopped, "cancelled by")
	d.prints(root, "", "instance", "delete", x.id)
	d.prints(ann.token, `(?s)image_deleted.*first.*instance_deleted.*`+x.id, "inbox")
}

func TestI10TheAdviceOfAStorageQuotaFreesImages(t *testing.T) {
	t.Parallel()
	d := newDev(t)
	ann := d.machinesOf(t, "ann")
	ann.start(nil).snapshot("kept")
	x := ann.start(nil)
	x.prints("head -c 3M /dev/urandom >~/f", "")
	user := ann.start(&skerryv1.InstanceSpec{Image: x.snapshot("used")})
	x.prints("touch ~/g", "")
	x.snapshot("") // as a fork leaves one
	x.remove()
	d.prints(d.ready.Token, "ann", "quota", "set", "--agent", "ann", "--storage", "1M")
	refused := func() bool {
		_, err := ann.client().tryShell(t, "true", nil)
		return problem.Of(err).GetReason() == problem.QuotaExceeded
	}
	d.eventually("the quota is used up", refused)
	refuse(t, ann.api().SnapshotInstance, &skerryv1.SnapshotInstanceRequest{InstanceId: user.id}, problem.QuotaExceeded, "of storage")
	refuse(t, ann.api().ForkInstance, &skerryv1.ForkInstanceRequest{InstanceId: user.id}, problem.QuotaExceeded, "of storage")
	d.prints(ann.token, "skerry image prune", "image", "load", imagetest.Busybox(t).ArchiveFile(t, "box"))

	s := d.mcpHTTP(t, ann.token)
	s.shows("run_shell", `{"command":"true"}`, "image_delete with unnamed")
	s.shows("image_delete", `{"image":"used"}`, "^deleted used")
	s.shows("image_delete", `{"unnamed":true}`, "^deleted")
	user.remove()
	d.eventually("the quota is free", func() bool { return !refused() })
	d.prints(ann.token, `^ID .*\n\S+ +kept .*$`, "image", "list", "--all")
}

func TestI10DeletionsFreeAFullDiskImmediately(t *testing.T) {
	t.Parallel()
	d := newDevOnTmpfs(t, "300m", "SKERRY_RUNNERD_STORE_MIN_FREE=50M")
	ann, bob := d.machinesOf(t, "ann"), d.machinesOf(t, "bob")
	x := ann.start(nil)
	x.prints("head -c 20M /dev/urandom >~/f", "")
	x.snapshot("large")
	succeed(t, x.api().StopInstance, &skerryv1.StopInstanceRequest{InstanceId: x.id})
	fillDisk(t, d.dir+"/filler")
	d.prints(d.ready.Token, `ann gets no new work.*for images; .*skerry image delete`, "runner", "storage", "local")
	d.prints(ann.token, "^deleted", "image", "delete", "large")
	x.remove()
	bob.client().prints(t, nil, "echo again", "again\n") // it needs the layer's space, and both parts of the image's
}

func TestAnImageThatIsDamagedAtTheStartIsRepaired(t *testing.T) {
	t.Parallel()
	a := newScrubbed(t, "", quickScrub, "one", "two")
	ann := a.imageOwner("ann")
	ann.upload("one", "app", imagetest.Bash(t))
	running := &skerryv1.RunOptions{Instance: ann.instance("one", "app")}
	ann.instance("two", "app")
	a.crash("two")
	a.crash("one")
	a.damage("one", "")
	a.nodes["one"].start()
	a.awaitDamage("one", "1 of its images, and "+noGoodCopy)

	a.nodes["two"].start()
	a.awaitDamage("one", "")
	a.eventually("the image is back", func() bool { return slices.Equal(ann.where("app"), []string{"app on one,two"}) })
	ann.want(running, "echo intact", "intact\n")
}
