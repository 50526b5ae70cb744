package state

import (
	"bufio"
	"errors"
	"fmt"
	"io"

	"github.com/hashicorp/go-memdb"
	"google.golang.org/protobuf/encoding/protodelim"
	"google.golang.org/protobuf/encoding/protowire"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/reflect/protoreflect"

	raftlogv1 "skerry.internal/proto/skerry/raftlog/v1"
)

// Version of the snapshot form. A reader refuses a newer one, and reads older
// ones. Version 2 has members and what else a cluster brought.
const Version = 2

// maxRecord bounds one record of a snapshot, in bytes.
const maxRecord = 4 << 20

// ErrSnapshot is wrapped by every refusal of Restore.
var ErrSnapshot = errors.New("snapshot cannot be restored")

// Snapshot is the state at one instant. Taking it costs nothing and blocks
// nobody, since the tables are immutable trees.
type Snapshot struct {
	txn     *memdb.Txn
	applied []*raftlogv1.Applied
}

// Snapshot captures the state. It must not run beside Apply; Raft sees to that.
func (s *State) Snapshot() *Snapshot {
	return &Snapshot{txn: s.Read().txn, applied: s.memory.snapshot()}
}

// WriteTo streams the snapshot as length-delimited SnapshotRecords, a header
// first. Equal states give equal bytes.
func (s *Snapshot) WriteTo(w io.Writer) (int64, error) {
	out := &recordWriter{w: bufio.NewWriterSize(w, 256<<10)}
	header := processor{Reader: Reader{txn: s.txn}}.cluster()
	header.Version = Version
	out.write(recordNumber("header"), header)
	for _, t := range tables {
		field := recordNumber(t.record)
		for row := range rows[proto.Message](s.txn.Get(t.name, indexID)) {
			out.write(field, row)
		}
	}
	applied := recordNumber("applied")
	for _, v := range s.applied {
		out.write(applied, v)
	}
	return out.finish()
}

func recordNumber(name protoreflect.Name) protowire.Number {
	return snapshotRecord().Fields().ByName(name).Number()
}

// recordWriter keeps the first error, so that callers check once.
type recordWriter struct {
	w   *bufio.Writer
	n   int64
	err error
	// Used again for each record: a large state has millions.
	head, raw []byte
}

// write writes a SnapshotRecord that has row in one field, without building it.
func (r *recordWriter) write(field protowire.Number, row proto.Message) {
	if r.err != nil {
		return
	}
	if r.raw, r.err = (proto.MarshalOptions{Deterministic: true}).MarshalAppend(r.raw[:0], row); r.err != nil {
		return
	}
	r.head = protowire.AppendVarint(r.head[:0], uint64(protowire.SizeTag(field)+protowire.SizeBytes(len(r.raw))))
	r.head = protowire.AppendVarint(protowire.AppendTag(r.head, field, protowire.BytesType), uint64(len(r.raw)))
	for _, part := range [][]byte{r.head, r.raw} {
		n, err := r.w.Write(part)
		r.n, r.err = r.n+int64(n), errors.Join(r.err, err)
	}
}

func (r *recordWriter) finish() (int64, error) {
	if r.err == nil {
		r.err = r.w.Flush()
	}
	if r.err != nil {
		return r.n, fmt.Errorf("write snapshot: %w", r.err)
	}
	return r.n, nil
}

// Restore replaces the state by a snapshot. After an error the state is as it
// was. Completeness of the stream is the snapshot store's to check (it keeps a CRC).
func (s *State) Restore(r io.Reader) error {
	db, remembered := newDB(s.replicates), newMemory()
	txn := db.Txn(true)
	defer txn.Abort()
	in := bufio.NewReaderSize(r, 256<<10)
	for n := 0; ; n++ {
		record := &raftlogv1.SnapshotRecord{}
		err := protodelim.UnmarshalOptions{MaxSize: maxRecord}.UnmarshalFrom(in, record)
		if errors.Is(err, io.EOF) && n > 0 {
			break
		}
		if err == nil {
			err = load(txn, remembered, record, n == 0)
		}
		if err != nil {
			return fmt.Errorf("%w: record %d: %w", ErrSnapshot, n, err)
		}
	}
	txn.Commit()
	s.db.Store(db)
	s.memory = remembered
	s.notify(everything())
	return nil
}

func load(txn *memdb.Txn, remembered *memory, record *raftlogv1.SnapshotRecord, first bool) error {
	switch name, row := unwrap(record.GetRecord()); {
	case first != (name == "header"):
		return errors.New("the header must be the first record, and only that")
	case first:
		return loadHeader(txn, record.GetHeader())
	case name == "applied":
		return remembered.load(record.GetApplied())
	case row == nil:
		return errors.New("unknown record type; upgrade this coordinator")
	default:
		return tableByRecord[name].load(txn, row)
	}
}

func loadHeader(txn *memdb.Txn, header *raftlogv1.SnapshotHeader) error {
	if header.GetVersion() == 0 || header.GetVersion() > Version {
		return fmt.Errorf("snapshot version %d, this program reads up to %d; install a newer one", header.GetVersion(), Version)
	}
	if header.GetCommandVersion() > HighestCommand {
		return fmt.Errorf("the cluster uses command version %d, but this program supports only up to %d; install a newer one", header.GetCommandVersion(), HighestCommand)
	}
	if header.GetNextRunnerNumber() == 0 {
		return errors.New("header has no next runner number")
	}
	return txn.Insert(tableMeta, &metaRow{Key: metaKey, Header: header})
}

// load inserts a row of a snapshot. It refuses a second one with the same id.
func (t *table) load(txn *memdb.Txn, row proto.Message) error {
	if t.check != nil {
		if err := t.check(Reader{txn: txn}, row); err != nil {
			return err
		}
	}
	id := t.indexes[0].Indexer.(primaryIndexer).argsOf(row)
	old, err := txn.First(t.name, indexID, id...)
	if err != nil {
		return err
	}
	if old != nil {
		return fmt.Errorf("two records %v in %s", id, t.name)
	}
	return txn.Insert(t.name, row)
}
