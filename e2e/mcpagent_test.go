package e2e

import (
	"testing"

	"skerry.internal/proto/problem"
)

func TestMCPDefaultsAndFork(t *testing.T) {
	t.Parallel()
	d := newDev(t)
	_, token := d.agent("parent")
	s := d.mcpHTTP(t, token)
	s.says("write_file", toolArgs{"path": "f", "content": "before"})
	job := s.says("run_shell", toolArgs{"command": "exec > f; echo during; sleep 600", "background": true})["id"].(string)
	defer s.says("execution_cancel", toolArgs{"execution_id": job})
	s.says("agent_defaults", toolArgs{"live": true, "concurrent": true})
	s.says("agent_defaults", nil, "live", "concurrent")
	d.awaitText(s, "read_file", toolArgs{"path": "f"}, "during")
	s.says("grep_files", toolArgs{"pattern": "during"}, "f:1:during")
	s.says("read_file", toolArgs{"path": "f", "live": false}, "before", job)
	child := d.mcpHTTP(t, s.says("fork_agent", toolArgs{"name": "child"})["secret"].(string))
	child.says("read_file", toolArgs{"path": "f"}, "before")
	s.says("run_shell", toolArgs{"command": "cat f", "wait_ms": 30000}, "during")
	for field, bad := range (toolArgs{"cpus": -1, "memory": "much", "shm": "much", "checkpoint_every": "often"}) {
		s.wantReason(problem.InvalidArgument, field, "agent_defaults", toolArgs{field: bad})
		s.wantReason(problem.InvalidArgument, field, "run_shell", toolArgs{"command": "true", field: bad})
	}
	s.says("agent_defaults", toolArgs{"unset": []string{"all"}}, "{}")
}
