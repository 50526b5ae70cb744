package records

import (
	"cmp"
	"context"
	"strings"

	"google.golang.org/protobuf/types/known/timestamppb"

	"skerry.internal/coordinator/internal/access/auth"
	"skerry.internal/coordinator/internal/base/statestore"
	"skerry.internal/proto/problem"
	raftlogv1 "skerry.internal/proto/skerry/raftlog/v1"
)

// Cluster is the scope of records that belong to no agent or project.
const Cluster = "cluster"

// Agent returns the scope of an agent's private records.
func Agent(name string) string { return "agent/" + name }

// Project returns the scope of a project's shared records.
func Project(name string) string { return "project/" + name }

// Table reads and writes records. Its callers check access.
type Table struct {
	Store statestore.Store
	Quota *auth.Quota
}

// List returns the records of a kind, or the one with a name. Do not change them.
func (t Table) List(scope, kind, name string) []*raftlogv1.Record {
	if kind == "" || strings.ContainsRune(scope+kind+name, 0) {
		return nil
	}
	return t.Store.Read().Records(scope, kind, name, timestamppb.New(t.Store.Now()))
}

// Put stores a record and returns its version. An empty value deletes it. If ifVersion
// is set, the stored record must have that version, where 0 means absent.
func (t Table) Put(ctx context.Context, r *raftlogv1.Record, ifVersion *uint64) (uint64, error) {
	switch {
	case len(r.Name) > 256:
		return 0, problem.Limit("name", "256 bytes", "shorten it")
	case len(r.Value) > 96<<10:
		return 0, problem.Limit("", "96 KiB per "+r.Kind, "shorten it")
	case len(r.Value) > 0:
		if err := t.Quota.MakeRoom(auth.Caller(ctx), r); err != nil {
			return 0, err
		}
	}
	r.Agent = cmp.Or(r.Agent, auth.Caller(ctx).Subject)
	answer, err := t.Store.Apply(ctx, &raftlogv1.Command{Op: &raftlogv1.Command_PutRecord{PutRecord: &raftlogv1.PutRecord{Record: r, IfVersion: ifVersion}}})
	return uint64(answer.GetCounted().GetChanged()), err
}
