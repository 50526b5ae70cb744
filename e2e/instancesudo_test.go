package e2e

import (
	"testing"

	"skerry.internal/internal/imagetest"
	skerryv1 "skerry.internal/proto/skerry/v1"
)

func TestInstanceCreatesItsSudoUser(t *testing.T) {
	t.Parallel()
	m := newMachines(t, "{}", "--fake-npus", "1")
	image := m.load("box", imagetest.Busybox(t))
	x := m.start(&skerryv1.InstanceSpec{Image: image, SudoUser: "ann", User: "ann", Workdir: "/home/ann/src"})
	const account = "echo $USER $HOME $SHELL; grep -h ^ann: /etc/passwd /etc/group | cut -d: -f3; touch ~/mine"
	const want = "ann /home/ann /bin/sh\n1001\n1001\n"
	x.prints(account, want)
	succeed(t, m.api().StopInstance, &skerryv1.StopInstanceRequest{InstanceId: x.id})
	x.resume()
	x.prints(account, want)
	m.adopt(succeed(t, m.api().ForkInstance, &skerryv1.ForkInstanceRequest{InstanceId: x.id}).Instances[0].Id).prints(account, want)
	for npu := range uint32(2) {
		m.client().prints(t, &skerryv1.RunOptions{Instance: x.id, Cwd: "~", Npu: npu}, "pwd", "/home/ann\n")
		m.client().prints(t, &skerryv1.RunOptions{Instance: x.id, Cwd: "~/src", Npu: npu}, "pwd", "/home/ann/src\n")
	}
	m.start(&skerryv1.InstanceSpec{Image: image, SudoUser: "app"}).prints("grep -c ^app: /etc/passwd", "1\n")

	bare := m.start(&skerryv1.InstanceSpec{SudoUser: "ann", User: "ann"})
	for npu := range uint32(2) {
		m.client().prints(t, &skerryv1.RunOptions{Instance: bare.id, User: "ann", Cwd: "~", Npu: npu},
			"echo 1 >/home/ann/f; pwd; cat f; rm f; mkdir /home/other 2>/dev/null || echo refused", "/home/agent\n1\nrefused\n")
	}
}
