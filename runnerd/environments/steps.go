package environments

import (
	"context"
	"errors"
	"fmt"
	"io"
	"maps"
	"os"
	"path/filepath"
	"strings"
	"time"

	"golang.org/x/sys/unix"

	"skerry.internal/envmgr"
	"skerry.internal/internal/api/visit"
	"skerry.internal/internal/base/atomicfile"
	skerryv1 "skerry.internal/proto/skerry/v1"
	"skerry.internal/runnerd/execution"
	"skerry.internal/runnerd/internal/exec/live"
	"skerry.internal/runnerd/workspace"
)

// Steps implements envmgr.Runner: a step is an execution in the revision's
// workspace, whose idempotency key has the revision and the step.
type Steps struct {
	Runner   string
	Prefixes *Prefixes
	Engine   *execution.Engine
	Wheels   *Wheels
	// NetworkFallback is "no-sockets" or "host-network" on a host without network namespaces.
	NetworkFallback string
	// Proxy and NoProxy are the site's, for steps on the host's network.
	Proxy, NoProxy string
}

// slice is how long one wait lasts before it is seen whether the workspace needs
// a repair.
const slice = 5 * time.Second

// prefixCache is a directory in the prefix for a tool's cache, which must be on the same
// mount. It is moved out before the commit and removed in the background. Archives in its
// envmgr.DownloadsDir are cached first. Steps get the name as SKERRY_PREFIX_CACHE.
const prefixCache = ".skerry-cache"

// Run implements envmgr.Runner.
func (s *Steps) Run(ctx context.Context, rev envmgr.Revision, step envmgr.Step, started func(string)) (envmgr.Outcome, error) {
	w, err := s.Prefixes.workspace(ctx, rev)
	if err != nil {
		return envmgr.Outcome{}, err
	}
	// No agent's key has a slash.
	record := &skerryv1.Execution{Agent: rev.Agent, Runner: s.Runner, Command: &skerryv1.Command{Argv: step.Argv, TimeoutS: uint32(step.Timeout / time.Second)},
		IdempotencyKey: rev.ID + "/" + step.Name}
	same := &skerryv1.GetExecutionRequest{ExecutionId: record.IdempotencyKey}
	id, err := s.Engine.Known(ctx, record, same)
	if err != nil {
		return envmgr.Outcome{}, err
	}
	if id == "" {
		if err := s.prepare(w, step); err != nil {
			return envmgr.Outcome{}, fmt.Errorf("prepare step %s: %w", step.Name, err)
		}
		l := execution.Launch{Argv: step.Argv, Env: stepVariables(step), Timeout: step.Timeout, Build: &execution.Build{Writes: step.WritesPrefix, Cache: prefixCache, Tools: step.Tools, Hosts: step.Hosts, SiteHosts: rev.Change.Sources.SiteHosts}}
		s.applyFallback(&l, record.Command)
		if l.Settings, err = homeSettings(rev); err != nil {
			return envmgr.Outcome{}, err
		}
		if id, err = s.Engine.Submit(ctx, w, record, l, same); err != nil {
			return envmgr.Outcome{}, err
		}
	}
	if !step.WritesPrefix {
		s.Prefixes.stage(ctx, w, rev)
	}
	started(id)
	e, err := s.await(ctx, w, rev.Agent, id)
	if err != nil {
		return envmgr.Outcome{}, err
	}
	out := envmgr.Outcome{Execution: id, Completed: e.State == skerryv1.StateCompleted, Cancelled: e.State == skerryv1.StateCancelled,
		Lost: e.State == skerryv1.StateUnknown, Detail: ending(e), Tail: e.GetStderr().GetText()}
	out.Note = s.fallbackNote(step)
	out.Result, err = s.result(w, step)
	return out, err
}

// homeSettings returns the limits of the home runner for a change that began during a visit, or else nil.
func homeSettings(rev envmgr.Revision) (*live.Settings, error) {
	if rev.StepSettings == "" {
		return nil, nil //nolint:nilnil // the runner's own apply
	}
	home := &skerryv1.CommandSettings{}
	if err := visit.Decode(rev.StepSettings, home); err != nil {
		return nil, err
	}
	return live.SettingsOf(home), nil
}

// stepVariables sends requests for localhost to the proxy too. A mirror may be on the
// host's loopback interface, as with an SSH tunnel.
func stepVariables(step envmgr.Step) map[string]string {
	v := map[string]string{"no_proxy": "", "NO_PROXY": "", "SKERRY_PREFIX_CACHE": prefixCache}
	maps.Copy(v, step.Env)
	return v
}

// keepCaches takes the index and the downloads from the step that just ended.
func (s *Steps) keepCaches(w *workspace.Workspace, step envmgr.Step) {
	if step.KeepsIndex {
		_ = os.Rename(filepath.Join(w.Scratch(), envmgr.IndexDir), s.Prefixes.index(w.ID)) // there may be none
	}
	if !step.WritesPrefix {
		return
	}
	report := func(err error) {
		if err != nil {
			s.Prefixes.log.Warn("package archives not cached", "revision", w.ID, "err", err)
		}
	}
	archives := s.Prefixes.archives
	report(archives.collect(w.Scratch()))
	archives.pending.RLock()
	report(s.Prefixes.trash.takeAfter(filepath.Join(filepath.Dir(w.Tree()), prefixCache), func(cache string) {
		defer archives.pending.RUnlock()
		report(archives.collect(cache))
	}))
}

