package instances

import (
	"fmt"
	"slices"
	"testing"

	"skerry.internal/e2e/internal/devtest"
	"skerry.internal/proto/problem"
	skerryv1 "skerry.internal/proto/skerry/v1"
	rpc "skerry.internal/proto/skerry/v1/skerryv1connect"
)

func startHeld(m devtest.Machines, spec *skerryv1.InstanceSpec) devtest.Machine {
	m.T.Helper()
	return wantHeld(m.Adopt(devtest.Succeed(m.T, m.API().StartInstance, &skerryv1.StartInstanceRequest{Spec: spec, HoldMain: true}).Instance.Id))
}

func wantHeld(x devtest.Machine) devtest.Machine {
	x.T.Helper()
	x.AwaitState(skerryv1.InstanceRunning, "")
	if in := x.Get(); in.MainExecution != "" || in.Health != nil {
		x.T.Fatalf("it is not held: %v", in)
	}
	return x
}

func resumeWithKey(x devtest.Machine, key string, hold bool) devtest.Machine {
	x.T.Helper()
	devtest.Succeed(x.T, x.API().ResumeInstance, &skerryv1.ResumeInstanceRequest{InstanceId: x.ID, IdempotencyKey: key, HoldMain: hold})
	return x
}

func TestI3HeldMainProcessRunsOncePerKey(t *testing.T) {
	t.Parallel()
	m := loadMainImage(t, devtest.New(t, "SKERRY_RUNNERD_KEEP_EXECUTIONS=1"))
	const script = "echo ran >>/runs; cat /runs; exit 7"
	checked := scriptSpec("trap exit USR1" + idle)
	checked.HealthCheck = shellCheck("true")
	job, done, service := startHeld(m, scriptSpec(script)), startHeld(m, scriptSpec(script)), startHeld(m, checked)
	job.Prints("echo copied >/runs", "")
	first := wantExit(resumeWithKey(job, "a", false), 7, "", "copied\nran\n")
	wantExit(resumeWithKey(done, "a", false), 7, "", "ran\n")
	wantHeld(resumeWithKey(job, "b", true))

	m.D.Kill()
	m.D.Start()
	wantExit(resumeWithKey(done, "a", false), 7, "", "ran\n")
	wantHeld(resumeWithKey(job, "c", true)).Prints("rm /runs", "")
	if log := m.Client().Log(t, first.MainExecution, ""); log != "copied\nran\n" {
		t.Errorf("the previous log is %q", log)
	}
	wantExit(resumeWithKey(job, "d", false), 7, "", "ran\n")
	wantExit(resumeWithKey(job, "e", false), 7, "", "ran\nran\n")

	devtest.Succeed(t, m.API().PauseInstance, &skerryv1.PauseInstanceRequest{InstanceId: wantHeld(service).ID})
	service.Resume()
	awaitHealth(awaitMainLog(service, "up\n"), "healthy")
	service.Halt()

	devtest.Succeed(t, rpc.NewRunnerServiceClient(m.HTTP()).DrainRunner, &skerryv1.DrainRunnerRequest{Runner: "local"})
	wantExit(resumeWithKey(job, "e", false), 7, "", "ran\nran\n")
	devtest.Refuse(t, m.API().ResumeInstance, &skerryv1.ResumeInstanceRequest{InstanceId: job.ID, IdempotencyKey: "f"}, problem.RunnerDraining, "")

	// A resume for files passes the drain, so it must not lead to a process.
	devtest.Succeed(t, m.API().ResumeInstance, &skerryv1.ResumeInstanceRequest{InstanceId: job.ID, FilesOnly: true})
	m.D.Kill()
	m.D.Start()
	devtest.Succeed(t, m.Files().ListInstanceFiles, &skerryv1.ListInstanceFilesRequest{InstanceId: wantHeld(job).ID, Path: "/runs"})
	devtest.Refuse(t, m.Client().Executions.RunShell, &skerryv1.RunShellRequest{Command: "true", Options: job.Options()}, problem.InstanceNotRunning, "only for file calls")
	devtest.Refuse(t, m.API().ResumeInstance, &skerryv1.ResumeInstanceRequest{InstanceId: job.ID}, problem.InstanceNotRunning, "only for file calls")
	job.Halt()
	devtest.Succeed(t, rpc.NewRunnerServiceClient(m.HTTP()).UncordonRunner, &skerryv1.UncordonRunnerRequest{Runner: "local"})
	wantHeld(resumeWithKey(job, "g", true)).Prints("cat /runs", "ran\nran\n")
}

func TestInstancesTakeDockersVariablesAndArguments(t *testing.T) {
	t.Parallel()
	d := devtest.Shared(t)
	m := d.MachinesOf(t, "ann")
	env := map[string]string{}
	for i := range 300 {
		env[fmt.Sprint("discovery.seed-", i)] = "x"
	}
	args := append([]string{"-c", `echo $#; tr '\0' '\n' </proc/$$/environ | grep -c ^discovery.seed-`, "sh"}, slices.Repeat([]string{"a"}, 1000)...)
	image := m.Load("box", scratchImage(t))
	main := &skerryv1.MainProcess{Entrypoint: []string{"sh"}, Cmd: args, StopTimeoutS: new(uint32(1 << 31))}
	if in := wantExit(startMain(m, &skerryv1.InstanceSpec{Image: image, Env: env, Main: main}), 0, "", "1000\n300\n"); in.Spec.Main.GetStopTimeoutS() != 600 {
		t.Errorf("the stop timeout is %d, want max_grace", in.Spec.Main.GetStopTimeoutS())
	}
	options := &skerryv1.RunOptions{Instance: m.Start(&skerryv1.InstanceSpec{Image: image}).ID, Env: env, WaitMs: new(uint32(30000))}
	e := devtest.Succeed(t, m.Client().Executions.RunCommand, &skerryv1.RunCommandRequest{Program: "sh", Args: args, Options: options}).Execution
	if log := m.Client().Log(t, e.Id, ""); log != "1000\n300\n" {
		t.Errorf("the command printed %q", log)
	}
	refuseSpec(m, &skerryv1.InstanceSpec{Env: map[string]string{"a=b": ""}}, problem.InvalidArgument, "spec.env")
}
