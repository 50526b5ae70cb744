package recipe

import (
	"context"
	"errors"
	"slices"
	"strings"
	"time"

	"skerry.internal/cas"
	"skerry.internal/internal/format/copycmd"
	skerryv1 "skerry.internal/proto/skerry/v1"
	"skerry.internal/runnerd/workspace"
)

// search traces one file's content through a workspace's history.
type search struct {
	store *cas.Store
	// log has the commits that are kept, newest first.
	log []cas.Commit
	// path is the printed form of raw. For a directory, digest is that of its tree.
	path, raw, digest string
	directory         bool
	// record returns nil if the execution's record is gone.
	record func(ctx context.Context, id string) (*skerryv1.Execution, error)
	// existed is a time at which the file already had its content. Zero: none is known.
	existed time.Time
}

// candidate is an execution that may have made the content.
type candidate struct {
	id string
	// record is nil if it is gone.
	record *skerryv1.Execution
	// file is where the content was after the execution.
	file file
	// first is the oldest commit in which the execution may have written the content.
	first cas.Commit
}

// origin is what the history shows about a content.
type origin struct {
	// candidates are the executions that may have made it, newest first.
	candidates []candidate
	// copiers are the commands of the oldest appearance in which any only copied it.
	// copyDoubt is set if something else could write in that appearance.
	copiers   []candidate
	copyDoubt bool
	// doubt is set if it may come from none of them.
	doubt bool
	// none says why there are no candidates.
	none error
}

// known reports whether the first candidate is the author.
func (o *origin) known() bool { return len(o.candidates) == 1 && !o.doubt }

// trace applies the rules in the package's documentation.
func (s search) trace(ctx context.Context) (*origin, error) {
	list, err := appearances(ctx, s.store, s.log, s.path, s.digest)
	if err != nil {
		return nil, err
	}
	o := &origin{none: errExpired}
	if len(list) == 0 {
		return o, nil
	}
	list, f := carriedFrom(list, list[0].closest(file{path: s.path}))
	for i, a := range list {
		if i > 0 {
			later := f
			f = a.closest(later)
			o.doubt = o.doubt || len(o.candidates) == 0 && mayBeCoincidence(list[i-1], later, f)
		}
		if rest, _ := carriedFrom(list[i:], f); len(rest) < len(list[i:]) { // an older appearance stands for it
			continue
		}
		if err := s.visit(ctx, o, a, f); err != nil {
			return nil, err
		}
	}
	if len(o.candidates) == 0 {
		return o, nil
	}
	return o, s.checkInput(ctx, o)
}

// originIn returns the origin of a content as one commit shows it.
func (s search) originIn(ctx context.Context, a appearance) (*origin, error) {
	o := &origin{}
	return o, s.visit(ctx, o, a, a.files[0])
}

// carriedFrom follows f, a file of the first appearance, through moves and copies that kept its time.
// It returns the list from the oldest appearance of that very file, and the file there.
func carriedFrom(list []appearance, f file) ([]appearance, file) {
	for i := len(list) - 1; i > 0; i-- {
		same := slices.IndexFunc(list[i].files, func(older file) bool { return sameInstant(older.MTime, f.MTime) })
		if same >= 0 {
			return list[i:], list[i].files[same]
		}
	}
	return list, f
}

// mayBeCoincidence reports whether later came from outside, to another path than the older file had.
func mayBeCoincidence(a appearance, later, older file) bool {
	kind := workspace.RevisionOf(a.commit).GetSourceKind()
	return later.path != older.path && !slices.Contains([]string{"execution", "checkpoint", "restore"}, kind)
}

// visit adds the executions that may have made f in an appearance.
func (s search) visit(ctx context.Context, o *origin, a appearance, f file) error {
	executions, others := a.writers(ctx, s.store, f)
	var makers, copiers []candidate
	for _, id := range executions {
		e, err := s.record(ctx, id)
		switch {
		case err != nil:
			return err
		case s.cameLater(e):
		case copycmd.OnlyCopies(e.GetCommand()):
			copiers = append(copiers, candidate{id: id, record: e, file: f, first: a.commit})
		default:
			makers = append(makers, candidate{id: id, record: e, file: f, first: a.commit})
		}
	}
	copied := len(copiers) > 0
	if len(makers) == 0 {
		o.none = whyNoMaker(a)
		if copied {
			o.copiers, o.copyDoubt = copiers, others
		}
		return nil
	}
	if len(o.candidates) == 0 && (others || copied || len(makers) > 1) {
		o.doubt = true
	}
	for _, m := range makers {
		o.add(m)
	}
	return nil
}

// cameLater reports whether an execution was submitted after the file had its content.
func (s search) cameLater(e *skerryv1.Execution) bool {
	return !s.existed.IsZero() && e.GetTimes().GetAccepted().AsTime().After(s.existed)
}

func (o *origin) add(c candidate) {
	if i := slices.IndexFunc(o.candidates, func(have candidate) bool { return have.id == c.id }); i >= 0 {
		o.candidates[i].first = c.first
		return
	}
	o.candidates = append(o.candidates, c)
}

// checkInput decides whether the latest candidate may have copied the content. If it had nothing to
// copy from, earlier runs of the same command are no alternative to it, and neither is a git clone.
func (s search) checkInput(ctx context.Context, o *origin) error {
	latest := o.candidates[0]
	from, err := holder(ctx, s.store, latest.first.ParentTree, latest.file.Entry)
	if errors.Is(err, cas.ErrNotFound) {
		return errExpired
	}
	if err != nil {
		return err
	}
	o.doubt = o.doubt || from != ""
	if !o.doubt {
		o.candidates = slices.DeleteFunc(o.candidates, func(c candidate) bool {
			return c.id != latest.id && (sameCommand(c.record, latest.record) || c.clones())
		})
	}
	return nil
}

// clones reports whether the candidate's command fetches a Git repository, which may have published results.
func (c candidate) clones() bool {
	command := c.record.GetCommand()
	return strings.Contains(command.GetShell()+strings.Join(command.GetArgv(), " "), "git clone ")
}

func sameCommand(x, y *skerryv1.Execution) bool {
	a, b := x.GetCommand(), y.GetCommand()
	return a != nil && b != nil && a.GetShell() == b.GetShell() && a.GetScriptPath() == b.GetScriptPath() && a.GetCwd() == b.GetCwd() &&
		slices.Equal(a.GetArgv(), b.GetArgv()) && slices.Equal(a.GetArguments(), b.GetArguments())
}
