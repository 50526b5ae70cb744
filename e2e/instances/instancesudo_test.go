package instances

import (
	"testing"

	"skerry.internal/e2e/internal/devtest"
	"skerry.internal/internal/testkit/imagetest"
	skerryv1 "skerry.internal/proto/skerry/v1"
)

func TestInstanceCreatesItsSudoUser(t *testing.T) {
	t.Parallel()
	m := devtest.NewMachines(t, "{}", "--fake-npus", "1")
	image := m.Load("box", imagetest.Busybox(t))
	x := m.Start(&skerryv1.InstanceSpec{Image: image, SudoUser: "ann", User: "ann", Workdir: "/home/ann/src"})
	const account = "echo $USER $HOME $SHELL; grep -h ^ann: /etc/passwd /etc/group | cut -d: -f3; touch ~/mine"
	const want = "ann /home/ann /bin/sh\n1001\n1001\n"
	x.Prints(account, want)
	devtest.Succeed(t, m.API().StopInstance, &skerryv1.StopInstanceRequest{InstanceId: x.ID})
	x.Resume()
	x.Prints(account, want)
	m.Adopt(devtest.Succeed(t, m.API().ForkInstance, &skerryv1.ForkInstanceRequest{InstanceId: x.ID}).Instances[0].Id).Prints(account, want)
	for npu := range uint32(2) {
		m.Client().Prints(t, &skerryv1.RunOptions{Instance: x.ID, Cwd: "~", Npu: npu}, "pwd", "/home/ann\n")
		m.Client().Prints(t, &skerryv1.RunOptions{Instance: x.ID, Cwd: "~/src", Npu: npu}, "pwd", "/home/ann/src\n")
	}
	m.Start(&skerryv1.InstanceSpec{Image: image, SudoUser: "app"}).Prints("grep -c ^app: /etc/passwd", "1\n")

	bare := m.Start(&skerryv1.InstanceSpec{SudoUser: "ann", User: "ann"})
	for npu := range uint32(2) {
		m.Client().Prints(t, &skerryv1.RunOptions{Instance: bare.ID, User: "ann", Cwd: "~", Npu: npu},
			"echo 1 >/home/ann/f; pwd; cat f; rm f; mkdir /home/other 2>/dev/null || echo refused", "/home/agent\n1\nrefused\n")
	}
}
