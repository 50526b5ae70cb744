package devices

import (
	"fmt"
	"slices"
	"strings"
	"testing"

	"skerry.internal/e2e/internal/devtest"
	"skerry.internal/proto/problem"
	skerryv1 "skerry.internal/proto/skerry/v1"
	rpc "skerry.internal/proto/skerry/v1/skerryv1connect"
)

func TestTheLeasesOfAVisitAreListed(t *testing.T) {
	s := newSite(t, "", chips(0, ""), chips(1, ""))
	client, token := s.Agent("ann")
	ann := &devtest.Mover{Client: client}
	ann.On(t, "r1", "true")
	e := s.stay(ann)
	devtest.WantTexts(t, s.CommandAs(token, "npu", "leases"), e.Id, "r2")
	if named := devtest.Succeed(t, ann.NPU.ListDevices, &skerryv1.ListDevicesRequest{Runner: "r1"}); named.Runner != "r1" {
		t.Errorf("the devices of r1: %v", named)
	}
}

func TestTheChipTimeOfAVisitIsCounted(t *testing.T) {
	s := newSite(t, "", chips(1, ""), chips(2, ""), chips(1, ""))
	ann, token := s.agentWithToken("ann", "r1")
	wantLeases := func(runner string, count uint64) {
		t.Helper()
		usage := devtest.Succeed(t, ann.NPU.GetDeviceUsage, &skerryv1.GetDeviceUsageRequest{Runner: runner}).Usage
		if len(usage) != 1 || usage[0].Agent != "ann" || usage[0].Leases != count || usage[0].DeviceSeconds <= 0 {
			t.Fatalf("want %d leases on %q, got %v", count, runner, usage)
		}
	}
	s.wantRun(ann, ann.Start(t, "sleep 0.01", onChips(1)), "r1", "")
	s.hold("r3", 1)
	visit := ann.Start(t, "sleep 600", onChips(2))
	s.awaitState(ann, visit.Id, skerryv1.StateRunning)
	wantLeases("", 2)
	s.Cancel(ann.Client, visit.Id)
	s.awaitHome(ann)
	wantLeases("", 2)
	wantLeases("r1", 1)
	wantLeases("r2", 1)
	if row := strings.Fields(s.CommandAs(token, "npu", "usage"))[4:]; len(row) != 4 || row[2] != "2" {
		t.Errorf("the CLI shows %q", row)
	}

	s.Crash("r3")
	wantLeases("", 2)
	if missing := devtest.Succeed(t, ann.NPU.GetDeviceUsage, &skerryv1.GetDeviceUsageRequest{}).UnreachableRunners; !slices.Equal(missing, []string{"r3"}) {
		t.Errorf("the sums lack %v", missing)
	}
	s.Crash("r2")
	devtest.Refuse(t, ann.NPU.GetDeviceUsage, &skerryv1.GetDeviceUsageRequest{}, problem.RunnerUnreachable, "name another runner")
	wantLeases("r1", 1)
}

func TestAnAgentsRecordsAreReadDuringAndAfterAVisit(t *testing.T) {
	s := newSite(t, "", chips(0, ""), chips(1, ""))
	ann, token := s.agentWithToken("ann", "r1")
	storage, outputs := rpc.NewStorageServiceClient(s.Connection(token)), rpc.NewOutputServiceClient(s.Connection(token))
	var executions, saved []string
	write := func(options *skerryv1.RunOptions, runner string) {
		e := ann.Start(t, "echo kept", options)
		s.wantRun(ann, e, runner, "kept\n")
		executions = append(executions, e.Id)
	}
	save := func() {
		saved = append(saved, devtest.Succeed(t, outputs.SaveOutput, &skerryv1.SaveOutputRequest{Text: "kept\n"}).Ref)
	}
	read := func() {
		t.Helper()
		listed := fmt.Sprint(devtest.Succeed(t, ann.Executions.ListExecutions, &skerryv1.ListExecutionsRequest{}))
		devtest.WantTexts(t, listed, executions...)
		for _, id := range executions {
			devtest.WantTexts(t, ann.Log(t, id, "stdout"), "kept")
		}
		for _, ref := range saved {
			devtest.WantTexts(t, fmt.Sprint(devtest.Succeed(t, outputs.ReadOutput, &skerryv1.ReadOutputRequest{Ref: ref})), "kept")
		}
		if use := devtest.Succeed(t, storage.GetStorage, &skerryv1.GetStorageRequest{}).Agent; use.Workspace != s.workspace(ann).Id || use.SnapshotBytes == 0 {
			t.Errorf("the storage: %v", use)
		}
	}
	write(devtest.Background(), "r1")
	save()
	write(onChips(1), "r2")
	visit := s.stay(ann)
	save()
	read()
	s.Cancel(ann.Client, visit.Id)
	s.awaitHome(ann)
	read()
	s.drainNow(&skerryv1.DrainRunnerRequest{Runner: "r2"})
	devtest.Succeed(t, s.CA.Runners.RemoveRunner, &skerryv1.RemoveRunnerRequest{Runner: "r2", Force: true})
	read()
}
