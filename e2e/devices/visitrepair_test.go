package devices

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"skerry.internal/e2e/internal/devtest"
	"skerry.internal/proto/problem"
	skerryv1 "skerry.internal/proto/skerry/v1"
)

func TestAVisitorThatNeedsRepairRefusesCommandsAtOnce(t *testing.T) {
	t.Parallel()
	s := site{devtest.NewApart(t, ""), t}
	s.More = map[string]string{"r1": chips(0, ""), "r2": chips(1, "") + "store: {min_free: 1MiB}\n"}
	small := filepath.Join(s.Dir, "r2")
	if err := os.Mkdir(small, 0o711); err != nil {
		t.Fatal(err)
	}
	devtest.MountTmpfs(t, small, "100g")
	for name := range s.More {
		s.Node(name)
		s.Up(name)
		s.awaitFree(name)
	}
	ann := s.agentOn("ann", "r1")
	writer := ann.Start(t, "head -c 100M /dev/urandom > huge; echo written; until rm full 2>/dev/null; do sleep 0.05; done", onChips(1))
	s.Eventually("the file is written", func() bool { return ann.Log(t, writer.Id, "stdout") != "" })
	devtest.ShrinkDisk(t, small, 8<<20)
	s.OnHost("touch r2/workspaces/" + writer.Workspace + "/tree/full")
	s.Eventually("the commit fails", func() bool { return strings.Contains(ann.Get(t, writer.Id).Problem, "disk is full") })

	for _, o := range []*skerryv1.RunOptions{onChips(1), devtest.Background()} {
		devtest.Refuse(t, ann.Executions.RunShell, &skerryv1.RunShellRequest{Command: "true", Options: o}, problem.WorkspaceNeedsRepair, "disk is full")
	}

	devtest.ShrinkDisk(t, small, 10<<30)
	ann.Wait(t, writer.Id)
	ann.Prints(t, nil, "wc -c < huge", "104857600\n")
}
