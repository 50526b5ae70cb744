package cli

import (
	"bufio"
	"bytes"
	"context"
	"crypto/sha256"
	"errors"
	"fmt"
	"io"
	"os"

	"connectrpc.com/connect"
	"github.com/spf13/cobra"

	"skerry.internal/client"
	"skerry.internal/internal/api/backupwire"
	"skerry.internal/internal/base/clientfile"
	"skerry.internal/internal/format/snapshotfile"
	skerryv1 "skerry.internal/proto/skerry/v1"
)

const snapshotChunk = 256 << 10

func clusterSnapshot(a *app) *cobra.Command {
	return &cobra.Command{
		Use: "snapshot FILE", Short: "Back up the cluster state to a file", Args: cobra.ExactArgs(1),
		Long:    "Back up the cluster state to a file. For workspace files too, use skerry cluster backup.\nKeep the file secret: it contains token hashes and the CA's private key.",
		Example: "  skerry cluster snapshot /backup/skerry-$(date +%F).snapshot",
		RunE: a.connected(func(cmd *cobra.Command, c *client.Client, args []string) error {
			info, err := saveSnapshot(cmd.Context(), c, args[0])
			if err != nil {
				return err
			}
			return a.report(info, "%s: state of cluster %s up to entry %d, %d bytes\n", args[0], info.ClusterId, info.Index, info.Size)
		}),
	}
}

// saveSnapshot replaces path once all has arrived and its checksum is right.
func saveSnapshot(ctx context.Context, c *client.Client, path string) (info *skerryv1.SnapshotInfo, err error) {
	stream, err := c.Cluster.SaveSnapshot(ctx, connect.NewRequest(&skerryv1.SaveSnapshotRequest{}))
	if err != nil {
		return nil, err
	}
	defer func() { _ = stream.Close() }()
	err = clientfile.WriteSecret(path, func(out io.Writer) (err error) {
		info, err = writeSnapshot(out, stream)
		return err
	})
	return info, err
}

func writeSnapshot(out io.Writer, stream *connect.ServerStreamForClient[skerryv1.SaveSnapshotResponse]) (*skerryv1.SnapshotInfo, error) {
	var info *skerryv1.SnapshotInfo
	sum := sha256.New()
	for stream.Receive() {
		if header := stream.Msg().GetInfo(); header != nil && info == nil {
			info = header
			if err := snapshotfile.WriteHeader(out, info); err != nil {
				return nil, err
			}
			continue
		}
		if _, err := io.MultiWriter(out, sum).Write(stream.Msg().GetData()); err != nil {
			return nil, err
		}
	}
	if err := stream.Err(); err != nil {
		return nil, err
	}
	if info == nil || !bytes.Equal(sum.Sum(nil), info.GetSha256()) {
		return nil, errors.New("the snapshot arrived damaged; save it again")
	}
	return info, nil
}

func clusterRestore(a *app) *cobra.Command {
	var force bool
	var o BackupOptions
	c := &cobra.Command{
		Use: "restore DIR|FILE", Short: "Restore a backup, or the state in a snapshot", Args: cobra.ExactArgs(1),
		Long: "With a directory from skerry cluster backup, restore the workspaces, artifacts and named images that no connected runner has (Linux only).\n" +
			"If the backup is of another cluster, --force first restores its state.\n\n" +
			"With a file from skerry cluster snapshot, replace all agents, tokens, transfers, timers and inboxes. Later changes are lost, including token revocations.\n" +
			"The coordinators, cluster name, CA, certificates, current runners and workspace locations are kept.",
		Example: "  skerry cluster restore --force /backup/skerry\n  skerry cluster restore /backup/skerry-2026-01-31.snapshot",
		RunE: a.connected(func(cmd *cobra.Command, c *client.Client, args []string) error {
			if info, err := os.Stat(args[0]); err != nil || !info.IsDir() {
				res, err := a.restoreSnapshot(cmd.Context(), c, args[0], force, false)
				if err != nil {
					return err
				}
				return a.report(res, "restored, at entry %d\n", res.Index)
			}
			if err := a.needHost(cmd, args); err != nil {
				return err
			}
			o.Dir, o.Client = args[0], c
			o.Snapshot = func(file string) error {
				_, err := a.restoreSnapshot(cmd.Context(), c, file, force, true)
				return err
			}
			return a.copyItems(cmd.Context(), a.Host.Restore, o, "restored", "follow the remedies and repeat the command, which skips what is done")
		}),
	}
	c.Flags().BoolVar(&force, "force", false, "accept a backup or snapshot of a different cluster")
	c.Flags().BoolVar(&o.AcceptLoss, "accept-loss", false, "with a directory, also restore workspaces that changed after the backup")
	c.Flags().DurationVar(&o.Wait, "wait", backupWait, "with a directory, how long to wait for a runner or a leader that is unreachable")
	return c
}

// restoreSnapshot replaces the state. With keepTokens, the caller and the runners stay signed in.
func (a *app) restoreSnapshot(ctx context.Context, c *client.Client, path string, force, keepTokens bool) (*skerryv1.RestoreSnapshotResponse, error) {
	file, err := os.Open(path)
	if err != nil {
		return nil, err
	}
	defer func() { _ = file.Close() }()
	in := bufio.NewReaderSize(file, snapshotChunk)
	info := &skerryv1.SnapshotInfo{}
	if err := snapshotfile.ReadHeader(in, info); err != nil {
		return nil, fmt.Errorf("%s: %w", path, err)
	}
	stream := c.Cluster.RestoreSnapshot(ctx)
	if keepTokens {
		stream.RequestHeader().Set(backupwire.KeepTokensHeader, "1")
	}
	err = stream.Send(&skerryv1.RestoreSnapshotRequest{Part: &skerryv1.RestoreSnapshotRequest_Start{Start: &skerryv1.RestoreStart{Info: info, Force: force}}})
	chunk := make([]byte, snapshotChunk)
	for err == nil {
		var n int
		n, err = io.ReadFull(in, chunk)
		if n > 0 && (err == nil || errors.Is(err, io.ErrUnexpectedEOF)) {
			err = errors.Join(stream.Send(&skerryv1.RestoreSnapshotRequest{Part: &skerryv1.RestoreSnapshotRequest_Data{Data: chunk[:n]}}), err)
		}
	}
	if !errors.Is(err, io.EOF) && !errors.Is(err, io.ErrUnexpectedEOF) {
		_, _ = stream.CloseAndReceive()
		return nil, fmt.Errorf("read %s: %w", path, err)
	}
	// Where the coordinator has refused, its answer says why.
	res, err := stream.CloseAndReceive()
	if err != nil {
		return nil, err
	}
	_, _ = fmt.Fprintln(a.stderr, "skerry: tokens revoked after the snapshot are valid again; revoke them again")
	return res.Msg, nil
}
