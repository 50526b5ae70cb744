package e2e

import (
	"net/http"
	"strings"
	"testing"

	"skerry.internal/internal/imagetest"
	skerryv1 "skerry.internal/proto/skerry/v1"
)

func TestHintOffersInstancesToThoseWhoMayStartThem(t *testing.T) {
	t.Parallel()
	d := sharedDev(t)
	for agent, denied := range map[string]string{"may": "declare_artifact", "maynot": "instance_start"} {
		c, _ := d.agent(agent)
		s := d.sessionUnder(t, agent+d.suffix, &skerryv1.ToolPolicy{DeniedTools: []string{denied}})
		s.tool("run_shell", toolArgs{"command": "apt-get install -y jq"})
		// The tool's own result never names a tool that the caller lacks.
		text := c.get(t, c.listed(t, &skerryv1.ListExecutionsRequest{})[0]).Verdict.GetHint()
		if !strings.Contains(text, "no root user") || strings.Contains(text, "instance_start") != (agent == "may") {
			t.Errorf("without %s: %s", denied, text)
		}
	}
}

func TestDevNamesOneID(t *testing.T) {
	t.Parallel()
	d := newSingleIDDev(t, nil)
	d.said("root mode single.*/etc/subuid")
	m := d.machines(t, d.ready.Token)
	x := m.start(&skerryv1.InstanceSpec{Image: m.load("box", imagetest.Busybox(t))})
	e := m.client().wait(t, m.client().start(t, "echo 'initdb: error: cannot be run as root'; false", x.options()).Id)
	if !strings.Contains(e.Verdict.Hint, "root mode single") {
		t.Errorf("%v", e.Verdict)
	}
}

func TestPoolNamesOneIDBeforeAnyInstance(t *testing.T) {
	t.Parallel()
	s := newPoolSite(t, cpuPool())
	s.pilot("cpu", "images: {ids: single}\n")
	s.eventually("the pilot has a root mode", func() bool {
		pilots := s.pool("cpu").GetPilots()
		return len(pilots) == 1 && pilots[0].RootMode == "single"
	})
	s.visitor(t, s.ready.Token).want("pools", http.StatusOK, "root mode single", "/etc/subuid")
	s.prints(s.ready.Token, "1 of 1 pilots of pool cpu: root mode single.*/etc/subuid", "slurm", "status", "--endpoint", s.ready.Endpoint)
}
