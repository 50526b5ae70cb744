package state

import (
	"github.com/hashicorp/go-memdb"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/reflect/protoreflect"

	raftlogv1 "skerry.internal/proto/skerry/raftlog/v1"
)

// Indexes. The primary index of each table is called "id", as memdb wants.
const (
	indexID     = "id"
	indexNumber = "number"
	// By agent and runner; an agent's workspaces stand next to each other.
	indexPair   = "pair"
	indexRunner = "runner"
)

// metaRow is the one row of tableMeta.
type metaRow struct {
	Key    string
	Header *raftlogv1.SnapshotHeader
}

const metaKey = "cluster"

// table describes a table of the state.
type table struct {
	name string
	// record is the field of SnapshotRecord that holds a row.
	record protoreflect.Name
	// parts are those whose waiters a change wakes.
	parts touched
	keep  keep
	// check, if set, validates a row of a snapshot against those before it.
	check func(Reader, proto.Message) error
	// indexes starts with the primary one, whose indexer is a primaryIndexer.
	indexes indexes
}

type indexes []*memdb.IndexSchema

// keep says when the present rows replace those of a restored backup.
type keep int

const (
	// inSameCluster is for rows that describe what runners have, which a restore does not change.
	inSameCluster keep = iota + 1
	// always is for rows that describe the cluster itself.
	always
)

func checking[Row proto.Message](check func(Reader, Row) error) func(Reader, proto.Message) error {
	return func(r Reader, row proto.Message) error { return check(r, row.(Row)) }
}

var tableByName, tableByRecord = func() (map[string]*table, map[protoreflect.Name]*table) {
	byName, byRecord := map[string]*table{}, map[protoreflect.Name]*table{}
	for _, t := range tables {
		byName[t.name], byRecord[t.record] = &t, &t
	}
	return byName, byRecord
}()

// newDB makes empty tables. replicates: workspaces without a policy of their own
// are to be replicated.
func newDB(replicates bool) *memdb.MemDB {
	schema := &memdb.DBSchema{Tables: map[string]*memdb.TableSchema{}}
	meta := table{name: tableMeta, indexes: indexes{byID(func(m *metaRow) string { return m.Key })}}
	for _, t := range append([]table{meta}, tables...) {
		schema.Tables[t.name] = &memdb.TableSchema{Name: t.name, Indexes: map[string]*memdb.IndexSchema{}}
		for _, index := range t.indexes {
			schema.Tables[t.name].Indexes[index.Name] = index
		}
	}
	schema.Tables[tableWorkspaces].Indexes[indexBehind] = behindIndex(replicates)
	db, err := memdb.NewMemDB(schema)
	if err != nil {
		// Only a mistake in the descriptors can do this.
		panic("state: schema: " + err.Error())
	}
	// A snapshot of it, because memdb's own tables tell watchers of single records,
	// of whom there are none: a batch that changes more than 8,192 nodes of an index
	// then compares the whole index with what it was, tenths of a second at 10,000
	// runners. A snapshot does not, and is written to all the same.
	return db.Snapshot()
}
