package instances

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"connectrpc.com/connect"

	"skerry.internal/e2e/internal/devtest"
	"skerry.internal/proto/problem"
	skerryv1 "skerry.internal/proto/skerry/v1"
	rpc "skerry.internal/proto/skerry/v1/skerryv1connect"
)

func namedAPI(m devtest.Machines) rpc.NamedVolumeServiceClient {
	return rpc.NewNamedVolumeServiceClient(m.HTTP())
}

func checkNamedVolumes(ann devtest.Machines) {
	t, d := ann.T, ann.D
	spec, deletion := mounting(&mount{NamedVolume: "pg", Path: "/db"}), &skerryv1.DeleteNamedVolumeRequest{Name: "pg"}
	spec.User = "app"
	first := ann.Start(spec)
	first.Prints("cd /srv/db; stat -c '%U %a' . sub; cat sub/seed; rm -f sub/seed; echo kept >sub/seed; fallocate -l 20M big", "app 750\napp 700\nseed\n")
	first.Halt()
	devtest.Refuse(t, namedAPI(ann).DeleteNamedVolume, deletion, problem.WorkspaceBusy, first.ID)
	remove(first)

	bob := d.MachinesOf(t, "bob")
	bob.Load("box", scratchImage(t))
	devtest.Refuse(t, namedAPI(bob).DeleteNamedVolume, deletion, problem.NotFound, "")
	his := bob.Start(spec)
	his.Prints("cat /db/sub/seed", "seed\n")

	d.Kill()
	d.Start()
	usage := rpc.NewUsageServiceClient(d.Machines(t, d.Ready.Token).HTTP())
	devtest.Succeed(t, usage.SetQuota, &skerryv1.SetQuotaRequest{Quota: &skerryv1.Quota{Agent: "ann", StorageBytes: new(uint64(1 << 30))}})
	d.Eventually("the quota counts the volume", func() bool {
		return devtest.Succeed(t, usage.ListQuotas, &skerryv1.ListQuotasRequest{}).Quotas[0].Used.StorageBytes >= 20<<20
	})
	devtest.Refuse(t, namedAPI(bob).DeleteNamedVolume, deletion, problem.WorkspaceBusy, his.ID)
	reader := ann.Start(mounting(&mount{NamedVolume: "pg", Path: "/v", ReadOnly: true}))
	reader.Prints("cat /v/sub/seed; touch /v/x 2>&1 | grep -o Read-only", "kept\nRead-only\n")
	list := devtest.Succeed(t, namedAPI(ann).ListNamedVolumes, &skerryv1.ListNamedVolumesRequest{Name: "pg"}).Volumes
	if len(list) != 1 || list[0].Runner != "local" || list[0].SizeBytes < 20<<20 || strings.Join(list[0].Instances, " ") != reader.ID {
		t.Errorf("the list is %v", list)
	}
	remove(reader)
	devtest.Succeed(t, namedAPI(ann).DeleteNamedVolume, deletion)
	if left, _ := filepath.Glob(filepath.Join(d.Dir, "data/runner/named-volumes/*/*/root/data/sub")); len(left) != 1 {
		t.Errorf("want only bob's files: %v", left)
	}
	ann.Start(spec).Prints("cat /db/sub/seed", "seed\n")
}

// leaveVolume gives a new agent a named volume "v" on a runner or pool, and nothing else.
func leaveVolume(t *testing.T, d *devtest.Dev, agent, runner string) devtest.Machines {
	m := d.MachinesOf(t, agent)
	m.Load("box", scratchImage(t))
	in := devtest.Succeed(t, m.API().StartInstance, &skerryv1.StartInstanceRequest{Runner: runner, Spec: mounting(&mount{NamedVolume: "v", Path: "/db"})}).Instance
	x := devtest.Machine{Machines: m, ID: in.Id}
	defer remove(x)
	x.AwaitState(skerryv1.InstanceRunning, "")
	return m
}

