package recipe

import (
	"context"
	"slices"
	"strings"

	"google.golang.org/protobuf/types/known/timestamppb"

	"skerry.internal/cas"
	"skerry.internal/internal/api/chain"
	skerryv1 "skerry.internal/proto/skerry/v1"
	"skerry.internal/runnerd/internal/files/filelist"
	"skerry.internal/runnerd/internal/files/treeedit"
	"skerry.internal/runnerd/workspace"
)

const (
	// maxSteps limits a chain. maxChanges limits the changed files that are read to find it.
	maxSteps   = 1000
	maxChanges = 2_000_000

	historyExpired = "the history no longer reaches the sources (store.keep_snapshots)"
	historyTooLong = "the history is too long to follow to the sources"
)

// link is a step with the part of the history that it stands for.
type link struct {
	*span
	step *skerryv1.ChainStep
	// brought has the content of each file that a change from outside wrote.
	brought map[string]cas.Digest
}

// backtrack builds a chain from its last step backwards. The package's documentation has its rules.
type backtrack struct {
	store *cas.Store
	// links are newest first.
	links []*link
	read  int
	// gone has the paths that were deleted before the next command, each with the step that did it.
	gone map[string]*link
	// madeByCommand has each content that came from outside. It is true if a command made it before that.
	madeByCommand map[cas.Digest]bool
	// inputs has the paths that changed before the author. It is true if a command wrote them last.
	// It is nil until the author is reached.
	inputs map[string]bool
}

// traceChain returns the steps from the sources to the last span, and the input files of the author
// that earlier commands wrote. earlier is the history before the last span, newest first.
func traceChain(ctx context.Context, store *cas.Store, last *span, earlier []cas.Commit, author string) ([]*link, *skerryv1.FileList, error) {
	b := &backtrack{store: store, gone: map[string]*link{}, madeByCommand: map[cas.Digest]bool{}}
	spans, oldest := spansOf(lineage(earlier), workspace.Authors(workspace.RevisionOf(last.commit)))
	why := historyExpired
	for _, s := range slices.Backward(append(spans, last)) {
		if len(b.links) >= maxSteps-2 || b.read > maxChanges { // a chain may get two more steps
			oldest, why = b.links[len(b.links)-1].before, historyTooLong
			break
		}
		if err := b.visit(ctx, s); err != nil {
			return nil, nil, err
		}
		if s.writer == author {
			b.inputs = map[string]bool{}
		}
	}
	if err := b.addOldest(ctx, oldest, why); err != nil {
		return nil, nil, err
	}
	b.markReturned()
	slices.Reverse(b.links)
	return b.links, b.computedInputs(), nil
}

// computedInputs returns nil if it finds none, but the history does not show where all inputs came from.
func (b *backtrack) computedInputs() *skerryv1.FileList {
	computed := filelist.Set{}
	for path, byCommand := range b.inputs {
		if byCommand {
			computed.Add(path)
		}
	}
	hasUnknownFiles := slices.ContainsFunc(b.links, func(l *link) bool { return l.step.GetKind() == chain.Unknown })
	if len(computed) == 0 && (b.inputs == nil || hasUnknownFiles) {
		return nil
	}
	return computed.List()
}

func newLink(s *span, changes []treeedit.Change) *link {
	files := filelist.Set{}
	for _, c := range changes {
		files.AddChange(c)
	}
	l := &link{span: s, step: &skerryv1.ChainStep{Kind: chain.Command, Started: timestamppb.New(s.commit.Time), Files: files.List(),
		Unrepeatable: s.cutOff, Concurrent: s.concurrent, Before: s.before.String(), After: s.after.String()}}
	if s.writer == "" {
		l.step.Kind, l.step.Description, l.step.Unrepeatable = s.describe()
	}
	return l
}

func (b *backtrack) visit(ctx context.Context, s *span) error {
	changes, err := treeedit.Changes(ctx, b.store, s.before, s.after)
	if err != nil {
		return err
	}
	b.read += len(changes)
	changes, onlyPath := ownChanges(s, changes)
	if len(changes) == 0 && len(b.links) > 0 {
		return nil
	}
	changes = b.withoutBrought(s, changes)
	l := newLink(s, changes)
	l.step.OnlyPath = onlyPath
	b.noteInputs(l, changes)
	switch {
	case !s.concurrent && !slices.ContainsFunc(changes, func(c treeedit.Change) bool { return c.New != nil }):
		for _, c := range changes {
			b.gone[c.Path] = l
		}
	case s.writer == "":
		b.noteBrought(l, changes)
	case b.leftNothing(s, changes):
		b.drop(changes)
		return nil
	default:
		clear(b.gone)
		b.noteMade(changes)
	}
	b.links = append(b.links, l)
	return nil
}

