package gangs

import (
	"testing"

	"skerry.internal/coordinator/internal/access/auth"
	"skerry.internal/coordinator/state"
	raftlogv1 "skerry.internal/proto/skerry/raftlog/v1"
	skerryv1 "skerry.internal/proto/skerry/v1"
)

func TestARankNeedsThePermissionsOfItsRequest(t *testing.T) {
	command := &skerryv1.HeldRequest{Request: &skerryv1.HeldRequest_Command{Command: &skerryv1.RunCommandRequest{}}}
	chips := &skerryv1.HeldRequest{Request: &skerryv1.HeldRequest_Shell{Shell: &skerryv1.RunShellRequest{Options: &skerryv1.RunOptions{Npu: 1}}}}
	job := &skerryv1.HeldRequest{Request: &skerryv1.HeldRequest_Job{Job: &skerryv1.SubmitJobRequest{}}}
	for permission, allowed := range map[string]*skerryv1.HeldRequest{skerryv1.PermissionShell: command, skerryv1.PermissionNPU: job} {
		caller := auth.IdentityOf(state.New().Read(), &raftlogv1.Token{Role: skerryv1.RoleAgent, Subject: "ada", Permissions: []string{permission}}, false)
		for _, req := range []*skerryv1.HeldRequest{command, chips, job} {
			if err := permits(caller, req); (err == nil) != (req == allowed) {
				t.Errorf("%v with %s: %v", req, permission, err)
			}
		}
	}
}
