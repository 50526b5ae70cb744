package state

import (
	"cmp"
	"slices"
	"strings"

	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/types/known/timestamppb"

	"skerry.internal/proto/problem"
	raftlogv1 "skerry.internal/proto/skerry/raftlog/v1"
)

const (
	indexKind     = "kind"
	indexAnyScope = "kind_in_any_scope"
	// maxRecords limits the records of one kind in one scope.
	maxRecords = 10_000
)

func lapsed(r *raftlogv1.Record, now *timestamppb.Timestamp) bool {
	return r.GetExpires() != nil && !now.AsTime().Before(r.GetExpires().AsTime())
}

// Records lists the unexpired records of a kind by name. A name selects one.
func (r Reader) Records(scope, kind, name string, now *timestamppb.Timestamp) []*raftlogv1.Record {
	index, key := indexKind, []any{scope, kind}
	if name != "" {
		index, key = indexID, append(key, name)
	}
	return slices.DeleteFunc(all[raftlogv1.Record](r.txn, tableRecords, index, key...), func(r *raftlogv1.Record) bool { return lapsed(r, now) })
}

// RecordsOfKind lists the records of a kind in all scopes, including those that have expired.
func (r Reader) RecordsOfKind(kind string) []*raftlogv1.Record {
	return all[raftlogv1.Record](r.txn, tableRecords, indexAnyScope, kind)
}

// putRecord also removes the expired records of the same scope and kind.
func (p processor) putRecord(cmd *raftlogv1.Command, op *raftlogv1.PutRecord) *raftlogv1.Answer {
	r := proto.CloneOf(op.GetRecord())
	if key := []string{r.GetScope(), r.GetKind(), r.GetName()}; slices.Contains(key, "") || strings.ContainsRune(strings.Join(key, r.GetAgent()), 0) {
		return refuse(problem.InvalidArgument, "name", "a record needs a scope, a kind and a name, without NUL bytes")
	}
	var old *raftlogv1.Record
	others := 0
	for _, known := range all[raftlogv1.Record](p.txn, tableRecords, indexKind, r.Scope, r.Kind) {
		switch {
		case lapsed(known, cmd.GetTime()):
			p.remove(tableRecords, known)
		case known.Name == r.Name:
			old = known
		default:
			others++
		}
	}
	switch {
	case op.IfVersion != nil && op.GetIfVersion() != uint64(old.GetVersion()):
		return refuse(problem.VersionConflict, "", "the %s was changed concurrently", r.Kind)
	case len(r.Value) == 0:
		if old != nil {
			p.remove(tableRecords, old)
		}
		return counted(0)
	case others >= maxRecords:
		return refuse(problem.LimitExceeded, "", "the limit of %d %s records is reached", maxRecords, r.Kind)
	}
	r.Version, r.Created, r.Updated = old.GetVersion()+1, cmp.Or(old.GetCreated(), cmd.GetTime()), cmd.GetTime()
	p.put(tableRecords, r)
	return counted(int(r.Version))
}
