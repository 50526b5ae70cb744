package journal

import (
	"context"
	"database/sql"
	"errors"
	"fmt"
	"strconv"

	skerryv1 "skerry.internal/proto/skerry/v1"
)

// The errors of ClusterUIDs.Assign after which the runner chooses a UID itself.
var (
	// ErrNoClusterUIDs means that the cluster is too old to assign UIDs.
	ErrNoClusterUIDs = errors.New("journal: the cluster assigns no uids")
	// ErrClusterNotAsked means that the cluster may have assigned UIDs, but cannot be asked.
	ErrClusterNotAsked = errors.New("journal: the cluster cannot be asked for a uid")
)

// ClusterUIDs gives new agents the UIDs in [First, First+Count) that the cluster assigns.
type ClusterUIDs struct {
	Journal      *Journal
	First, Count uint32
	// Assign calls UIDService.AssignUID.
	Assign func(context.Context, *skerryv1.AssignUIDRequest) (*skerryv1.AssignUIDResponse, error)
}

// Of returns an agent's UID, which never changes, and whether the cluster has assigned it.
// If the cluster has none for a new agent, the agent gets one that the cluster will not assign.
func (c ClusterUIDs) Of(ctx context.Context, agent string) (uid uint32, assigned bool, err error) {
	uid, assigned, err = c.recorded(ctx, agent)
	if !errors.Is(err, sql.ErrNoRows) {
		return uid, assigned, err
	}
	res, err := c.ask(ctx, agent)
	switch {
	case errors.Is(err, ErrNoClusterUIDs):
		res, err = c.lastResponse(ctx, c.First+c.Count)
	case errors.Is(err, ErrClusterNotAsked):
		res, err = c.lastResponse(ctx, c.middle())
	}
	if err == nil {
		err = c.Journal.update(ctx, func(tx *sql.Tx) error { return c.record(tx, agent, res) })
	}
	if err != nil {
		return 0, false, err
	}
	return c.recorded(ctx, agent)
}

// Report notifies the cluster of the UIDs that this runner's agents have, so that it gives them to no others.
func (c ClusterUIDs) Report(ctx context.Context) error {
	_, err := c.ask(ctx, "")
	return err
}

func (c ClusterUIDs) recorded(ctx context.Context, agent string) (uid uint32, assigned bool, err error) {
	err = c.Journal.read.QueryRowContext(ctx, "SELECT uid, uid IN cluster_uids FROM agents WHERE name = ?", agent).Scan(&uid, &assigned)
	return uid, assigned, err
}

// middle ends the part of the range that every runner keeps for its own choices.
func (c ClusterUIDs) middle() uint32 { return c.First + c.Count/2 }

// localEndKey names the setting that has the cluster's last local_end.
func (c ClusterUIDs) localEndKey() string { return fmt.Sprint("local_uids:", c.First) }

func (c ClusterUIDs) ask(ctx context.Context, agent string) (*skerryv1.AssignUIDResponse, error) {
	req := &skerryv1.AssignUIDRequest{Agent: agent, First: c.First, End: c.First + c.Count}
	err := c.Journal.read.QueryRowContext(ctx, "SELECT coalesce(max(uid) + 1, ?1) FROM agents WHERE uid >= ?1 AND uid < ?2 AND uid NOT IN cluster_uids",
		c.middle(), req.End).Scan(&req.LocalEnd)
	if err != nil {
		return nil, err
	}
	err = c.Journal.read.QueryRowContext(ctx, "SELECT coalesce(min(uid), 0) FROM cluster_uids WHERE uid >= ? AND uid < ?", req.LocalEnd, req.End).Scan(&req.LowestAssigned)
	if err != nil {
		return nil, err
	}
	res, err := c.Assign(ctx, req)
	if err != nil {
		return nil, err
	}
	last, err := c.lastResponse(ctx, 0)
	if err == nil && last.GetLocalEnd() != res.GetLocalEnd() {
		err = c.Journal.SetMeta(ctx, map[string]string{c.localEndKey(): fmt.Sprint(res.GetLocalEnd())})
	}
	return res, err
}

// lastResponse has no UID, and the cluster's last local_end, which stays valid. If there is none, it has otherwise.
func (c ClusterUIDs) lastResponse(ctx context.Context, otherwise uint32) (*skerryv1.AssignUIDResponse, error) {
	text, err := c.Journal.Meta(ctx, c.localEndKey())
	if err != nil || text == "" {
		return &skerryv1.AssignUIDResponse{LocalEnd: otherwise}, err
	}
	end, err := strconv.ParseUint(text, 10, 32)
	return &skerryv1.AssignUIDResponse{LocalEnd: uint32(end)}, err
}

// record gives an agent the cluster's UID if that is usable here, or else the lowest free one below the response's local_end.
func (c ClusterUIDs) record(tx *sql.Tx, agent string, res *skerryv1.AssignUIDResponse) error {
	uid, end := res.GetUid(), c.First+c.Count
	var known, taken bool
	err := tx.QueryRow("SELECT EXISTS (SELECT 1 FROM agents WHERE name = ?), EXISTS (SELECT 1 FROM agents WHERE uid = ?)", agent, uid).Scan(&known, &taken)
	if err != nil || known { // a concurrent call has recorded it
		return err
	}
	if inRange := c.First <= uid && uid < end; inRange && !taken {
		_, err = tx.Exec("INSERT INTO cluster_uids (uid) VALUES (?)", uid)
	} else {
		uid, err = freeUID(tx, c.First, max(min(res.GetLocalEnd(), end), c.First)-c.First)
	}
	if errors.Is(err, ErrNoUID) {
		return fmt.Errorf("%w: all %d uids from %d are taken; double agent_uids.count on every runner", ErrNoUID, c.Count, c.First)
	}
	if err == nil {
		_, err = tx.Exec("INSERT INTO agents (name, uid) VALUES (?, ?)", agent, uid)
	}
	return err
}