func awaitLossNotice(m devtest.Machines) {
	m.D.Eventually("the agent is notified", func() bool {
		return strings.Contains(devtest.Succeed(m.T, rpc.NewInboxServiceClient(m.HTTP()).ReadInbox, &skerryv1.ReadInboxRequest{}).String(), "1 named volume (v)")
	})
}

func TestANamedVolumeIsNotLostSilently(t *testing.T) {
	t.Parallel()
	a := devtest.NewApart(t, "", "one", "two")
	ada := leaveVolume(t, a.Dev, "ada", "one")
	leaveVolume(t, a.Dev, "bob", "one")
	his := filepath.Join(a.Dir, "one", "named-volumes", "bob")
	if _, err := os.Stat(his); err != nil {
		t.Fatal(err)
	}
	devtest.OperateJSON[skerryv1.PurgeAgentResponse](a, "agent", "purge", "bob", "--undo-period", "0", "--yes")
	a.AwaitDeletions()
	if _, err := os.Stat(his); err == nil {
		t.Error("a purge left the agent's volumes")
	}

	a.Refuses("named volume v of ada has not moved", "runner", "drain", "one", "--migrate", "--deadline", "0s")
	refuseSpec(ada, mounting(&mount{NamedVolume: "v", Path: "/db"}), problem.RunnerDraining, `named volume "v" is on runner "one"`)
	a.Refuses("1 named volume (v) of ada", "runner", "remove", "one")
	devtest.Succeed(t, rpc.NewRunnerServiceClient(a.Machines(t, a.Ready.Token).HTTP()).RemoveRunner, &skerryv1.RemoveRunnerRequest{Runner: "one", Force: true})
	awaitLossNotice(ada)
}

func buildWithCache(m devtest.Machines, flags ...string) {
	dir := m.T.TempDir()
	devtest.WriteFile(m.T, dir+"/Dockerfile", "FROM box\nRUN --mount=type=cache,target=/c touch /c/f\n")
	out := m.D.Command([]string{"SKERRY_ENDPOINT=" + m.D.Ready.Endpoint, "SKERRY_TOKEN=" + m.Token}, append([]string{"image", "build", dir}, flags...)...)
	devtest.WantInOrder(m.T, "the build", out, "\nsha256:")
}

func volumeNames(m devtest.Machines) (names string) {
	for _, v := range devtest.Succeed(m.T, namedAPI(m).ListNamedVolumes, &skerryv1.ListNamedVolumesRequest{}).Volumes {
		names += v.Name + "@" + v.Runner + " "
	}
	return names
}

func TestABuildCacheDoesNotKeepItsRunner(t *testing.T) {
	t.Parallel()
	a := devtest.NewApart(t, "", "one", "two")
	ada := a.MachinesOf(t, "ada")
	ada.Load("box", scratchImage(t))
	buildWithCache(ada, "--runner", "one")
	devtest.WantInOrder(t, "the volumes", volumeNames(ada), "build-cache-", "@one")
	for _, args := range [][]string{{"runner", "drain", "one", "--migrate"}, {"runner", "remove", "one"}} {
		if out, err := a.Operate(args...); err != nil {
			t.Fatal(out, err)
		}
	}
}

func TestOnlyBuildCachesAreEvicted(t *testing.T) {
	t.Parallel()
	for _, cause := range []string{"space", "age"} {
		d := devtest.NewDevOnTmpfs(t, "100g", "SKERRY_RUNNERD_STORE_MIN_FREE=1G")
		ada := d.MachinesOf(t, "ada")
		ada.Load("box", scratchImage(t))
		remove(ada.Start(mounting(&mount{NamedVolume: "build-cache-mine", Path: "/db"})))
		buildWithCache(ada)
		devtest.WantInOrder(t, "the volumes", volumeNames(ada), "build-cache-", "build-cache-mine")
		if cause == "space" {
			devtest.ShrinkDisk(t, d.Dir, 1<<30)
		} else {
			d.Stop()
			d.Extra = []string{"SKERRY_RUNNERD_IMAGES_EVICT_AFTER=1ms"}
			d.Start()
		}
		d.Eventually("the cache is evicted for "+cause, func() bool { return volumeNames(ada) == "build-cache-mine@local " })
	}
}

