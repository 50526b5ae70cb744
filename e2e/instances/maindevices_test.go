package instances

import (
	"skerry.internal/e2e/internal/devtest"
	"skerry.internal/proto/problem"
	skerryv1 "skerry.internal/proto/skerry/v1"
	rpc "skerry.internal/proto/skerry/v1/skerryv1connect"
)

func chipSpec(script string) *skerryv1.InstanceSpec {
	spec := scriptSpec(script)
	spec.Main.Npu, spec.Env = 1, map[string]string{"A": "a", "b.c-d": "e"}
	return spec
}

// startQueued starts an instance while another has the only chip.
func startQueued(m devtest.Machines) devtest.Machine {
	x := m.Adopt(devtest.Succeed(m.T, m.API().StartInstance, &skerryv1.StartInstanceRequest{Spec: chipSpec("echo $A; sleep 1000 & exit 3"), WaitMs: new(uint32(0))}).Instance.Id)
	m.D.Eventually("it waits for the chip", func() bool { return x.Get().Detail == "waiting for devices" })
	return x
}

// checkMainWithDevices needs a runner with one chip, and the agent ann.
func checkMainWithDevices(m devtest.Machines) {
	type stop = skerryv1.StopInstanceRequest
	t := m.T
	x := startHeld(m, chipSpec("trap 'echo hup' HUP; trap 'exit 0' TERM"+idle))
	x.Resume()
	awaitMainLog(x, "up\n")
	next, expiring, cancelled := startQueued(m), startQueued(m), startQueued(m)
	devtest.Succeed(t, m.API().UpdateInstance, &skerryv1.UpdateInstanceRequest{InstanceId: expiring.ID, TimeoutS: 1})
	m.D.Cancel(m.Client(), cancelled.Get().MainExecution)
	wantExit(cancelled, 128, "could not start", "")
	wantExit(expiring, 128, "its timeout passed", "")

	m.D.Kill()
	m.D.Start()
	devtest.Succeed(t, m.API().StopInstance, &stop{InstanceId: x.ID, OnlySignal: true, Signal: "HUP"})
	awaitMainLog(x, "up\nhup\n")
	if in := next.Get(); in.State != skerryv1.InstanceStarting {
		t.Errorf("I8: it did not wait for the chip: %v", in)
	}
	x.Halt()
	wantExit(x, 0, "on request", "up\nhup\n")
	if e := m.Client().Wait(t, wantExit(next, 3, "exited with code 3", "a\n").MainExecution); len(e.Devices) != 1 {
		t.Errorf("it had no chip: %v", e)
	}
	for code, req := range map[int32]*stop{143: {InstanceId: x.ID, Reason: "cut off"}, 137: {InstanceId: x.ID, Signal: "WINCH", TimeoutS: new(uint32(0))}} {
		x.Resume()
		awaitMainLog(x, "up\n")
		devtest.Succeed(t, m.API().StopInstance, req)
		wantExit(x, code, req.Reason, "up\n")
	}
	remove(awaitMainLog(startMain(m, chipSpec("trap '' TERM"+idle)), "up\n"))
	wantExit(startMain(m, &skerryv1.InstanceSpec{Main: &skerryv1.MainProcess{Cmd: []string{"missing"}, Npu: 1}}), 127, "program not found",
		"runnerd-shim: execute missing: no such file or directory\n")
	checkDeviceAdmission(x)
}

func checkDeviceAdmission(x devtest.Machine) {
	t, admin, resume := x.T, x.D.Machines(x.T, x.D.Ready.Token), &skerryv1.ResumeInstanceRequest{InstanceId: x.ID, IdempotencyKey: "k"}
	tooMany := chipSpec("true")
	tooMany.Main.Npu = 2
	refuseSpec(x.Machines, tooMany, problem.NoRunner, "")
	token := devtest.Succeed(t, rpc.NewTokenServiceClient(admin.HTTP()).CreateToken, &skerryv1.CreateTokenRequest{Subject: "ann", Permissions: []string{skerryv1.PermissionShell}})
	narrow := x.D.Machines(t, token.Secret)
	refuseSpec(narrow, chipSpec("true"), problem.PermissionDenied, "npu")
	devtest.Refuse(t, narrow.API().ResumeInstance, resume, problem.PermissionDenied, "npu")

	devtest.Succeed(t, rpc.NewUsageServiceClient(admin.HTTP()).SetQuota, &skerryv1.SetQuotaRequest{Quota: &skerryv1.Quota{Agent: "ann", DeviceHours: new(0.0)}})
	refuseSpec(x.Machines, chipSpec("true"), problem.QuotaExceeded, "device")
	wantHeld(resumeWithKey(x, "", true))
	devtest.Refuse(t, x.API().ResumeInstance, resume, problem.QuotaExceeded, "device")
}
