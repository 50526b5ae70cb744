package consensus

import (
	"bytes"
	"context"
	"crypto/rand"
	"crypto/sha256"
	"errors"
	"fmt"
	"hash"
	"io"
	"log/slog"
	"os"
	"path/filepath"
	"strings"
	"time"

	"connectrpc.com/connect"
	"github.com/hashicorp/raft"
	"google.golang.org/protobuf/types/known/timestamppb"

	"skerry.internal/coordinator/internal/base/rpcerr"
	"skerry.internal/coordinator/state"
	"skerry.internal/internal/api/backupwire"
	"skerry.internal/proto/problem"
	skerryv1 "skerry.internal/proto/skerry/v1"
)

const (
	// Bytes of a snapshot in one message.
	backupChunk = 256 << 10
	// Bytes that a snapshot to restore may have.
	maxBackup      = 16 << 30
	restoreTimeout = 10 * time.Minute
)

// Backups saves and restores snapshots of the replicated state.
type Backups struct {
	Node      *Node
	Logger    *slog.Logger
	Version   string
	DataDir   string
	Restoring func() // lets tests interrupt a restore; may be nil
	// CallerToken returns the id of the token with which a call was made.
	CallerToken func(context.Context) string
}

// SaveSnapshot implements ClusterServiceHandler.
func (b *Backups) SaveSnapshot(ctx context.Context, _ *connect.Request[skerryv1.SaveSnapshotRequest], out *connect.ServerStream[skerryv1.SaveSnapshotResponse]) error {
	info, data, err := b.Open(ctx)
	if err != nil {
		return err
	}
	defer func() { _ = data.Close() }()
	if err := out.Send(&skerryv1.SaveSnapshotResponse{Part: &skerryv1.SaveSnapshotResponse_Info{Info: info}}); err != nil {
		return err
	}
	chunk := make([]byte, backupChunk)
	for {
		n, err := io.ReadFull(data, chunk)
		if n > 0 {
			if err := out.Send(&skerryv1.SaveSnapshotResponse{Part: &skerryv1.SaveSnapshotResponse_Data{Data: chunk[:n]}}); err != nil {
				return err
			}
		}
		if errors.Is(err, io.EOF) || errors.Is(err, io.ErrUnexpectedEOF) {
			return nil
		}
		if err != nil {
			return fmt.Errorf("read snapshot: %w", err)
		}
	}
}

// Open takes a snapshot of all acknowledged changes. The caller closes data.
func (b *Backups) Open(ctx context.Context) (info *skerryv1.SnapshotInfo, data io.ReadCloser, err error) {
	id, err := b.takeSnapshot(ctx)
	if err != nil {
		return nil, nil, err
	}
	return b.describe(id)
}

// takeSnapshot makes a snapshot of all that is applied, or finds it made, and
// gives the newest one's id.
func (b *Backups) takeSnapshot(ctx context.Context) (string, error) {
	if err := b.settle(ctx); err != nil {
		return "", err
	}
	err := b.Node.Wait(ctx, b.Node.Raft.Snapshot())
	if err != nil && !errors.Is(err, raft.ErrNothingNewToSnapshot) {
		return "", problem.New(connect.CodeUnavailable, problem.StoreFailed, "repeat the call; if it persists, look at the coordinator's disk",
			"no snapshot could be taken").Retry().Because(err)
	}
	list, err := b.Node.snapshots.List()
	if err != nil || len(list) == 0 {
		return "", fmt.Errorf("list snapshots: %w", errors.Join(err, errors.New("there is none")))
	}
	return list[0].ID, nil
}

// settle waits until all that is in the log so far is committed and applied: Raft
// neither takes nor restores a snapshot while a change of its configuration is
// under way.
func (b *Backups) settle(ctx context.Context) error {
	if err := b.Node.Wait(ctx, b.Node.Raft.Barrier(recoveryTimeout)); err != nil {
		return rpcerr.NotLeader("this coordinator could not commit its pending log entries").Because(err)
	}
	return nil
}

