package instances

import (
	"net/http"
	"strings"
	"testing"

	"skerry.internal/e2e/internal/devtest"
	"skerry.internal/internal/testkit/imagetest"
	skerryv1 "skerry.internal/proto/skerry/v1"
	rpc "skerry.internal/proto/skerry/v1/skerryv1connect"
)

func withEnvironment(t *testing.T) (devtest.Machines, *devtest.Keeper, string) {
	m := devtest.NewMachines(t, "")
	k := &devtest.Keeper{Client: m.Client(), T: t, Env: rpc.NewEnvironmentServiceClient(&http.Client{Transport: devtest.Bearer(m.Token)}, m.D.Ready.Endpoint)}
	return m, k, k.MakeEnvironment(t)
}

func TestInstanceMovesToTheLatestRevision(t *testing.T) {
	t.Parallel()
	m, k, env := withEnvironment(t)
	first := k.Wheel(env, "", "alpha", "1.0")
	x := m.Start(&skerryv1.InstanceSpec{EnvironmentId: "science", Env: map[string]string{"MINE": "kept"}})
	const show = `python -c 'import alpha; print(alpha.VALUE)'; cat ~/file; echo $MINE`
	x.Prints("echo file > ~/file", "")
	m.D.Prints(m.Token, "skerry env install, then .*skerry instance resume ID --latest-environment", "sh", "--instance", x.ID, "python -m pip install --retries=0 beta")
	file, content := devtest.PureWheel("alpha", "2.0")
	m.D.Prints(m.Token, "", "file", "put", devtest.WriteFile(t, t.TempDir()+"/"+file, string(content)), file)
	m.D.Prints(m.Token, "skerry instance resume "+x.ID+" --latest-environment", "env", "install", "science", "./"+file)
	x.Halt()
	x.Resume()
	x.Prints(show, "1.0\nfile\nkept\n")
	m.D.Prints(m.Token, "", "instance", "resume", x.ID, "--latest-environment")
	x.Prints(show, "2.0\nfile\nkept\n")

	started := x.Get().Started.AsTime()
	m.D.Prints(m.Token, "", "instance", "resume", x.ID, "--latest-environment")
	if !x.Get().Started.AsTime().Equal(started) {
		t.Error("an instance that had the head was restarted")
	}
	ephemeral := m.Start(&skerryv1.InstanceSpec{EnvironmentId: env, Ephemeral: true})
	s := m.D.MCPAt(t, m.Token, "?toolsets=instances")
	s.Shows("environment_rollback", `{"environmentId":"science","revision_id":"`+first.Id+`"}`, "still have another revision.*"+x.ID)
	s.Shows("instance_change", `{"operation":"resume","instance":"`+x.ID+`","latest_environment":true}`, "is running")
	m.D.Prints(m.Token, "a restart would delete it", "instance", "resume", ephemeral.ID, "--latest-environment")
	ephemeral.Prints("echo alive", "alive\n")
	x.Prints(show, "1.0\nfile\nkept\n")
}

func TestPipEnvironmentIsRefusedInAnImageWithAnotherPython(t *testing.T) {
	t.Parallel()
	m, _, env := withEnvironment(t)
	base := imagetest.Bash(t)
	m.Load("plain", base)
	m.Load("python", base.With(t, imagetest.Text("usr/local/bin/python", 0o755, "#!/bin/sh\necho the image\n")))
	const refusal = "/usr/local/bin/python would not see its packages.*conda"
	for range 3 { // later ones may find a prepared sandbox
		m.D.Prints(m.Token, refusal, "sh", "--image", "python", "--env", env, "python")
	}
	m.D.Prints(m.Token, refusal, "instance", "start", "--image", "python", "--env", env)
	if out := m.D.Prints(m.Token, "VIRTUAL_ENV", "sh", "--image", "plain", "--env", env, "export"); strings.Contains(out, "CHECK_VENV") {
		t.Errorf("the command sees the request for the check: %s", out)
	}
	x := m.Start(&skerryv1.InstanceSpec{Image: "plain", EnvironmentId: env})
	x.Prints("echo ${SKERRY_CHECK_VENV-unset}; cp /bin/sh /bin/python", "unset\n")
	x.Halt()
	x.Resume()
}