func TestANamedVolumeIsHandedOverOrReportedAsLost(t *testing.T) {
	t.Parallel()
	s := devtest.NewPoolSite(t, devtest.CPUPool())
	pilot := s.Pilot("cpu", "")
	ada := leaveVolume(t, s.Dev, "ada", "cpu")
	refuseSpec(ada, mounting(&mount{Volume: "sets", Path: "/m"}), problem.NoRunner, "its pilots lack a volume")
	refuseSpec(ada, chipSpec("true"), problem.NoRunner, "no pool can serve")
	s.Retire(pilot)
	list := devtest.Succeed(t, rpc.NewNamedVolumeServiceClient(ada.HTTP()).ListNamedVolumes, &skerryv1.ListNamedVolumesRequest{}).Volumes
	if len(list) != 1 || list[0].Runner != "store" {
		t.Errorf("after the handover: %v", list)
	}

	pilot = s.Pilot("cpu", "")
	bob := leaveVolume(t, s.Dev, "bob", "cpu")
	full := s.Dir + "/store/named-volumes/bob"
	s.OnHost("mkdir " + full)
	devtest.MountTmpfs(t, full, "64k")
	devtest.FillDisk(t, full+"/filler")
	s.Nodes[pilot].Kill()
	s.EndPilot(pilot, "NODE_FAILURE", true)
	s.Eventually("the full disk delays the pilot's removal", func() bool { return strings.Contains(s.Head.Log.String(), "cannot record the loss") })
	refuseSpec(bob, mounting(&mount{NamedVolume: "v", Path: "/db"}), problem.WaitingForPilot, "has handed")
	s.OnHost("rm " + full + "/filler")
	awaitLossNotice(bob)
	refuseSpec(bob, mounting(&mount{NamedVolume: "v", Path: "/db"}), problem.PilotLost, `"v" was lost`)
}

func TestI11AHandoverLosesNoWriteToANamedVolume(t *testing.T) {
	t.Parallel()
	s := devtest.NewPoolSite(t, devtest.CPUPool())
	pilot := s.Pilot("cpu", fmt.Sprintf("pilot: {expires: '%d'}\n", time.Now().Add(24*time.Hour).Unix()))
	ada, spec := leaveVolume(t, s.Dev, "ada", "cpu"), mounting(&mount{NamedVolume: "v", Path: "/db"})
	writer, busy := ada.Start(spec), ada.Start(mounting())
	writer.Prints("echo last >/db/last; cat /db/last", "last\n")
	devtest.Succeed(t, ada.API().StopInstance, &skerryv1.StopInstanceRequest{InstanceId: writer.ID})
	full := s.Dir + "/store/named-volumes/ada"
	s.OnHost("mkdir -p " + full)
	devtest.MountTmpfs(t, full, "64k")
	devtest.FillDisk(t, full+"/filler")

	s.EndPilot(pilot, "IDLE", false)
	_, err := ada.API().ResumeInstance(t.Context(), connect.NewRequest(&skerryv1.ResumeInstanceRequest{InstanceId: writer.ID, FilesOnly: true}))
	if problem.Of(err).GetReason() != problem.WaitingForPilot {
		t.Fatalf("a resume for file calls on the leaving pilot: %v", err)
	}
	remove(busy)
	s.Eventually("the full disk delays the handover", func() bool { return strings.Contains(s.Head.Log.String(), "cannot save") })
	s.OnHost("rm " + full + "/filler")
	s.AwaitEnd(pilot, "IDLE")
	s.Pilot("cpu", "")
	ada.Start(spec).Prints("cat /db/last", "last\n")
}
