//go:build linux

package local

import (
	"bytes"
	"context"
	"crypto/ed25519"
	"errors"
	"fmt"
	"log/slog"
	"net/http"
	"os"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"connectrpc.com/connect"

	"skerry.internal/cas/peer"
	"skerry.internal/cmd/skerry/internal/cli"
	"skerry.internal/proto/grant"
	backupv1 "skerry.internal/proto/skerry/backup/v1"
	"skerry.internal/proto/skerry/peer/v1/peerv1connect"
	"skerry.internal/runnerd/peerrpc"
)

// backupName is the source and the receiver in the grants that a restore signs for itself.
const backupName = "backup"

// Restore implements cli.Host.
func (Host) Restore(ctx context.Context, o cli.BackupOptions) (report cli.BackupReport, err error) {
	for _, name := range []string{manifestFile, snapshotFile, storeDir} {
		if _, err := os.Stat((&backupDir{BackupOptions: o}).path(name)); err != nil {
			return report, fmt.Errorf("%w; give a directory that skerry cluster backup has completed", err)
		}
	}
	d, err := openBackup(ctx, o)
	if err != nil {
		return report, err
	}
	defer func() { err = errors.Join(err, d.store.Close()) }()
	clusters, items, err := d.list(ctx)
	if err == nil && !slices.Contains(clusters, d.cluster) {
		if err = o.Snapshot(d.path(snapshotFile)); err == nil {
			_, items, err = d.list(ctx)
		}
	}
	if err != nil {
		return report, err
	}
	public, private, err := ed25519.GenerateKey(nil)
	if err != nil {
		return report, err
	}
	server := peer.NewServer(d.store, peer.ServerConfig{Verifier: peer.Verifier{Keys: []ed25519.PublicKey{public}, Source: backupName}})
	defer server.Close()
	_, fetches := peerrpc.NewHandler(server, func(*http.Request) string { return "" }, slog.New(slog.DiscardHandler))
	s := supplier{d, private, fetches}
	return d.each(ctx, items, func(i int) (bool, int64, error) { return s.restore(ctx, items[i]) }), ctx.Err()
}

// supplier serves a backup's store to the runners.
type supplier struct {
	*backupDir
	key     ed25519.PrivateKey
	fetches http.Handler
}

func (s supplier) restore(ctx context.Context, item *backupv1.Item) (copied bool, _ int64, err error) {
	req := &backupv1.RestoreItemRequest{Item: item, AcceptLoss: s.AcceptLoss}
	if item.GetTree() != "" {
		if req.Grant, err = grant.Sign(s.key, item.GetTree(), backupName, backupName, time.Now(), peer.MaxGrantLife); err != nil {
			return false, 0, err
		}
	}
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	stream, err := s.api.RestoreItem(ctx, connect.NewRequest(req))
	if err != nil {
		return false, 0, err
	}
	defer func() { _ = stream.Close() }()
	var answers sync.WaitGroup
	var sent atomic.Int64
	for stream.Receive() {
		if m := stream.Msg(); m.GetFetchId() != "" {
			answers.Go(func() { sent.Add(s.answer(ctx, m)) })
		}
		copied = stream.Msg().GetRunner() != ""
	}
	cancel()
	answers.Wait()
	if err = stream.Err(); err != nil && sent.Load() > 0 && !s.store.Sound() {
		err = fmt.Errorf("the backup is damaged; restore another copy of it (%w)", err)
	}
	return copied, sent.Load(), err
}

// answer returns the number of bytes that it has sent. The runner notices a failure, and RestoreItem reports it.
func (s supplier) answer(ctx context.Context, fetch *backupv1.RestoreItemResponse) int64 {
	r, err := http.NewRequestWithContext(ctx, http.MethodPost, peerv1connect.PeerServiceFetchProcedure, bytes.NewReader(fetch.GetFetch()))
	if err != nil {
		return 0
	}
	r.Header.Set("Content-Type", "application/connect+proto")
	w := &answerWriter{id: fetch.GetFetchId(), stream: s.api.AnswerFetch(ctx)}
	s.fetches.ServeHTTP(w, r)
	_, _ = w.stream.CloseAndReceive()
	return w.sent
}

// answerWriter sends the body of a response as a call of AnswerFetch. Connect's streams need no header or status.
type answerWriter struct {
	id     string
	stream *connect.ClientStreamForClient[backupv1.AnswerFetchRequest, backupv1.AnswerFetchResponse]
	sent   int64
}

// Write implements http.ResponseWriter.
func (w *answerWriter) Write(data []byte) (int, error) {
	w.sent += int64(len(data))
	return len(data), w.stream.Send(&backupv1.AnswerFetchRequest{FetchId: w.id, Data: data})
}

// Header implements http.ResponseWriter.
func (*answerWriter) Header() http.Header { return http.Header{} }

// WriteHeader implements http.ResponseWriter.
func (*answerWriter) WriteHeader(int) {}

// Flush implements http.Flusher, which Connect requires. Write does not buffer.
func (*answerWriter) Flush() {}
