package devices

import (
	"testing"

	"skerry.internal/e2e/internal/devtest"
	"skerry.internal/internal/api/instancerecord"
	"skerry.internal/proto/problem"
	skerryv1 "skerry.internal/proto/skerry/v1"
	rpc "skerry.internal/proto/skerry/v1/skerryv1connect"
)

func queueForChip(m devtest.Machines) devtest.Machine {
	x := m.Adopt(devtest.Succeed(m.T, m.API().StartInstance, &skerryv1.StartInstanceRequest{Spec: &skerryv1.InstanceSpec{Npu: 1}, WaitMs: new(uint32(0))}).Instance.Id)
	m.D.Eventually("it waits for the chip", func() bool { return instancerecord.AwaitsDevices(x.Get()) })
	return x
}

func TestI8AnInstanceHoldsItsChips(t *testing.T) {
	t.Parallel()
	d := devtest.NewWith(t, []string{"--fake-npus", "1"})
	d.AwaitChips(t, "f")
	m := d.MachinesOf(t, "ann")
	x := m.Start(&skerryv1.InstanceSpec{Npu: 1, NpuKind: "ascend"})
	x.Halt()
	x.Resume() // the journal must have this second lease too
	queueForChip(m).Halt()
	next := queueForChip(m)
	d.Kill()
	d.Start()
	x.Prints("echo /dev/fakenpu* $FAKE_VISIBLE_DEVICES", "/dev/fakenpu0 0\n")
	d.Eventually("the first has the chip, and the next waits", func() bool {
		all := devtest.Succeed(t, d.Admin().NPU.ListDevices, &skerryv1.ListDevicesRequest{Runner: "local"}).Devices
		return len(all) == 1 && all[0].GetLease().GetExecutionId() == x.ID && instancerecord.AwaitsDevices(next.Get())
	})
	if _, err := m.Client().TryShell(t, "true", &skerryv1.RunOptions{Instance: x.ID, Npu: 1}); problem.Of(err).GetField() != "options.npu" {
		t.Errorf("a command with more chips: %v", err)
	}
	devtest.Refuse(t, m.API().PauseInstance, &skerryv1.PauseInstanceRequest{InstanceId: x.ID, Hold: true}, problem.InvalidArgument, "chips")
	devtest.Succeed(t, m.API().PauseInstance, &skerryv1.PauseInstanceRequest{InstanceId: x.ID})
	devtest.Succeed(t, m.API().UpdateInstance, &skerryv1.UpdateInstanceRequest{InstanceId: x.ID, TimeoutS: 1})
	x.AwaitState(skerryv1.InstanceStopped, "its timeout passed")
	next.AwaitState(skerryv1.InstanceRunning, "")
	devtest.Succeed(t, m.API().DeleteInstance, &skerryv1.DeleteInstanceRequest{InstanceId: next.ID})
	d.AwaitChips(t, "f")
	checkChipAdmission(x)
}

func checkChipAdmission(x devtest.Machine) {
	t, admin := x.T, x.D.Machines(x.T, x.D.Ready.Token)
	for text, spec := range map[string]*skerryv1.InstanceSpec{
		"pause":    {Npu: 1, OnTimeout: skerryv1.OnTimeoutPause},
		"leaseNpu": {Npu: 1, LeaseNpu: 1},
		"main.npu": {Npu: 1, Main: &skerryv1.MainProcess{Cmd: []string{"true"}, Npu: 1}},
	} {
		devtest.Refuse(t, x.API().StartInstance, &skerryv1.StartInstanceRequest{Spec: spec}, problem.InvalidArgument, text)
	}
	refuse := func(m devtest.Machines, reason, text string) {
		devtest.Refuse(t, m.API().StartInstance, &skerryv1.StartInstanceRequest{Spec: &skerryv1.InstanceSpec{Npu: 1}}, reason, text)
		devtest.Refuse(t, m.API().ResumeInstance, &skerryv1.ResumeInstanceRequest{InstanceId: x.ID, HoldMain: true}, reason, text)
		devtest.Refuse(t, m.API().ForkInstance, &skerryv1.ForkInstanceRequest{InstanceId: x.ID}, reason, text)
	}
	token := devtest.Succeed(t, rpc.NewTokenServiceClient(admin.HTTP()).CreateToken, &skerryv1.CreateTokenRequest{Subject: "ann", Permissions: []string{skerryv1.PermissionShell}})
	if _, err := x.D.Client(token.Secret).TryShell(t, "true", x.Options()); problem.Of(err).GetReason() != problem.PermissionDenied {
		t.Errorf("a command without the permission: %v", err)
	}
	refuse(x.D.Machines(t, token.Secret), problem.PermissionDenied, "npu")
	holder, plain := x.Start(&skerryv1.InstanceSpec{Npu: 1}), x.Start(&skerryv1.InstanceSpec{})
	devtest.Succeed(t, rpc.NewUsageServiceClient(admin.HTTP()).SetQuota, &skerryv1.SetQuotaRequest{Quota: &skerryv1.Quota{Agent: "ann", DeviceHours: new(0.0)}})
	refuse(x.Machines, problem.QuotaExceeded, "device")
	devtest.Refuse(t, x.API().UpdateInstance, &skerryv1.UpdateInstanceRequest{InstanceId: holder.ID, TimeoutS: 600}, problem.QuotaExceeded, "device")
	devtest.Succeed(t, x.API().UpdateInstance, &skerryv1.UpdateInstanceRequest{InstanceId: plain.ID, TimeoutS: 600})
}
