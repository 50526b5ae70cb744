package tools

import (
	"testing"

	"skerry.internal/e2e/internal/devtest"
	"skerry.internal/proto/problem"
)

func TestMCPDefaultsAndFork(t *testing.T) {
	t.Parallel()
	d := devtest.New(t)
	_, token := d.Agent("parent")
	s := d.MCPOverHTTP(t, token)
	s.Says("write_file", devtest.ToolArgs{"path": "f", "content": "before"})
	job := s.Says("run_shell", devtest.ToolArgs{"command": "exec > f; echo during; sleep 600", "background": true})["id"].(string)
	defer s.Says("execution_cancel", devtest.ToolArgs{"execution_id": job})
	s.Says("agent_defaults", devtest.ToolArgs{"live": true, "concurrent": true})
	s.Says("agent_defaults", nil, "live", "concurrent")
	d.AwaitText(s, "read_file", devtest.ToolArgs{"path": "f"}, "during")
	s.Says("grep_files", devtest.ToolArgs{"pattern": "during"}, "f:1:during")
	s.Says("read_file", devtest.ToolArgs{"path": "f", "live": false}, "before", job)
	child := d.MCPOverHTTP(t, s.Says("fork_agent", devtest.ToolArgs{"name": "child"})["secret"].(string))
	child.Says("read_file", devtest.ToolArgs{"path": "f"}, "before")
	s.Says("run_shell", devtest.ToolArgs{"command": "cat f", "wait_ms": 30000}, "during")
	for field, bad := range (devtest.ToolArgs{"cpus": -1, "memory": "much", "shm": "much", "checkpoint_every": "often"}) {
		s.WantReason(problem.InvalidArgument, field, "agent_defaults", devtest.ToolArgs{field: bad})
		s.WantReason(problem.InvalidArgument, field, "run_shell", devtest.ToolArgs{"command": "true", field: bad})
	}
	s.Says("agent_defaults", devtest.ToolArgs{"unset": []string{"all"}}, "{}")
}