// describe reads a snapshot once for its checksum. data is the same from its
// start; the caller closes it.
func (b *Backups) describe(id string) (info *skerryv1.SnapshotInfo, data io.ReadCloser, err error) {
	meta, first, err := b.Node.snapshots.Open(id)
	if err != nil {
		return nil, nil, fmt.Errorf("open snapshot: %w", err)
	}
	defer func() { _ = first.Close() }()
	// Now, as it may be replaced by newer ones while it is read.
	_, data, err = b.Node.snapshots.Open(id)
	if err != nil {
		return nil, nil, fmt.Errorf("open snapshot: %w", err)
	}
	sum := sha256.New()
	size, err := io.Copy(sum, first)
	if err != nil {
		return nil, nil, errors.Join(fmt.Errorf("read snapshot: %w", err), data.Close())
	}
	return &skerryv1.SnapshotInfo{ClusterId: b.Node.Read().Cluster().GetClusterId(), Index: meta.Index, Term: meta.Term, Size: uint64(size),
		Sha256: sum.Sum(nil), Created: timestamppb.New(b.Node.Now()), Version: b.Version}, data, nil
}

// RestoreSnapshot implements ClusterServiceHandler.
func (b *Backups) RestoreSnapshot(ctx context.Context, in *connect.ClientStream[skerryv1.RestoreSnapshotRequest]) (*connect.Response[skerryv1.RestoreSnapshotResponse], error) {
	start, err := firstPart(in)
	if err != nil {
		return nil, err
	}
	info := start.GetInfo()
	if own := b.Node.Read().Cluster().GetClusterId(); info.GetClusterId() != own && !start.GetForce() {
		return nil, problem.Invalid("start.info.clusterId", "restore a snapshot of this cluster, or use --force",
			"the snapshot belongs to cluster %.64q, but this cluster is %q", info.GetClusterId(), own)
	}
	spool, err := os.CreateTemp(b.DataDir, ".restore-*")
	if err != nil {
		return nil, fmt.Errorf("spool snapshot: %w", err)
	}
	defer func() {
		_ = spool.Close()
		_ = os.Remove(spool.Name())
	}()
	if err := receive(in, info, spool); err != nil {
		return nil, err
	}
	admin := ""
	if in.RequestHeader().Get(backupwire.KeepTokensHeader) != "" {
		admin = b.CallerToken(ctx)
	}
	index, err := b.Restore(ctx, spool, info, admin)
	if err != nil {
		return nil, err
	}
	// ctx ends with the tenure. Until then, the caller's next call would see the new state with the old links.
	<-ctx.Done()
	return connect.NewResponse(&skerryv1.RestoreSnapshotResponse{Index: index}), nil
}

func firstPart(in *connect.ClientStream[skerryv1.RestoreSnapshotRequest]) (*skerryv1.RestoreStart, error) {
	if !in.Receive() {
		return nil, errors.Join(in.Err(), problem.Invalid("start", "send it in the first message", "is missing"))
	}
	start := in.Msg().GetStart()
	if start.GetInfo() == nil {
		return nil, problem.Invalid("start.info", "send it in the first message", "is missing")
	}
	if start.GetInfo().GetSize() > maxBackup {
		return nil, problem.Limit("start.info.size", "17179869184 bytes", "restore a smaller snapshot")
	}
	return start, nil
}

// receive writes the data to spool and compares it with what info says.
func receive(in *connect.ClientStream[skerryv1.RestoreSnapshotRequest], info *skerryv1.SnapshotInfo, spool io.Writer) error {
	sum, left := sha256.New(), info.GetSize()
	for in.Receive() {
		data := in.Msg().GetData()
		if uint64(len(data)) > left {
			return damaged("it is longer than its header says")
		}
		left -= uint64(len(data))
		if _, err := io.MultiWriter(sum, spool).Write(data); err != nil {
			return fmt.Errorf("spool snapshot: %w", err)
		}
	}
	if err := in.Err(); err != nil {
		return err
	}
	return checkSum(info, left, sum)
}

