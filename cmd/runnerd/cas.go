package main

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"os"
	"path/filepath"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"skerry.internal/cas"
	"skerry.internal/internal/base/dirlock"
)

// casFlags are what all store commands share.
type casFlags struct {
	store       string
	json        bool
	recoverMeta bool
}

// casCommand works on a store directory itself, without a daemon. The store is
// locked meanwhile, so a running daemon's store answers that it is in use.
func casCommand() *cobra.Command {
	f := &casFlags{}
	c := &cobra.Command{
		Use: "cas", Short: "Inspect and maintain a content-addressed store while its daemon is stopped",
		Example: "  runnerd cas snapshot ~/project --store /var/backups/store\n" +
			"  runnerd cas ls --store /var/backups/store\n" +
			"  runnerd cas restore cli:/home/me/project /tmp/copy --store /var/backups/store",
	}
	c.RunE = func(cmd *cobra.Command, args []string) error {
		if len(args) == 0 {
			return cmd.Help()
		}
		return fmt.Errorf("unknown command %q for runnerd cas; see runnerd cas --help", args[0])
	}
	c.PersistentFlags().StringVar(&f.store, "store", "", "the store's directory (required)")
	c.PersistentFlags().BoolVar(&f.json, "json", false, "print the result as JSON")
	c.PersistentFlags().BoolVar(&f.recoverMeta, "recover-meta", false, "when meta.db is lost or damaged, rebuild the heads from the commits in the packs")
	_ = c.MarkPersistentFlagRequired("store")
	c.AddCommand(casSnapshot(f), casRestore(f), casList(f), casDiff(f), casVerify(f), casGC(f), casRemove(f), casRebuild(f), casStats(f),
		casExport(f), casImport(f), casServe(f), casPull(f), casGrant(f), casKeygen(f), casREAPI(f))
	return c
}

// withStore opens the store, runs fn and closes the store. Only a command that
// writes may make a new one.
func (f *casFlags) withStore(ctx context.Context, create bool, fn func(*cas.Store) error) (err error) {
	if f.store == "" {
		return errors.New("--store is empty: give the store's directory")
	}
	if !create {
		_, err := os.Stat(filepath.Join(f.store, "format"))
		packs, _ := filepath.Glob(filepath.Join(f.store, "packs", "*.pack"))
		if errors.Is(err, os.ErrNotExist) && len(packs) == 0 { // with packs Open says what is missing
			return fmt.Errorf("%s holds no store; make one with: runnerd cas snapshot DIR --store %s", f.store, f.store)
		}
	}
	lock, err := lockSharedDataDir(f.store + "/..")
	defer func() { _ = lock.Close() }()
	if err != nil {
		return err
	}
	log := slog.New(slog.NewTextHandler(os.Stderr, &slog.HandlerOptions{Level: slog.LevelWarn}))
	s, err := cas.Open(ctx, f.store, cas.Config{Logger: log, RecoverMeta: f.recoverMeta})
	if _, damaged := errors.AsType[*cas.MetaError](err); damaged || errors.Is(err, cas.ErrMetaLost) {
		return fmt.Errorf("%w (here: --recover-meta)", err)
	}
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, s.Close()) }()
	return fn(s)
}

// lockSharedDataDir takes dir if it belongs to a runner that may be on another host, which the store's own lock may not reach.
func lockSharedDataDir(dir string) (*dirlock.Lock, error) {
	tokens, _ := filepath.EvalSymlinks(dir + "/" + dirlock.TokenDir)
	if tokens == "" || !dirlock.Shared(tokens) {
		return nil, nil
	}
	lock, err := dirlock.Acquire(filepath.Dir(tokens))
	if err != nil {
		return nil, err
	}
	return lock, lock.ReplaceFileLocks()
}

// onStore makes the RunE of a command that does all its work on the open store.
func (f *casFlags) onStore(create bool, run func(*cobra.Command, []string, *cas.Store) error) func(*cobra.Command, []string) error {
	return func(cmd *cobra.Command, args []string) error {
		return f.withStore(cmd.Context(), create, func(s *cas.Store) error { return run(cmd, args, s) })
	}
}

// printf writes v as JSON, or else the formatted text.
func (f *casFlags) printf(w io.Writer, v any, format string, args ...any) error {
	if f.json {
		return json.NewEncoder(w).Encode(v)
	}
	_, err := fmt.Fprintf(w, format, args...)
	return err
}

// timed runs fn on the store and prints the report, whose time includes closing the store.
func (f *casFlags) timed(cmd *cobra.Command, create bool, report fmt.Stringer, seconds *float64, fn func(*cas.Store) error) error {
	start := time.Now()
	if err := f.withStore(cmd.Context(), create, fn); err != nil {
		return err
	}
	*seconds = time.Since(start).Seconds()
	return f.printf(cmd.OutOrStdout(), report, "%s", report)
}

// moveHead commits a tree to a head unless the head has it already.
func moveHead(ctx context.Context, s *cas.Store, req cas.CommitRequest) (cas.Head, error) {
	h, err := s.Head(ctx, req.Head)
	if err != nil && !errors.Is(err, cas.ErrNotFound) {
		return h, err
	}
	if h.Tree == req.Tree {
		return h, nil
	}
	req.Expect, req.Epoch = h.Commit, h.Epoch
	return s.Commit(ctx, req)
}

// resolveTree finds the tree that ref means: the digest of a tree or a commit, the
// name of a head, or "pin:" or "lease:" and the name of one.
func resolveTree(ctx context.Context, s *cas.Store, ref string) (cas.Digest, error) {
	d, err := cas.ParseDigest(ref)
	if err != nil {
		return resolveName(ctx, s, ref)
	}
	if d.IsZero() {
		return d, fmt.Errorf("%s is all zeros, which is not a valid digest: %w", ref, cas.ErrNotFound)
	}
	if c, err := s.ReadCommit(ctx, d); err == nil {
		return c.Tree, nil
	}
	_, err = s.ReadDir(ctx, d)
	var damaged *cas.CorruptError
	if errors.Is(err, cas.ErrCorrupt) && !errors.As(err, &damaged) { // good bytes of something else
		return d, fmt.Errorf("%s is neither a tree nor a commit but something else, such as a file: %w", ref, cas.ErrNotDir)
	}
	return d, err
}

// resolveName finds the tree of a head, a pin or a lease. Should a head be named
// like a pin, it is the head.
func resolveName(ctx context.Context, s *cas.Store, ref string) (cas.Digest, error) {
	h, err := s.Head(ctx, ref)
	if !errors.Is(err, cas.ErrNotFound) {
		return h.Tree, err
	}
	if name, ok := strings.CutPrefix(ref, "pin:"); ok {
		return s.PinnedTree(ctx, name)
	}
	if name, ok := strings.CutPrefix(ref, "lease:"); ok {
		return s.LeasedTree(ctx, name)
	}
	return cas.Digest{}, fmt.Errorf("%q is neither a digest nor a head of this store, nor pin:NAME or lease:NAME; `runnerd cas ls` lists them: %w", ref, err)
}
