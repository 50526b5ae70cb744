package sciencediscovery

import (
	"cmp"
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"io/fs"
	"slices"
	"strconv"
	"strings"
	"sync"

	bolt "go.etcd.io/bbolt"

	"skerry.internal/client"
	"skerry.internal/internal/base/lazyre"
	skerryv1 "skerry.internal/proto/skerry/v1"
)

// An agent has at most 100 children and 1000 descendants, so the workspaces'
// agents are arranged in groups.
const (
	groupSize     = 90
	maxWorkspaces = 10 * groupSize
)

const (
	rosterTable table[roster] = "roster"
	rosterKey                 = "roster"
	secretTable table[string] = "secrets" // by root token and agent
)

var keyPattern = lazyre.New(`^[A-Za-z0-9._/-]{1,500}$`)

// roster assigns workspace keys to agents, which are numbered by their slot.
type roster struct {
	Agent string
	// Instance keeps the agents of two data directories apart.
	Instance string
	Keys     []string
	// Emptied lists the slots that were deleted and not used since, oldest first.
	Emptied []int
}

// assign returns a key's slot. At the limit, it reuses that of a deleted workspace.
func (r *roster) assign(key string) (int, error) {
	slot := slices.Index(r.Keys, key)
	switch {
	case slot >= 0:
	case len(r.Keys) < maxWorkspaces:
		slot, r.Keys = len(r.Keys), append(r.Keys, key)
	case len(r.Emptied) > 0:
		slot = r.Emptied[0]
		r.Keys[slot] = key
	default:
		return 0, fmt.Errorf("the listener has %d workspaces; delete some, or start another listener with its own agent", maxWorkspaces)
	}
	r.Emptied = slices.DeleteFunc(r.Emptied, func(s int) bool { return s == slot })
	return slot, nil
}

// agents creates and caches the client of each workspace.
type agents struct {
	root     *client.Client
	token    *skerryv1.Token
	instance string
	cfg      client.Config
	db       *bolt.DB
	minting  sync.Mutex
	clients  sync.Map // agent name to *client.Client

	assigning sync.Mutex
	uses      [maxWorkspaces]int
}

func newAgents(ctx context.Context, cfg client.Config, db *bolt.DB) (*agents, error) {
	root, err := client.New(cfg)
	if err != nil {
		return nil, err
	}
	own, err := call(ctx, root.Tokens.GetOwnToken, &skerryv1.GetOwnTokenRequest{})
	if err != nil {
		return nil, err
	}
	family, err := call(ctx, root.Agents.ListAgents, &skerryv1.ListAgentsRequest{})
	if err != nil {
		return nil, err
	}
	name := own.Token.GetSubject()
	if own.Token.GetRole() != skerryv1.RoleAgent || slices.ContainsFunc(family.Agents, func(a *skerryv1.Agent) bool { return a.Name == name && a.Parent != "" }) {
		return nil, errors.New("the listener needs the token of a top-level agent; set SKERRY_TOKEN to one from: skerry token create --agent sciencediscovery")
	}
	r, err := rosterTable.update(db, rosterKey, func(r *roster) error {
		if r.Agent != "" && r.Agent != name {
			return fmt.Errorf("the data directory belongs to agent %q; use its token, or another directory", r.Agent)
		}
		r.Agent, r.Instance = name, cmp.Or(r.Instance, strings.ToLower(rand.Text()[:8]))
		return nil
	})
	return &agents{root: root, token: own.Token, instance: r.Instance, cfg: cfg, db: db}, err
}

func (a *agents) close() {
	a.root.Close()
	for _, c := range a.clients.Range {
		c.(*client.Client).Close()
	}
}

func checkKey(key string) error {
	if !keyPattern.MatchString(key) || !fs.ValidPath(key) || key == "." {
		return errors.New("the workspace key must have at most 500 characters, in slash-separated segments of A-Z a-z 0-9 . _ -")
	}
	return nil
}

// slot also returns how many requests have named it.
func (a *agents) slot(key string) (slot, use int, err error) {
	if err := checkKey(key); err != nil {
		return 0, 0, err
	}
	a.assigning.Lock()
	defer a.assigning.Unlock()
	r, err := rosterTable.get(a.db, rosterKey)
	if slot = slices.Index(r.Keys, key); err == nil && (slot < 0 || slices.Contains(r.Emptied, slot)) {
		_, err = rosterTable.update(a.db, rosterKey, func(r *roster) (err error) { slot, err = r.assign(key); return err })
	}
	if err != nil {
		return 0, 0, err
	}
	a.uses[slot]++
	return slot, a.uses[slot], nil
}

// release allows the reuse of an emptied workspace, unless a later request has named it.
func (a *agents) release(w workspace) error {
	a.assigning.Lock()
	defer a.assigning.Unlock()
	if a.uses[w.slot] != w.use {
		return nil
	}
	_, err := rosterTable.update(a.db, rosterKey, func(r *roster) error { r.Emptied = append(r.Emptied, w.slot); return nil })
	return err
}

// workspace is the agent of a workspace key.
type workspace struct {
	*client.Client
	slot, use int
}

func (a *agents) of(ctx context.Context, key string) (w workspace, err error) {
	if w.slot, w.use, err = a.slot(key); err == nil {
		w.Client, err = a.at(ctx, w.slot)
	}
	return w, err
}

func (a *agents) at(ctx context.Context, slot int) (*client.Client, error) {
	prefix := fmt.Sprintf("%.40s-%s-", a.token.Subject, a.instance)
	group, err := a.child(ctx, a.root, prefix+"group"+strconv.Itoa(slot/groupSize))
	if err != nil {
		return nil, err
	}
	return a.child(ctx, group, prefix+strconv.Itoa(slot))
}

func (a *agents) child(ctx context.Context, parent *client.Client, name string) (*client.Client, error) {
	if c, ok := a.clients.Load(name); ok {
		return c.(*client.Client), nil
	}
	cfg := a.cfg
	var err error
	if cfg.Token, err = a.secret(ctx, parent, name); err != nil {
		return nil, err
	}
	made, err := client.New(cfg)
	if err != nil {
		return nil, err
	}
	c, _ := a.clients.LoadOrStore(name, made)
	return c.(*client.Client), nil
}

// secret creates one token per agent, and another after the root token is replaced.
func (a *agents) secret(ctx context.Context, parent *client.Client, name string) (string, error) {
	a.minting.Lock()
	defer a.minting.Unlock()
	key := a.token.Id + "/" + name
	if secret, err := secretTable.get(a.db, key); secret != "" || err != nil {
		return secret, err
	}
	res, err := call(ctx, parent.Tokens.CreateToken, &skerryv1.CreateTokenRequest{Subject: name, NetworkPolicies: a.token.NetworkPolicies})
	if err != nil {
		return "", err
	}
	return res.Secret, secretTable.put(a.db, key, res.Secret)
}

// runnerOf returns the runner of an agent's workspace, which it creates if necessary.
func runnerOf(ctx context.Context, api *client.Client) (string, error) {
	if _, err := call(ctx, api.Files.ListFiles, &skerryv1.ListFilesRequest{Limit: 1}); err != nil {
		return "", err
	}
	res, err := call(ctx, api.Runners.ExplainPlacement, &skerryv1.ExplainPlacementRequest{})
	return res.GetCurrent(), err
}