// ownChanges removes the files of running commands from a change of one named path, and returns that path.
func ownChanges(s *span, changes []treeedit.Change) ([]treeedit.Change, string) {
	named := s.namedPath()
	if s.writer != "" || !s.concurrent || named == "" {
		return changes, ""
	}
	own := slices.DeleteFunc(slices.Clone(changes), func(c treeedit.Change) bool { return !strings.HasPrefix(workspace.Display(c.Path)+"/", named+"/") })
	if len(own) == 0 { // the name leads through a symlink
		return changes, ""
	}
	return own, named
}

// withoutBrought removes the files that came from outside while a command ran.
func (b *backtrack) withoutBrought(s *span, changes []treeedit.Change) []treeedit.Change {
	for _, later := range slices.Backward(b.links) {
		if s.writer == "" || later.first > s.last {
			break
		}
		if len(later.brought) > 0 {
			changes = slices.DeleteFunc(changes, func(c treeedit.Change) bool { return treeedit.IsFile(c.New) && later.brought[c.Path] == c.New.Digest })
		}
	}
	return changes
}

// leftNothing reports whether all that a command wrote was deleted before the next command started.
func (b *backtrack) leftNothing(s *span, changes []treeedit.Change) bool {
	return !s.concurrent && !slices.ContainsFunc(changes, func(c treeedit.Change) bool {
		if c.New == nil || b.gone[c.Path] == nil {
			return true
		}
		_, broughtBack := b.madeByCommand[c.New.Digest]
		return broughtBack
	})
}

// drop leaves a command out. The commands that deleted its files would fail without them, so
// their deletions are repeated as recorded.
func (b *backtrack) drop(changes []treeedit.Change) {
	for _, c := range changes {
		b.gone[c.Path].step.Kind = chain.Delete
	}
}

func (b *backtrack) noteInputs(l *link, changes []treeedit.Change) {
	if b.inputs == nil {
		return
	}
	for _, c := range changes {
		if _, changedLater := b.inputs[c.Path]; !changedLater && !c.KeepsContent() {
			b.inputs[c.Path] = l.writer != "" && treeedit.IsFile(c.New)
		}
	}
}

func (b *backtrack) noteBrought(l *link, changes []treeedit.Change) {
	l.brought = map[string]cas.Digest{}
	for _, c := range changes {
		if treeedit.IsFile(c.New) && c.New.Size > 0 && !c.KeepsContent() {
			l.brought[c.Path], b.madeByCommand[c.New.Digest] = c.New.Digest, false
		}
	}
}

func (b *backtrack) noteMade(changes []treeedit.Change) {
	for _, c := range changes {
		if c.KeepsContent() || !treeedit.IsFile(c.New) {
			continue
		}
		if _, broughtLater := b.madeByCommand[c.New.Digest]; broughtLater {
			b.madeByCommand[c.New.Digest] = true
		}
	}
}

func (b *backtrack) markReturned() {
	for _, l := range b.links {
		returned := filelist.Set{}
		for path, content := range l.brought {
			if b.madeByCommand[content] && filelist.IsResult(path) {
				returned.Add(path)
			}
		}
		if len(returned) > 0 {
			l.step.Returned = returned.List()
		}
	}
}

// addOldest adds a step for the files that the workspace had where its known history starts.
func (b *backtrack) addOldest(ctx context.Context, tree cas.Digest, why string) error {
	changes, err := treeedit.Changes(ctx, b.store, cas.Digest{}, tree)
	if err != nil || len(changes) == 0 {
		return err
	}
	l := newLink(&span{commit: b.links[len(b.links)-1].commit, after: tree, first: -1, last: -1}, changes)
	l.step.Kind, l.step.Description, l.step.Unrepeatable = chain.Unknown, "older files", why
	b.links = append(b.links, l)
	return nil
}

// number gives each step its number, and that of the last step that started before it ended.
func number(links []*link) (steps []*skerryv1.ChainStep) {
	for i, l := range links {
		until := i
		for l.writer != "" && until+1 < len(links) && links[until+1].first <= l.last {
			until++
		}
		l.step.Number, l.step.LastOverlapping = uint32(i+1), uint32(until+1)
		steps = append(steps, l.step)
	}
	return steps
}
