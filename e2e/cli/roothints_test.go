package cli

import (
	"net/http"
	"strings"
	"testing"

	"skerry.internal/e2e/internal/devtest"
	"skerry.internal/internal/testkit/imagetest"
	skerryv1 "skerry.internal/proto/skerry/v1"
)

func TestHintOffersInstancesToThoseWhoMayStartThem(t *testing.T) {
	t.Parallel()
	d := devtest.Shared(t)
	for agent, denied := range map[string]string{"may": "declare_artifact", "maynot": "instance_start"} {
		c, _ := d.Agent(agent)
		s := d.SessionUnder(t, agent+d.Suffix, &skerryv1.ToolPolicy{DeniedTools: []string{denied}})
		s.Tool("run_shell", devtest.ToolArgs{"command": "apt-get install -y jq"})
		// The tool's own result never names a tool that the caller lacks.
		text := c.Get(t, c.Listed(t, &skerryv1.ListExecutionsRequest{})[0]).Verdict.GetHint()
		if !strings.Contains(text, "no root user") || strings.Contains(text, "instance_start") != (agent == "may") {
			t.Errorf("without %s: %s", denied, text)
		}
	}
}

func TestDevNamesOneID(t *testing.T) {
	t.Parallel()
	d := devtest.NewSingleIDDev(t, nil)
	d.Said("root mode single.*/etc/subuid")
	m := d.Machines(t, d.Ready.Token)
	x := m.Start(&skerryv1.InstanceSpec{Image: m.Load("box", imagetest.Busybox(t))})
	e := m.Client().Wait(t, m.Client().Start(t, "echo 'initdb: error: cannot be run as root'; false", x.Options()).Id)
	if !strings.Contains(e.Verdict.Hint, "root mode single") {
		t.Errorf("%v", e.Verdict)
	}
}

func TestPoolNamesOneIDBeforeAnyInstance(t *testing.T) {
	t.Parallel()
	s := devtest.NewPoolSite(t, devtest.CPUPool())
	s.Pilot("cpu", "images: {ids: single}\n")
	s.Eventually("the pilot has a root mode", func() bool {
		pilots := s.Pool("cpu").GetPilots()
		return len(pilots) == 1 && pilots[0].RootMode == "single"
	})
	s.Visitor(t, s.Ready.Token).Want("pools", http.StatusOK, "root mode single", "/etc/subuid")
	s.Prints(s.Ready.Token, "1 of 1 pilots of pool cpu: root mode single.*/etc/subuid", "slurm", "status", "--endpoint", s.Ready.Endpoint)
}