func checkSum(info *skerryv1.SnapshotInfo, left uint64, sum hash.Hash) error {
	if left != 0 {
		return damaged("it is shorter than its header says")
	}
	if !bytes.Equal(sum.Sum(nil), info.GetSha256()) {
		return damaged("its checksum does not match")
	}
	return nil
}

func damaged(why string) *problem.Error {
	return problem.New(connect.CodeInvalidArgument, problem.SnapshotDamaged, "use another snapshot", "the snapshot is damaged: %s", why)
}

// Restore makes the spooled snapshot the state of the whole cluster. Leadership
// begins anew with it, so that nothing rests on the state before. If admin is
// the id of a token, that token and those of the runners stay valid.
func (b *Backups) Restore(ctx context.Context, spool *os.File, info *skerryv1.SnapshotInfo, admin string) (uint64, error) {
	unlock, err := b.Node.Membership.Lock(ctx, "")
	if err != nil {
		return 0, err
	}
	defer unlock()
	lineage := rand.Text()
	fit, size, err := b.refit(spool, lineage, admin)
	if err != nil {
		return 0, err
	}
	defer func() {
		_ = fit.Close()
		_ = os.Remove(fit.Name())
	}()
	b.Node.Replacing.Lock()
	defer b.Node.Replacing.Unlock()
	if err := b.settle(ctx); err != nil {
		return 0, err
	}
	if b.Restoring != nil {
		b.Restoring()
	}
	meta := &raft.SnapshotMeta{Version: raft.SnapshotVersionMax, Index: info.GetIndex(), Term: info.GetTerm(), Size: size}
	b.Logger.WarnContext(ctx, "the state is being replaced by a snapshot", "cluster", info.GetClusterId(), "index", info.GetIndex())
	if err := b.Node.Raft.Restore(meta, fit, restoreTimeout); err != nil {
		if strings.HasPrefix(b.Node.Read().Cluster().GetLineage(), lineage) {
			// It took place here, and whether it does elsewhere is not known. The library
			// does not go back: a start does, from what the others have by then.
			b.Node.EndFor(ErrRestoreCut)
		}
		return 0, RaftProblem(err)
	}
	index := b.Node.Raft.LastIndex()
	select {
	case b.Node.restart <- struct{}{}:
	default:
	}
	return index, nil
}

// refit writes the state of the snapshot, which is checked by that, so that it
// fits this cluster.
func (b *Backups) refit(spool *os.File, lineage, admin string) (*os.File, int64, error) {
	if _, err := spool.Seek(0, io.SeekStart); err != nil {
		return nil, 0, fmt.Errorf("spool snapshot: %w", err)
	}
	scratch := state.NewReplicating(false)
	if err := scratch.Restore(spool); err != nil {
		return nil, 0, damaged(err.Error())
	}
	// An older member would stop at a record that it does not know.
	if err := b.Node.checkActive(scratch.Read().ActiveVersion()); err != nil {
		return nil, 0, err
	}
	if err := scratch.KeepCluster(b.Node.Read(), lineage); err != nil {
		return nil, 0, err
	}
	if admin != "" {
		scratch.KeepTokens(b.Node.Read(), admin)
	}
	out, err := os.CreateTemp(filepath.Dir(spool.Name()), ".restore-*")
	if err != nil {
		return nil, 0, fmt.Errorf("spool snapshot: %w", err)
	}
	size, err := scratch.Snapshot().WriteTo(out)
	if err == nil {
		_, err = out.Seek(0, io.SeekStart)
	}
	if err != nil {
		return nil, 0, errors.Join(fmt.Errorf("spool snapshot: %w", err), out.Close(), os.Remove(out.Name()))
	}
	return out, size, nil
}
