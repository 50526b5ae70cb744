package devices

import (
	"testing"

	"skerry.internal/e2e/internal/devtest"
	"skerry.internal/proto/problem"
	skerryv1 "skerry.internal/proto/skerry/v1"
	rpc "skerry.internal/proto/skerry/v1/skerryv1connect"
)

//skerry:test slow
func TestAnInstanceStartsWithAnEnvironmentOfTheHomeDuringAVisit(t *testing.T) {
	s := newSite(t, "", chips(0, "")+noIndex, chips(1, "")+noIndex)
	admin := &devtest.Keeper{Client: s.CA, T: t, Env: rpc.NewEnvironmentServiceClient(s.Connection(s.Ready.Token))}
	base := devtest.Succeed(t, admin.Env.CreateEnvironment, &skerryv1.CreateEnvironmentRequest{Runner: "r1", Name: "base", Language: "python", Shared: true})
	admin.Ended(base.Revision)
	mover, token := s.agentWithToken("ann", "r1")
	ann, machines := s.Keeper("ann"), s.Machines(t, token)
	own := ann.MakeEnvironment(t)
	ann.Wheel(own, "", "before", "1.0")
	job := s.stay(mover)

	const use = "python -c 'import before'"
	var withOwn devtest.Machine
	for _, c := range [][2]string{{"base", "python -c ''"}, {base.Environment.Id, "python -c ''"}, {"science", use}} {
		withOwn = machines.Start(&skerryv1.InstanceSpec{EnvironmentId: c[0]})
		if e := withOwn.Prints(c[1], ""); e.Runner != "r1" || e.State != skerryv1.StateCompleted {
			t.Errorf("with %s: %v", c[0], e)
		}
	}
	start := func(env string) *skerryv1.StartInstanceRequest {
		return &skerryv1.StartInstanceRequest{Spec: &skerryv1.InstanceSpec{EnvironmentId: env}}
	}
	devtest.Refuse(t, machines.API().StartInstance, start("unknown"), problem.NotFound, "no such environment")

	// The home's revision is outdated now.
	ann.Wheel(own, "", "during", "1.0")
	devtest.Refuse(t, machines.API().StartInstance, start("science"), problem.WorkspaceBusy, "visiting")
	s.Cancel(mover.Client, job.Id)
	s.awaitHome(mover)
	machines.Start(&skerryv1.InstanceSpec{EnvironmentId: "science"}).Prints("python -c 'import during'", "")
	withOwn.Prints(use, "")
}
