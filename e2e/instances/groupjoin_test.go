package instances

import (
	"os/exec"
	"path/filepath"
	"testing"

	"skerry.internal/e2e/internal/devtest"
	"skerry.internal/internal/testkit/imagetest"
	"skerry.internal/proto/problem"
	skerryv1 "skerry.internal/proto/skerry/v1"
)

func checkJoin(m devtest.Machines) {
	t := m.T
	targets := []devtest.Machine{m.Start(&skerryv1.InstanceSpec{Image: "box", Group: "j", Scratch: []string{"/srv/db"}}), m.Start(nil)}
	m.D.Kill() // the targets' user namespaces are then an earlier daemon's
	// This is what a crash leaves of a group whose first member was not recorded yet.
	group := filepath.Join(filepath.Dir(dir(targets[0])), "group-"+targets[0].ID)
	if out, err := exec.Command("cp", "-a", group, group+"-unrecorded").CombinedOutput(); err != nil {
		t.Errorf("%v: %s", err, out)
	}
	m.D.Start()
	for _, target := range targets {
		serveText(target, "8080", "target")
		first := m.Start(&skerryv1.InstanceSpec{Image: "box", Join: target.ID})
		second := m.Start(&skerryv1.InstanceSpec{Join: first.ID})
		for _, x := range []devtest.Machine{first, second} {
			x.Prints(getText("127.0.0.1:8080")+"echo own >/tmp/own; ls /tmp; busybox ps | grep -c 'http[d]'; ls -l /proc/self/fd | grep -cE 'user:|net:'; :", "target\nown\n0\n0\n")
			m.Client().Prints(t, &skerryv1.RunOptions{Instance: x.ID, Npu: 1}, getText("127.0.0.1:8080")+"ls /tmp", "target\nown\n")
		}
		target.Halt()
		second.AwaitState(skerryv1.InstanceStopped, "the instance that it joins has stopped")
		resume := &skerryv1.ResumeInstanceRequest{InstanceId: first.ID}
		devtest.Refuse(t, m.API().ResumeInstance, resume, problem.InstanceNotRunning, target.ID+" is stopped")
		target.Resume()
		first.Resume()
		serveText(first, "8081", "joined")
		target.Prints(getText("127.0.0.1:8081"), "joined\n")
		remove(target)
		first.AwaitState(skerryv1.InstanceStopped, "it was deleted")
		devtest.Refuse(t, m.API().ResumeInstance, resume, problem.InstanceNotRunning, target.ID+" was deleted")
	}
}

func TestI7AJoinedInstanceHasItsTargetsPolicy(t *testing.T) {
	t.Parallel()
	address := devtest.Page(t)
	d := devtest.NewNetworkDev(t, address)
	token := func(networks ...string) devtest.Machines {
		return d.Machines(t, devtest.Succeed(t, d.Admin().Tokens.CreateToken, &skerryv1.CreateTokenRequest{Subject: "ann", NetworkPolicies: networks}).Secret)
	}
	ann, narrow := token("web"), token()
	target := ann.Start(&skerryv1.InstanceSpec{Image: ann.Load("box", imagetest.Busybox(t)), Network: "web"})
	refuseSpec(narrow, &skerryv1.InstanceSpec{Join: target.ID}, problem.PermissionDenied, `"web"`)
	refuseSpec(ann, &skerryv1.InstanceSpec{Join: target.ID, Network: "none"}, problem.InvalidArgument, "spec.network")
	refuseSpec(ann, &skerryv1.InstanceSpec{Join: target.ID, Group: "g"}, problem.InvalidArgument, "spec.group")

	joined := ann.Start(&skerryv1.InstanceSpec{Image: "box", Join: target.ID})
	get := "wget -qO- http://" + address + " 2>&1 | grep -o 'the page\\|403'"
	joined.Prints(get, "the page\n")
	devtest.Refuse(t, narrow.Client().Executions.RunShell, &skerryv1.RunShellRequest{Command: get, Options: joined.Options()}, problem.PermissionDenied, `"web"`)
	devtest.Refuse(t, ann.API().UpdateInstance, &skerryv1.UpdateInstanceRequest{InstanceId: joined.ID, NetworkFilter: &skerryv1.NetworkFilter{}}, problem.InvalidArgument, target.ID)
	devtest.Succeed(t, ann.API().UpdateInstance, &skerryv1.UpdateInstanceRequest{InstanceId: target.ID, NetworkFilter: &skerryv1.NetworkFilter{}})
	joined.Prints(get, "403\n")

	d.Kill()
	powerOff(target)
	d.Start()
	joined.AwaitState(skerryv1.InstanceStopped, "the instance that it joins has stopped")
}