// prepare makes the scratch directory with the step's files.
func (s *Steps) prepare(w *workspace.Workspace, step envmgr.Step) error {
	if step.WritesPrefix && w.Sealed() {
		return errors.New("the prefix shares its files and cannot be written")
	}
	if step.WritesPrefix {
		s.Prefixes.archives.await()
	}
	if err := s.Prefixes.trash.take(w.Scratch()); err != nil {
		return err
	}
	if err := w.ResetScratch(); err != nil {
		return err
	}
	for name, content := range step.Files {
		if err := s.give(w, filepath.Join(w.Scratch(), name), func(f *os.File) error { _, err := f.Write(content); return err }); err != nil {
			return err
		}
	}
	if step.KeepsIndex {
		_ = os.Rename(s.Prefixes.index(w.ID), filepath.Join(w.Scratch(), envmgr.IndexDir)) // there may be none
	}
	if len(step.Wheels) == 0 {
		return nil
	}
	dir := filepath.Join(w.Scratch(), "wheels")
	if err := os.Mkdir(dir, 0o700); err != nil {
		return err
	}
	if err := own(w, dir); err != nil {
		return err
	}
	for _, wheel := range step.Wheels {
		err := s.give(w, filepath.Join(dir, wheel.Name), func(f *os.File) error {
			content, err := s.Wheels.Open(wheel.SHA256)
			if err != nil {
				return err
			}
			defer func() { _ = content.Close() }()
			_, err = io.Copy(f, content)
			return err
		})
		if err != nil {
			return err
		}
	}
	return nil
}

// give makes a new file of the agent's. No process of the agent sees the directory yet.
func (s *Steps) give(w *workspace.Workspace, path string, fill func(*os.File) error) error {
	f, err := os.OpenFile(path, os.O_WRONLY|os.O_CREATE|os.O_EXCL, 0o600)
	if err != nil {
		return err
	}
	return errors.Join(fill(f), f.Close(), own(w, path))
}

func own(w *workspace.Workspace, path string) error {
	if w.UID < 0 {
		return nil
	}
	return os.Lchown(path, w.UID, w.GID)
}

// await waits for the end. A cancel of the change is passed on; any other end of
// ctx leaves the step alone.
func (s *Steps) await(ctx context.Context, w *workspace.Workspace, agent, id string) (*skerryv1.Execution, error) {
	waits := ctx
	for {
		e, err := s.Engine.Await(waits, agent, id, slice)
		switch {
		case err != nil && errors.Is(context.Cause(ctx), envmgr.ErrCancel) && waits == ctx:
			waits = context.WithoutCancel(ctx)
			if err := s.Engine.Cancel(waits, agent, id, envmgr.ErrCancel.Error()); err != nil {
				return nil, err
			}
			continue
		case err != nil:
			return nil, err
		case skerryv1.Terminal(e.State):
			return e, nil
		}
		if s.Engine.Stopped() {
			return nil, context.Canceled // the engine closes; a later daemon goes on
		}
		if w.Writable() != nil {
			// Nobody but this can: the cause may have gone, such as a full disk.
			repair, done := context.WithTimeout(waits, slice)
			_ = w.Repair(repair)
			done()
		}
	}
}

func ending(e *skerryv1.Execution) string {
	v := e.GetVerdict()
	switch {
	case v.GetKind() == skerryv1.VerdictExited && v.ExitCode != nil:
		return fmt.Sprintf("exited with %d", v.GetExitCode())
	case v.GetLimit() != "":
		return v.GetKind() + ": " + strings.ReplaceAll(v.GetDetail(), v.GetLimit(), setting(v.GetLimit()))
	case v.GetDetail() != "":
		return v.GetKind() + ": " + v.GetDetail()
	}
	return "ended: " + v.GetKind()
}

// setting names what bounds an environment in the runner's configuration, for the
// limit of a workspace.
func setting(limit string) string {
	if name, ok := strings.CutPrefix(limit, "workspace_"); ok {
		return "environments.limits." + name
	}
	return limit
}

// result reads what the step left, and keeps a copy, since the next step gets a
// new directory: a change that is taken up after a restart reads it again.
func (s *Steps) result(w *workspace.Workspace, step envmgr.Step) ([]byte, error) {
	kept := filepath.Join(filepath.Dir(w.Scratch()), "result-"+step.Name)
	b, err := os.ReadFile(kept)
	if !errors.Is(err, os.ErrNotExist) {
		return b, err
	}
	if b, err = readResult(w.Scratch()); err != nil || b == nil {
		return nil, err
	}
	s.keepCaches(w, step)
	return b, atomicfile.Write(kept, b, 0o600)
}

// readResult reads a file that hostile code may have made: a regular one, of a
// size, in that very directory, or none.
func readResult(dir string) ([]byte, error) {
	root, err := os.OpenRoot(dir)
	if errors.Is(err, os.ErrNotExist) {
		return nil, nil
	}
	if err != nil {
		return nil, err
	}
	defer func() { _ = root.Close() }()
	f, err := root.OpenFile(envmgr.ResultFile, os.O_RDONLY|unix.O_NOFOLLOW|unix.O_NONBLOCK, 0)
	if err != nil {
		return nil, nil //nolint:nilerr // none that is usable
	}
	defer func() { _ = f.Close() }()
	info, err := f.Stat()
	if err != nil || !info.Mode().IsRegular() {
		return nil, err
	}
	b, err := io.ReadAll(io.LimitReader(f, envmgr.MaxResult+1))
	if err != nil || len(b) > envmgr.MaxResult {
		return nil, err
	}
	return b, nil
}
