package recipe

import (
	"slices"
	"strings"

	"skerry.internal/cas"
	"skerry.internal/internal/api/chain"
	"skerry.internal/runnerd/workspace"
)

// span is the part of a history that becomes one step: the commits during one execution or
// instance, or one commit of a change from outside.
type span struct {
	// writer is the execution or instance. It is empty for a change from outside.
	writer string
	// commit is the span's first.
	commit        cas.Commit
	before, after cas.Digest
	// first and last are the positions of its commits in the history.
	first, last int
	// concurrent is set if its commits may have the files of another span.
	concurrent bool
	// cutOff says why the history lacks its start or its end.
	cutOff string
}

// lineage returns the commits that led to the first of log, oldest first. It leaves out what a
// restore of the whole workspace has undone.
func lineage(log []cas.Commit) (commits []cas.Commit) {
	for i := 0; i < len(log); i++ {
		r := workspace.RevisionOf(log[i])
		if r.GetSourceKind() == "restore" && len(r.GetOverlapping()) == 0 {
			if back := slices.IndexFunc(log[i+1:], func(c cas.Commit) bool { return c.Tree.String() == r.GetSource() }); back >= 0 {
				i += back
				continue
			}
		}
		commits = append(commits, log[i])
	}
	slices.Reverse(commits)
	return commits
}

// byWriters reports whether only the executions and instances that a commit names have changed it.
func byWriters(c cas.Commit) bool {
	r := workspace.RevisionOf(c)
	return len(workspace.Authors(r)) > 0 && slices.Contains([]string{"execution", "checkpoint", "recovery", "repair"}, r.GetSourceKind())
}

// spansOf splits the commits before a last execution into spans, in the order of their starts. It
// leaves out those that changed nothing. running are the writers that ran beside the last execution.
// If the start of the history has expired, oldest is the tree that it starts from.
func spansOf(commits []cas.Commit, running []string) (spans []*span, oldest cas.Digest) {
	var early []string
	if len(commits) > 0 && !commits[0].Parent.IsZero() {
		oldest, early, commits = commits[0].Tree, workspace.Authors(workspace.RevisionOf(commits[0])), commits[1:]
	}
	byWriter := map[string]*span{}
	for i, c := range commits {
		writers := slices.Sorted(slices.Values(workspace.Authors(workspace.RevisionOf(c))))
		for _, id := range writers {
			s := byWriter[id]
			if s == nil {
				s = &span{writer: id, commit: c, before: c.ParentTree, first: i}
				byWriter[id], spans = s, append(spans, s)
			}
			s.after, s.last = c.Tree, i
			s.concurrent = s.concurrent || len(writers) > 1 || !byWriters(c)
		}
		if !byWriters(c) {
			spans = append(spans, &span{commit: c, before: c.ParentTree, after: c.Tree, first: i, last: i, concurrent: len(writers) > 0})
		}
	}
	for _, s := range spans {
		if slices.Contains(early, s.writer) {
			s.cutOff = "the history of its start has expired"
		}
		if slices.Contains(running, s.writer) {
			s.cutOff = "it was still running when the last step started"
		}
	}
	return slices.DeleteFunc(spans, func(s *span) bool { return s.before == s.after }), oldest
}

// lastSpan returns the span of an execution that log[at] names, and the commits before it.
func lastSpan(log []cas.Commit, at int, execution string) (last *span, earlier []cas.Commit) {
	names := func(i int) bool { return slices.Contains(workspace.Authors(workspace.RevisionOf(log[i])), execution) }
	newest, oldest := at, at
	for newest > 0 && names(newest-1) {
		newest--
	}
	for oldest+1 < len(log) && names(oldest+1) {
		oldest++
	}
	last = &span{writer: execution, commit: log[oldest], before: log[oldest].ParentTree, after: log[newest].Tree, first: len(log), last: len(log)}
	last.concurrent = slices.ContainsFunc(log[newest:oldest+1], func(c cas.Commit) bool {
		return !byWriters(c) || len(workspace.Authors(workspace.RevisionOf(c))) > 1
	})
	return last, log[oldest+1:]
}

// describe returns the kind of a change from outside, says what it was, and why it cannot be repeated.
func (s *span) describe() (kind, description, unrepeatable string) {
	r := workspace.RevisionOf(s.commit)
	switch r.GetSourceKind() {
	case "write", "upload":
		return chain.Source, "upload", ""
	case "edit", "transfer":
		return chain.Source, r.GetSourceKind(), ""
	case "artifact":
		return chain.Source, "copy of an artifact", ""
	case "restore":
		return chain.Source, "restore from a snapshot", ""
	case "delete":
		return chain.Delete, "deletion", ""
	case "fork":
		return chain.Unknown, "files of the parent workspace", "the history of a fork does not reach the parent's sources"
	}
	return chain.Unknown, "files of unknown origin", "the history does not show what wrote them (" + r.GetSourceKind() + ")"
}

// namedPath returns the one path that a change from outside wrote, or "" if its commit does not say.
func (s *span) namedPath() string {
	r := workspace.RevisionOf(s.commit)
	if slices.Contains([]string{"write", "edit", "upload", "delete"}, r.GetSourceKind()) && r.GetSource() != "archive" {
		return strings.TrimPrefix(r.GetSource(), "./")
	}
	return ""
}
