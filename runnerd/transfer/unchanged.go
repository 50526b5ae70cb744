package transfer

import (
	"encoding/binary"
	"errors"

	"google.golang.org/protobuf/encoding/protowire"

	"skerry.internal/cas"
	skerryv1 "skerry.internal/proto/skerry/v1"
	"skerry.internal/runnerd/journal"
	"skerry.internal/runnerd/workspace"
)

// idleTarget returns the target and its current tree, or nil if the transfer would
// have to wait. An earlier writer may change any file, so the batches compare instead.
func (j *job) idleTarget() (*workspace.Workspace, *treeReader) {
	w, err := j.m.workspaces.Get(j.m.ctx, j.spec.GetWorkspace(), j.spec.GetAgent(), j.spec.GetEpoch())
	if err != nil {
		return nil, nil
	}
	ticket, err := w.Enqueue(workspace.Claim{Access: workspace.Ordered, Owner: "transfer " + j.id})
	if err != nil {
		return nil, nil
	}
	defer ticket.Release()
	lock := w.LockCommits()
	defer lock.Release()
	if !admitted(ticket) || !admitted(lock) || w.Writable() != nil || w.CatchUp(j.m.ctx) != nil {
		return nil, nil
	}
	return w, newTreeReader(j.m.store, w.Head().Tree)
}

func admitted(t *workspace.Ticket) bool {
	select {
	case <-t.Admitted():
		return true
	default:
		return false
	}
}

const (
	// typeRun marks a journal row that stands for consecutive unchanged entries.
	// Seq is the last one's, Size is their number, and Path has their encoding.
	typeRun = "run"
	// runBytes is the size at which a run ends, so that its row needs no overflow page.
	runBytes = 800
)

// run encodes entries. Each has its type, its size, the length of the prefix that it
// shares with the previous path, and the rest of its path.
type run struct {
	data       []byte
	path       string
	count, seq int64
}

func (r *run) add(f journal.TransferFile, kind cas.EntryType) {
	shared := 0
	for shared < min(len(r.path), len(f.Path)) && r.path[shared] == f.Path[shared] {
		shared++
	}
	for _, v := range [...]uint64{uint64(kind), uint64(f.Size), uint64(shared)} {
		r.data = binary.AppendUvarint(r.data, v)
	}
	r.data = protowire.AppendString(r.data, f.Path[shared:])
	r.path, r.seq, r.count = f.Path, f.Seq, r.count+1
}

// end appends the run to rows, unless it is empty, and starts another.
func (r *run) end(rows []journal.TransferFile) []journal.TransferFile {
	if r.count > 0 {
		rows = append(rows, journal.TransferFile{Seq: r.seq, Type: typeRun, Size: r.count, Path: string(r.data), State: skerryv1.StateCompleted})
	}
	*r = run{data: r.data[:0]}
	return rows
}

var errBadRun = errors.New("the journal has a damaged list of unchanged files")

// unpack returns the first limit files of rows that follow the position after.
func unpack(rows []journal.TransferFile, after int64, limit int) (files []journal.TransferFile, err error) {
	for i := 0; i < len(rows) && len(files) < limit && err == nil; i++ {
		if rows[i].Type == typeRun {
			files, err = appendRun(files, rows[i], after)
		} else {
			files = append(files, rows[i])
		}
	}
	return files[:min(limit, len(files))], err
}

func appendRun(files []journal.TransferFile, row journal.TransferFile, after int64) ([]journal.TransferFile, error) {
	f := journal.TransferFile{Seq: row.Seq - row.Size, State: row.State}
	for data := []byte(row.Path); len(data) > 0; {
		var kind, size, shared uint64
		for _, field := range []*uint64{&kind, &size, &shared} {
			v, n := binary.Uvarint(data)
			if n <= 0 {
				return nil, errBadRun
			}
			*field, data = v, data[n:]
		}
		rest, n := protowire.ConsumeString(data)
		if n < 0 || shared > uint64(len(f.Path)) {
			return nil, errBadRun
		}
		data = data[n:]
		f.Seq, f.Type, f.Size, f.Path = f.Seq+1, cas.EntryType(kind).String(), int64(size), f.Path[:shared]+rest
		if f.Seq > after {
			files = append(files, f)
		}
	}
	return files, nil
}
