package recipe

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"

	"skerry.internal/internal/telemetry/mask"
	skerryv1 "skerry.internal/proto/skerry/v1"
	"skerry.internal/runnerd/workspace"
)

const (
	// maxCandidates and maxCommandText limit a list of candidates.
	maxCandidates  = 100
	maxCommandText = 1000
)

// Values of Recipe.identified_by.
const (
	byHistory = "history"
	byChoice  = "choice"
)

// noRecipeError says why a file has no recipe. Every agent of the project can read its text.
type noRecipeError struct {
	why        string
	candidates []*skerryv1.ResultAuthor
}

func (e *noRecipeError) Error() string { return e.why }

func noRecipe(why string) error { return &noRecipeError{why: why} }

const runAgain = "; delete the file in a separate command, run its command again and declare it"

var errExpired = noRecipe("the history from before its command has expired (store.keep_snapshots)" + runAgain)

// whyNoMaker explains an appearance in which no execution can have made the content.
func whyNoMaker(a appearance) error {
	_, instance := executionsOf(a.commit)
	switch kind := workspace.RevisionOf(a.commit).GetSourceKind(); {
	case a.expired:
		return errExpired
	case instance && (kind == "checkpoint" || kind == "execution"):
		return noRecipe("a process of an instance wrote it; run that command outside, with an image of the instance")
	default:
		return noRecipe(fmt.Sprintf("no command of the workspace wrote it (its source: %s)", kind))
	}
}

// authorship is the execution that a recipe repeats.
type authorship struct {
	candidate
	identifiedBy string
	writes       writes
	// rewrote is set if the result already had its content before the execution.
	rewrote bool
	// rewriter is another command that later wrote the same content again, or nil.
	rewriter *candidate
}

// author applies the rules in the package's documentation. named is the execution that the caller chose, or "".
func (s search) author(ctx context.Context, named string) (a authorship, err error) {
	if a.writes, err = s.writes(ctx); err != nil {
		return a, err
	}
	made, again := &origin{}, &origin{}
	if s.directory {
		made, err = s.originIn(ctx, a.writes.changed)
	} else {
		made, err = s.trace(ctx)
	}
	if err == nil && a.writes.rewritten != nil {
		again, err = s.originIn(ctx, *a.writes.rewritten)
	}
	if err != nil {
		return a, err
	}
	// A command that writes its result twice has not rewritten its input.
	again.candidates = slices.DeleteFunc(again.candidates, func(c candidate) bool { return made.has(c.id) })
	onlyBrought := !slices.ContainsFunc(made.candidates, func(c candidate) bool { return !c.clones() })
	if again.has(named) || len(again.candidates) > 0 && onlyBrought && !made.has(named) {
		a.rewrote = true
		a.candidate, a.identifiedBy, err = again.choose(named)
		if !onlyBrought {
			a.identifiedBy = byChoice
		}
		return a, err
	}
	if len(made.candidates) == 0 && !errors.Is(made.none, errExpired) {
		made.candidates, made.doubt = made.copiers, made.copyDoubt
	}
	a.candidate, a.identifiedBy, err = made.choose(named)
	if asked, ok := errors.AsType[*noRecipeError](err); ok && len(asked.candidates) > 0 {
		for _, c := range again.candidates[:min(len(again.candidates), maxCandidates-len(asked.candidates))] {
			asked.candidates = append(asked.candidates, c.describe())
		}
	}
	if err == nil && again.known() && !sameCommand(a.record, again.candidates[0].record) {
		a.rewriter = &again.candidates[0]
	}
	return a, err
}

func (o *origin) has(id string) bool {
	return slices.ContainsFunc(o.candidates, func(c candidate) bool { return c.id == id })
}

// choose returns the author if it is known, or else the candidate that the caller named.
func (o *origin) choose(named string) (c candidate, identifiedBy string, _ error) {
	at := slices.IndexFunc(o.candidates, func(c candidate) bool { return c.id == named })
	switch {
	case len(o.candidates) == 0:
		return candidate{}, "", o.none
	case named != "" && at < 0:
		return candidate{}, "", o.ask("the chosen execution cannot have made it; declare it again, and choose a candidate")
	case o.known():
		return o.candidates[0], byHistory, checkRepeatable(o.candidates[0].record)
	case at >= 0:
		return o.candidates[at], byChoice, checkRepeatable(o.candidates[at].record)
	case len(o.candidates) > 1:
		return candidate{}, "", o.ask(fmt.Sprintf("any of %d executions may have made it; declare it again, and choose one", len(o.candidates)))
	}
	if err := checkRepeatable(o.candidates[0].record); err != nil {
		return candidate{}, "", err
	}
	return candidate{}, "", o.ask("one execution may have made it, but it may also be a copy or another writer's; declare it again, and choose that execution if it did")
}

func (o *origin) ask(why string) error {
	e := &noRecipeError{why: why}
	for _, c := range o.candidates[:min(len(o.candidates), maxCandidates)] {
		e.candidates = append(e.candidates, c.describe())
	}
	return e
}

func (c candidate) describe() *skerryv1.ResultAuthor {
	text := mask.Command(c.record.GetCommand())
	if len(text) > maxCommandText {
		text = strings.ToValidUTF8(text[:maxCommandText], "") + "..."
	}
	return &skerryv1.ResultAuthor{ExecutionId: c.id, Command: text, Path: c.file.path}
}

// checkRepeatable refuses executions that their record does not describe in full.
func checkRepeatable(e *skerryv1.Execution) error {
	if why, remedy := whyNotRepeatable(e); why != "" {
		return noRecipe(why + remedy)
	}
	return nil
}

func whyNotRepeatable(e *skerryv1.Execution) (why, remedy string) {
	switch {
	case e == nil:
		return "the record of its command is on a runner that is unreachable or gone", runAgain
	case !skerryv1.Terminal(e.GetState()):
		return "its command was still running", "; declare the file again when that has ended"
	case e.GetCommand().GetInstance() != "":
		return "its command ran in an instance, whose root has no history", "; run it outside, with an image of the instance"
	case e.GetInteractive():
		return "its command was interactive", "; run it as a script"
	case e.GetWorkload() != nil:
		return "it is the output of an operator's workload", "; submit the job again to repeat it"
	}
	return "", ""
}
