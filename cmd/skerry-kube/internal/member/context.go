package member

import (
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"

	"connectrpc.com/connect"

	"skerry.internal/client"
	"skerry.internal/proto/problem"
	skerryv1 "skerry.internal/proto/skerry/v1"
)

// firstTokenFile has the admin token that a coordinator issues when it creates a cluster.
const firstTokenFile = "admin.token"

// connect returns a client of this pod's coordinator, which the caller must close. It uses the
// context that skerry has under kubectl exec, and replaces one that does not work.
func (p *Pod) connect(ctx context.Context) (*client.Client, *skerryv1.GetClusterStatusResponse, error) {
	cfg, err := client.LoadConfig(client.Config{})
	if err != nil {
		if cfg, err = p.newContext(ctx); err != nil {
			return nil, nil, err
		}
	}
	api, err := client.New(cfg) // it reads the current CA
	if err != nil {
		return nil, nil, err
	}
	res, err := api.Cluster.GetClusterStatus(ctx, connect.NewRequest(&skerryv1.GetClusterStatusRequest{}))
	if err == nil {
		return api, res.Msg, nil
	}
	api.Close()
	if problem.Of(err).GetReason() == problem.Unauthenticated {
		_, renewal := p.newContext(ctx)
		err = errors.Join(err, renewal)
	}
	return nil, nil, err
}

func (p *Pod) newContext(ctx context.Context) (client.Config, error) {
	token, err := p.adminToken(ctx, "admin")
	// An archived agent can get no token, and the pod would never be ready without one.
	for n := 2; err != nil && strings.Contains(err.Error(), "was archived"); n++ {
		token, err = p.adminToken(ctx, fmt.Sprint("admin-", n))
	}
	if err != nil {
		return client.Config{}, err
	}
	return p.saveContext(token)
}

func (p *Pod) saveContext(token string) (client.Config, error) {
	cfg := client.Config{Endpoint: apiEndpoint, Token: token, CAFile: p.certificateFile()}
	_, err := cfg.Save()
	return cfg, err
}

func (p *Pod) adminToken(ctx context.Context, agent string) (string, error) {
	var stderr strings.Builder
	issue := exec.CommandContext(ctx, "coordinator", "admin-token", "--data-dir", p.DataDir, "--agent", agent)
	issue.Stderr = &stderr
	token, err := issue.Output()
	if err != nil {
		return "", fmt.Errorf("%w: %s", err, strings.TrimSpace(stderr.String()))
	}
	return strings.TrimSpace(string(token)), nil
}

// keepOneToken leaves this pod a single admin token, which others can recognize after its volume is lost.
// After an error, the token of api may be revoked.
func (p *Pod) keepOneToken(ctx context.Context, api *client.Client) error {
	if err := p.revokeFirstToken(ctx, api); err != nil {
		return err
	}
	token, err := p.keeper(api).RefreshPod(ctx, p.Name)
	if token == "" {
		return err
	}
	if _, err := p.saveContext(token); err != nil {
		return err
	}
	return errors.New("the pod's context has a new token")
}

func (p *Pod) revokeFirstToken(ctx context.Context, api *client.Client) error {
	path := filepath.Join(p.DataDir, firstTokenFile)
	text, err := os.ReadFile(path)
	if errors.Is(err, os.ErrNotExist) {
		return nil
	} else if err != nil {
		return err
	}
	id, _, _ := strings.Cut(strings.TrimPrefix(string(text), "sk_"), "_")
	_, err = api.Tokens.RevokeToken(ctx, connect.NewRequest(&skerryv1.RevokeTokenRequest{TokenId: "tk_" + id}))
	if err != nil && connect.CodeOf(err) != connect.CodeNotFound {
		return err
	}
	return os.Remove(path)
}
