package cli

import (
	"fmt"
	"io"
	"strings"

	"skerry.internal/client"
	"skerry.internal/cmd/skerry/internal/personal"
	"skerry.internal/proto/problem"
	skerryv1 "skerry.internal/proto/skerry/v1"
)

// upRemedy returns what the owner of a personal cluster can do about a refusal, as a suffix of its text.
func (a *app) upRemedy(p *skerryv1.Problem, text string) string {
	cfg, _, _ := client.Resolve(a.config)
	switch reason := p.GetReason(); {
	case cfg.ClusterDir == "":
	case personal.NeedsDirectory(text):
		return spaceRemedy(cfg)
	case reason == problem.NoRunner && strings.Contains(text, "storage runner, and none is up"):
		return "; see skerry status, and resume the cluster with skerry up"
	case !strings.Contains(text, "pool"):
	case reason == problem.NoRunner:
		return "; to request larger jobs, run skerry up with --gres, --cpus or --mem"
	case reason == problem.LimitExceeded:
		return "; to request longer jobs, run skerry up with --time"
	}
	return ""
}

func spaceRemedy(cfg client.Config) string {
	if cfg.SSHHost != "" {
		return fmt.Sprintf("; the cluster's data is in %s:%s, and skerry status shows its free space", cfg.SSHHost, cfg.ClusterDir)
	}
	c, err := personal.Open(cfg.ClusterDir, io.Discard)
	if err != nil {
		return ""
	}
	return personal.ExplainSpace(c)
}
