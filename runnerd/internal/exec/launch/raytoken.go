package launch

import (
	"context"
	"os"
	"path/filepath"
	"slices"

	skerryv1 "skerry.internal/proto/skerry/v1"
	"skerry.internal/sandbox"
)

const rayTokenVariable = "RAY_AUTH_TOKEN" //nolint:gosec // a variable's name

// rayTokenHook gives all ranks the token of rank 0. As a secret, it is in no spec and on no command line.
func rayTokenHook() hook {
	file := func(r *request) string { return filepath.Join(r.dir, "token") }
	return hook{complete: func(_ context.Context, r *request, p *sandbox.Policy) error {
		if !wantsRayToken(r.Rank.Hosts, p) {
			return nil
		}
		if err := os.MkdirAll(r.dir, 0o700); err != nil {
			return err
		}
		if _, set := p.Env["RAY_AUTH_MODE"]; !set {
			p.Env["RAY_AUTH_MODE"] = "token"
		}
		p.Secrets = append(slices.Clone(p.Secrets), sandbox.Secret{Path: file(r), Env: rayTokenVariable})
		return os.WriteFile(file(r), []byte(r.Rank.Hosts[0].GetToken()), 0o600)
	}}
}

// wantsRayToken is false if the agent or the policy has its own, or if a runner is too old to pass it on.
func wantsRayToken(hosts []*skerryv1.RankHost, p *sandbox.Policy) bool {
	_, value := p.Env[rayTokenVariable]
	_, path := p.Env[rayTokenVariable+"_PATH"]
	secret := slices.ContainsFunc(p.Secrets, func(s sandbox.Secret) bool { return s.Env == rayTokenVariable })
	old := slices.ContainsFunc(hosts, func(h *skerryv1.RankHost) bool { return h.GetToken() == "" })
	return len(hosts) > 0 && !old && !value && !path && !secret
}
