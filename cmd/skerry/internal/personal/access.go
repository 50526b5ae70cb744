package personal

import (
	"cmp"
	"context"
	"crypto/sha256"
	"encoding/json"
	"errors"
	"fmt"
	"path/filepath"
	"slices"
	"strings"

	"connectrpc.com/connect"

	"skerry.internal/client"
	provisioner "skerry.internal/internal/adapter/slurm"
	"skerry.internal/internal/base/atomicfile"
	"skerry.internal/internal/base/endpoint"
	"skerry.internal/internal/base/rendezvous"
	"skerry.internal/internal/base/shellword"
	"skerry.internal/internal/format/textfile"
	skerryv1 "skerry.internal/proto/skerry/v1"
)

// Summary describes a cluster that runs. It has no secret.
type Summary struct {
	Dir      string `json:"dir"`
	Host     string `json:"host"`
	Endpoint string `json:"endpoint"`
	Slurm    bool   `json:"slurm"`
	// Pools has the flags that describe each pool's jobs.
	Pools      map[string]string `json:"pools,omitempty"`
	Registries []string          `json:"registries"`
	Hosts      []string          `json:"allowedHosts"`
	// WithoutNamespaces is the runners' network.without_namespaces.
	WithoutNamespaces string `json:"withoutNamespaces,omitempty"`
	// Problem is why the runner with the cluster's data cannot take work.
	Problem string `json:"problem,omitempty"`
}

// Access is all that a client needs, also on another machine.
type Access struct {
	Summary
	AdminToken string `json:"adminToken"`
	AgentToken string `json:"agentToken"`
	CA         []byte `json:"ca"`
}

// contextOf returns the client configuration on a host that has the directory. Unlike a copy of the CA, its CA file follows rotations.
func contextOf(dir, token, file string) client.Config {
	return client.Config{Endpoint: advertised(dir), Token: token,
		CAFile: filepath.Join(dir, "coordinator", "tls", "identity.pem"), ClusterDir: dir, ContextFile: file}
}

// HasOtherCaller reports whether file is another caller's context of a personal cluster, which must not get the admin's token.
// An earlier admin token that Save wrote does not count, because the cluster may have been created again.
func (a *Access) HasOtherCaller(file string) bool {
	old := readContext(file)
	if filepath.Base(file) == agentFile || old.Token == a.AgentToken {
		return true
	}
	if old.Token == "" || old.Token == a.AdminToken || old.AdminMark == rendezvous.MarkAdmin(old.Token) {
		return false
	}
	return old.Dir != "" || slices.Contains(endpoint.CompleteAll(strings.Split(old.Endpoint, ","), true), a.Endpoint)
}

// Save writes the admin's context to file unless that has another caller, and returns the path of the agent's.
// sshHost is empty if this machine has the cluster's directory.
func (a *Access) Save(file, sshHost string) (agentContext string, _ error) {
	admin, agentContext := contextOf(a.Dir, a.AdminToken, file), filepath.Join(a.Dir, agentFile)
	if admin.Endpoint = a.Endpoint; sshHost != "" {
		dir := filepath.Join(filepath.Dir(file), "ssh", fmt.Sprintf("%.6x", sha256.Sum256([]byte(sshHost+"\n"+a.Dir))))
		admin.SSHHost, admin.CAFile, agentContext = sshHost, filepath.Join(dir, "ca.crt"), filepath.Join(dir, agentFile)
		agent := admin
		agent.Token, agent.ContextFile = a.AgentToken, agentContext
		_, err := agent.Save()
		if err := cmp.Or(err, atomicfile.Write(admin.CAFile, a.CA, 0o600)); err != nil {
			return "", err
		}
	}
	if a.HasOtherCaller(file) {
		return agentContext, nil
	}
	admin.ClusterAdmin = true
	return agentContext, save(admin)
}

// saved is the part of a context file that identifies a cluster and a caller.
type saved struct {
	rendezvous.Place
	rendezvous.AdminMark
	Endpoint, Token string
	CAFile          string `json:"ca_file"`
}

