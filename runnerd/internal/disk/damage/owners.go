package damage

import (
	"context"
	"errors"
	"slices"
	"strings"

	"skerry.internal/cas"
	"skerry.internal/proto/ids"
	skerryv1 "skerry.internal/proto/skerry/v1"
	"skerry.internal/runnerd/environments"
	"skerry.internal/runnerd/internal/files/bundle"
	"skerry.internal/runnerd/internal/image/imagestore"
	"skerry.internal/runnerd/journal"
	"skerry.internal/runnerd/workspace"
)

// Owners maps the store's heads, pins and leases to what the coordinator knows them as.
type Owners struct {
	Journal    *journal.Journal
	Workspaces *workspace.Manager
	Images     *imagestore.Store
	// Prefixes is nil if the runner has no environments.
	Prefixes *environments.Prefixes
}

func isRevision(head string) bool {
	_, err := ids.Parse(ids.Revision, head)
	return err == nil
}

// directory returns where a head's files may be, or "".
func (o Owners) directory(head string) string {
	if w := o.Workspaces.Open(head); w != nil {
		return w.Tree()
	}
	if o.Prefixes != nil && isRevision(head) {
		return o.Prefixes.Path(head)
	}
	return ""
}

var pinKinds = map[string]string{"bundle": skerryv1.CopyReplica, "replica": skerryv1.CopyReplica, "fork-out": skerryv1.CopyFork, "artifact": skerryv1.CopyArtifact, "image": skerryv1.CopyImage}

func (o Owners) copies(ctx context.Context, store *cas.Store, roots []cas.DamagedRoot) (all []*skerryv1.DamagedCopy, err error) {
	for _, root := range roots {
		c := &skerryv1.DamagedCopy{Kind: skerryv1.CopyOther, Id: root.Name, What: "its content"}
		prefix, id, _ := strings.Cut(root.Name, ":")
		switch {
		case !root.Head && pinKinds[prefix] != "":
			c.Kind, c.Id = pinKinds[prefix], id
		case !root.Head:
		case strings.HasPrefix(root.Name, string(ids.RankCopy)+"_"): // it is temporary
		case isRevision(root.Name):
			if err := o.attributeRevision(ctx, c); err != nil {
				return nil, err
			}
		case root.HistoryOnly:
			c.Kind, c.HistoryOnly, c.What = skerryv1.CopyWorkspace, true, "an older snapshot"
		default:
			c.Kind, c.What = skerryv1.CopyWorkspace, "its latest snapshot"
		}
		all = append(all, c)
		if c.GetKind() != skerryv1.CopyWorkspace || c.GetHistoryOnly() {
			continue
		}
		// Without a bundle, the runner's own copy serves as the replica, as at a pool's home.
		if _, err := store.PinnedTree(ctx, bundle.Pin(c.GetId())); errors.Is(err, cas.ErrNotFound) {
			all = append(all, &skerryv1.DamagedCopy{Kind: skerryv1.CopyReplica, Id: c.GetId(), What: c.GetWhat()})
		}
	}
	return all, nil
}

// attributeRevision makes a revision's damage that of the workspace or branch that it moves with.
func (o Owners) attributeRevision(ctx context.Context, c *skerryv1.DamagedCopy) error {
	records := environments.Records{Journal: o.Journal}
	rev, revErr := records.Revision(ctx, c.GetId())
	env, envErr := records.Environment(ctx, rev.Environment)
	if revErr != nil || envErr != nil || env.Shared {
		return ctx.Err() // a deleted or shared one belongs to no workspace
	}
	workspaces, err := o.Journal.Workspaces(ctx)
	i := slices.IndexFunc(workspaces, func(r journal.Workspace) bool {
		w := o.Workspaces.Open(r.ID)
		return w != nil && w.Agent == env.Agent && (env.Branch == "" && !w.Fenced() || env.Branch == w.BranchName())
	})
	switch {
	case i >= 0:
		c.Kind, c.Id = skerryv1.CopyWorkspace, workspaces[i].ID
	case env.Branch != "":
		c.Kind, c.Id = skerryv1.CopyWorkspace, env.Branch
	}
	c.What = "environment " + env.ID
	return err
}
