package transfer

import (
	"bytes"
	"context"
	"crypto/ed25519"
	"crypto/rand"
	"fmt"
	"log/slog"
	"time"

	"connectrpc.com/connect"

	"skerry.internal/coordinator/internal/base/statestore"
	"skerry.internal/coordinator/internal/base/task"
	"skerry.internal/coordinator/internal/fleet/links"
	"skerry.internal/proto/grant"
	"skerry.internal/proto/problem"
	raftlogv1 "skerry.internal/proto/skerry/raftlog/v1"
	skerryv1 "skerry.internal/proto/skerry/v1"
)

const (
	// grantLife bounds what a runner can read after the leader is gone.
	grantLife = time.Hour
	// grantKeyLife is after how long another key signs; grants of the ones before
	// stay valid until they end.
	grantKeyLife = 30 * 24 * time.Hour
	tellTimeout  = 10 * time.Second
)

// Grants signs the grants that let one runner read from another.
type Grants struct {
	Store  statestore.Store
	Links  links.Directory
	Logger *slog.Logger
}

// KeepGrantKeys is a leader's task: it makes the key that signs grants, replaces
// it when it is old, and tells the runners.
func (g *Grants) KeepGrantKeys(ctx context.Context) {
	for {
		changed := g.Store.Changed()
		if err := g.renewGrantKey(ctx, g.Store.Now()); err != nil && ctx.Err() == nil {
			g.Logger.WarnContext(ctx, "grant key not made", "error", err)
		}
		for _, l := range g.Links.All() {
			if err := g.TellKeys(ctx, l); err != nil && ctx.Err() == nil {
				g.Logger.WarnContext(ctx, "grant keys not told", "runner", l.Name, "error", err)
			}
		}
		if !task.WaitChange(ctx, changed) {
			return
		}
	}
}

func (g *Grants) renewGrantKey(ctx context.Context, now time.Time) error {
	keys := g.Store.Read().GrantKeys()
	if len(keys) > 0 && now.Sub(keys[0].GetCreated().AsTime()) < grantKeyLife {
		return nil
	}
	return g.addGrantKey(ctx, len(keys) == 0)
}

func (g *Grants) addGrantKey(ctx context.Context, first bool) error {
	public, private, err := ed25519.GenerateKey(rand.Reader)
	if err != nil {
		return err
	}
	_, err = g.Store.Apply(ctx, &raftlogv1.Command{Op: &raftlogv1.Command_AddGrantKey{AddGrantKey: &raftlogv1.AddGrantKey{
		First: first, Key: &raftlogv1.GrantKey{Seed: private.Seed(), Public: public}}}})
	return err
}

// SignGrant allows one runner to read one tree of another for a while.
func (g *Grants) SignGrant(root, source, audience string) (string, error) {
	keys := g.Store.Read().GrantKeys()
	if len(keys) == 0 {
		return "", problem.New(connect.CodeUnavailable, problem.NotLeader, "repeat the call", "the coordinator is not ready to grant transfers yet").Retry()
	}
	token, err := grant.Sign(ed25519.NewKeyFromSeed(keys[0].GetSeed()), root, source, audience, g.Store.Now(), grantLife)
	if err != nil {
		return "", fmt.Errorf("sign grant: %w", err)
	}
	return token, nil
}

// TellKeys tells a runner whose grants to take, unless it was told.
func (g *Grants) TellKeys(ctx context.Context, l *links.Link) error {
	req := &skerryv1.SetGrantKeysRequest{}
	for _, k := range g.Store.Read().GrantKeys() {
		req.Keys = append(req.Keys, k.GetPublic())
	}
	text := string(bytes.Join(req.GetKeys(), nil))
	if told := l.KeysTold.Load(); len(req.GetKeys()) == 0 || (told != nil && *told == text) {
		return nil
	}
	ctx, cancel := context.WithTimeout(ctx, tellTimeout)
	defer cancel()
	_, err := l.Transfers.SetGrantKeys(ctx, connect.NewRequest(req))
	if err != nil && connect.CodeOf(err) != connect.CodeUnimplemented { // an older runner has no transfers
		return err
	}
	l.KeysTold.Store(&text)
	return nil
}