func readContext(file string) (s saved) {
	if text, err := textfile.Read(file); err == nil {
		_ = json.Unmarshal(text, &s) // a command that needs the file reports that
	}
	return s
}

// PlaceOf returns the cluster that a context file names, if it is a personal one.
func PlaceOf(contextFile string) rendezvous.Place { return readContext(contextFile).Place }

// save writes a context only if it has changed.
func save(cfg client.Config) error {
	want := saved{Place: rendezvous.Place{Dir: cfg.ClusterDir, Host: cfg.SSHHost}, Endpoint: cfg.Endpoint, Token: cfg.Token, CAFile: cfg.CAFile}
	if cfg.ClusterAdmin {
		want.AdminMark = rendezvous.MarkAdmin(cfg.Token)
	}
	if readContext(cfg.ContextFile) == want {
		return nil
	}
	_, err := cfg.Save()
	return err
}

// AdminContext returns the path of the context file in the cluster's directory.
func (c *Cluster) AdminContext() string { return c.path(adminFile) }

func (c *Cluster) adminToken() string {
	token, _ := textfile.Token(c.path(c.coordinator().data, "admin.token")) // the coordinator writes it at its first start
	return cmp.Or(token, readContext(c.AdminContext()).Token)
}

var errAdminToken = errors.New("the cluster's admin token is not valid")

// connect returns the admin's client if the coordinator responds.
func (c *Cluster) connect(ctx context.Context) (*client.Client, error) {
	api, err := client.New(contextOf(c.Dir, c.adminToken(), ""))
	if err != nil {
		return nil, err
	}
	if _, err = listPools(ctx, api); err == nil {
		return api, nil
	}
	api.Close()
	if data := shellword.Quote(c.path(c.coordinator().data)); connect.CodeOf(err) == connect.CodeUnauthenticated {
		err = fmt.Errorf("%w; replace it with: coordinator admin-token --data-dir %[2]s > %[2]s/admin.token", errAdminToken, data)
	}
	return nil, err
}

// saveContexts issues the agent's token only once, so that a revocation lasts.
func (c *Cluster) saveContexts(ctx context.Context, api *client.Client) error {
	token := readContext(c.path(agentFile)).Token
	if token == "" {
		res, err := api.Tokens.CreateToken(ctx, connect.NewRequest(&skerryv1.CreateTokenRequest{Subject: agentName, Description: "skerry up"}))
		if err != nil {
			return err
		}
		token = res.Msg.Secret
	}
	admin := contextOf(c.Dir, c.adminToken(), c.AdminContext())
	admin.ClusterAdmin = true
	return errors.Join(save(contextOf(c.Dir, token, c.path(agentFile))), save(admin))
}

func (c *Cluster) access(ctx context.Context, api *client.Client) (*Access, error) {
	ca, caErr := api.Joins.GetAuthority(ctx, connect.NewRequest(&skerryv1.GetAuthorityRequest{}))
	runner, runnerErr := c.ownRunner(ctx, api)
	pulling, pullingErr := c.draft(c.runner().config)
	executing, executingErr := c.draft(runnerFile)
	if err := cmp.Or(caErr, runnerErr, pullingErr, executingErr); err != nil {
		return nil, err
	}
	a := &Access{AdminToken: c.adminToken(), AgentToken: readContext(c.path(agentFile)).Token, CA: ca.Msg.GetAuthority().GetAuthorities(),
		Summary: Summary{Dir: c.Dir, Host: c.state.Host, Endpoint: contextOf(c.Dir, "", "").Endpoint, Slurm: c.state.Slurm, Pools: map[string]string{},
			Registries: pulling.Images.Allow, Hosts: executing.Network.Policies[executing.Network.Default].Allow,
			WithoutNamespaces: executing.Network.WithoutNamespaces, Problem: runner.GetLaunchProblem()}}
	if space := SpaceOf(c); space != nil {
		a.Problem = cmp.Or(space.Problem, a.Problem)
	}
	if cfg, err := provisioner.Load(c.path(poolsFile)); err == nil { // a cluster need not have pools
		for name, pool := range cfg.Pools {
			a.Pools[name] = describe(pool)
		}
	}
	return a, nil
}
