package recipe

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"skerry.internal/cas"
	"skerry.internal/proto/ids"
	skerryv1 "skerry.internal/proto/skerry/v1"
	"skerry.internal/runnerd/workspace"
)

const (
	// historyPages limits the search. A page covers up to 100 changes of the file.
	historyPages = 50
	// clockSlack allows for file times, which come from a coarse clock.
	clockSlack = 20 * time.Millisecond
)

// noRecipeError says why a file has no recipe. Every agent of the project can read its text.
type noRecipeError struct {
	why string
	// unknown are executions whose records may be on other runners.
	unknown []string
}

func (e *noRecipeError) Error() string { return e.why }

func noRecipe(why string) error { return &noRecipeError{why: why} }

const runAgain = "; delete the file in a separate command, run its command again and declare it"

var errExpired = noRecipe("the history from before its command has expired" + runAgain)

// written finds the latest commit in which a command may have given a file this content.
func written(ctx context.Context, w *workspace.Workspace, path, digest string) (*skerryv1.FileRevision, error) {
	why, token := errExpired, ""
	for range historyPages {
		found, next, err := w.FileHistory(ctx, path, token, 100)
		if err != nil {
			return nil, err
		}
		for _, r := range found {
			if r.GetFile().GetDigest() != digest || r.GetPreviousDigest() == digest || r.GetChange() == workspace.FileKept {
				continue
			}
			if byCommand(r.GetRevision(), path) {
				return r, nil
			}
			if errors.Is(why, errExpired) {
				why = noRecipe(fmt.Sprintf("no command of the workspace wrote it (its source: %s)", r.GetRevision().GetSourceKind()))
			}
		}
		if token = next; token == "" {
			break
		}
	}
	return nil, why
}

// byCommand reports whether an execution may have made a commit's change to path.
func byCommand(r *skerryv1.Revision, path string) bool {
	switch r.GetSourceKind() {
	case "transfer", "artifact", "restore", "fork": // these do not say which files they wrote
		return false
	case "upload":
		if r.GetSource() == "archive" {
			return false
		}
	}
	return len(authors(r)) > 0 && r.GetSource() != path
}

func authors(r *skerryv1.Revision) []string {
	return slices.DeleteFunc(slices.Clone(workspace.Authors(r)), func(id string) bool {
		_, err := ids.Parse(ids.Execution, id)
		return err != nil
	})
}

// author chooses among the executions that ran when a file was committed. It prefers those that
// ran at the file's modification time, and among them the latest to start: a server is older
// than the commands beside it. Otherwise it returns the one that made the commit, or nil.
func author(candidates []*skerryv1.Execution, committer string, modified time.Time) *skerryv1.Execution {
	var best *skerryv1.Execution
	for _, e := range candidates {
		t := e.GetTimes()
		began := t.GetAccepted().AsTime().Add(-clockSlack)
		if modified.Before(began) || t.GetEnded() != nil && modified.After(t.GetEnded().AsTime()) {
			continue
		}
		if best == nil || t.GetStarted().AsTime().After(best.GetTimes().GetStarted().AsTime()) {
			best = e
		}
	}
	if best == nil && candidates[0].GetId() == committer {
		return candidates[0]
	}
	return best
}

// checkRepeatable refuses executions that their record does not describe in full.
func checkRepeatable(e *skerryv1.Execution) error {
	switch {
	case e == nil:
		return noRecipe("it is not known which command wrote it" + runAgain)
	case !skerryv1.Terminal(e.GetState()):
		return noRecipe("its command was still running; declare the file again when that has ended")
	case e.GetCommand().GetInstance() != "":
		return noRecipe("its command ran in an instance, whose root has no history; run it outside, with an image of the instance")
	case e.GetInteractive():
		return noRecipe("its command was interactive; run it as a script")
	case e.GetWorkload() != nil:
		return noRecipe("it is the output of an operator's workload; submit the job again to repeat it")
	}
	return nil
}

// inputOf returns the workspace's tree from before an execution, given a commit that it
// contributed to. Every commit that is made while an execution runs names it.
func inputOf(ctx context.Context, store *cas.Store, execution, commit string) (cas.Digest, error) {
	at, err := cas.ParseDigest(commit)
	if err != nil {
		return cas.Digest{}, err
	}
	for !at.IsZero() {
		c, err := store.ReadCommit(ctx, at)
		if errors.Is(err, cas.ErrNotFound) {
			return cas.Digest{}, errExpired
		}
		if err != nil {
			return cas.Digest{}, err
		}
		if !slices.Contains(workspace.Authors(workspace.RevisionOf(c)), execution) {
			return c.Tree, nil
		}
		at = c.Parent
	}
	return cas.Digest{}, nil
}

// checkChanged refuses a command whose input already has the file: any rerun of it would seem to reproduce that.
func checkChanged(ctx context.Context, store *cas.Store, input cas.Digest, path, digest string) error {
	if input.IsZero() {
		return nil
	}
	// Any error means that the path does not lead to a file. Storing the recipe reads the tree again.
	if before, err := store.Lookup(ctx, input, path); err == nil && before.Type == cas.TypeFile && before.Digest.String() == digest {
		return noRecipe("it had this content before its command started" + runAgain)
	}
	return nil
}
