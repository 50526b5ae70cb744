package cli

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"time"

	"connectrpc.com/connect"
	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"skerry.internal/client"
	"skerry.internal/cmd/skerry/internal/display"
	"skerry.internal/internal/base/pause"
	"skerry.internal/proto/problem"
	skerryv1 "skerry.internal/proto/skerry/v1"
)

// changeFlags are what the commands that change an environment have in common.
type changeFlags struct {
	manager    string
	channels   []string
	index      string
	key        string
	background bool
	quiet      bool
}

func (f *changeFlags) register(flags *pflag.FlagSet) {
	f.registerWait(flags)
	flags.StringVar(&f.manager, "manager", "", "package manager: pip, uv, conda, cran or bioconductor (default: the environment's)")
	flags.StringArrayVar(&f.channels, "channel", nil, "conda channel; the runner must allow it (repeatable)")
	flags.StringVar(&f.index, "index-url", "", "Python package index; the runner must allow it")
}

func (f *changeFlags) registerWait(flags *pflag.FlagSet) {
	flags.StringVar(&f.key, "idempotency-key", "", "apply the change at most once for this key")
	flags.BoolVar(&f.background, "background", false, "do not wait; print the revision's ID")
	flags.BoolVar(&f.quiet, "quiet", false, "hide the build output")
}

// firstWait: the first answer comes at once, with what is to be followed.
func (f *changeFlags) firstWait() *uint32 { return new(uint32) }

// slice of a wait for a change.
const changeWait = 2 * time.Second

// changed follows a change to its end, the output of its steps on standard
// error, and prints the revision. One that did not become ready is an error.
func changed(ctx context.Context, a *app, c *client.Client, f changeFlags, env *skerryv1.Environment, rev *skerryv1.EnvironmentRevision) error {
	if f.background {
		return a.report(&skerryv1.GetRevisionResponse{Environment: env, Revision: rev}, "%s\n%s\n", env.GetId(), rev.GetId())
	}
	a.waitsForRevision(rev.GetId())
	steps := *a
	steps.stdout, steps.json = a.stderr, false
	line := a.progress(rev.GetOperation(), 0)
	defer line.clear()
	shown := 0
	for rev.GetState() == "building" {
		ms := waitMS(changeWait)
		if line != nil {
			ms = 1000
		}
		res, err := longWait(ctx, time.Time{}, c.Environments.GetRevision, &skerryv1.GetRevisionRequest{RevisionId: rev.GetId(), WaitMs: &ms})
		if err != nil {
			return fmt.Errorf("the change continues; check it with: skerry env show %s: %w", rev.GetId(), err)
		}
		env, rev = res.Msg.Environment, res.Msg.Revision
		line.step(changeStep(rev))
		for ; !f.quiet && shown < len(rev.GetSteps()); shown++ {
			step := rev.GetSteps()[shown]
			line.clear()
			_, _ = fmt.Fprintf(a.stderr, "skerry: step %s, %s\n", step.GetName(), step.GetExecutionId())
			out := &logPrinter{app: &steps, api: c, id: step.GetExecutionId()}
			if _, err := out.follow(ctx); err != nil && ctx.Err() != nil {
				return err
			}
		}
	}
	line.clear()
	if err := a.print(&skerryv1.GetRevisionResponse{Environment: env, Revision: rev}, func() error { return printRevision(a, env, rev) }); err != nil {
		return err
	}
	if rev.GetState() != "ready" {
		return &exitError{code: 1}
	}
	warnOutdated(a, env)
	return nil
}

func warnOutdated(a *app, env *skerryv1.Environment) {
	for _, id := range env.GetOutdatedInstances() {
		_, _ = fmt.Fprintf(a.stderr, "skerry: instance %s still has another revision; restart it with this one: skerry instance resume %[1]s --latest-environment\n", id)
	}
}

// changeStep names what a change does now.
func changeStep(rev *skerryv1.EnvironmentRevision) string {
	if steps := rev.GetSteps(); len(steps) > 0 {
		return fmt.Sprintf("%s: step %d, %s", rev.GetOperation(), len(steps), steps[len(steps)-1].GetName())
	}
	return rev.GetOperation()
}

func envShow(a *app) *cobra.Command {
	var wait time.Duration
	c := &cobra.Command{
		Use: "show {ENV | REVISION}", Short: "Show a revision, or an environment's head, with all its packages", Args: cobra.ExactArgs(1),
		Example: "  skerry env show science\n  skerry env show rev_01...\n  skerry env show rev_01... --wait 10m",
		RunE: a.connected(func(cmd *cobra.Command, c *client.Client, args []string) error {
			id, err := revisionToShow(cmd.Context(), c, args[0])
			if err != nil {
				return err
			}
			deadline := time.Now().Add(wait)
			if wait > 0 {
				a.waitsForRevision(id)
			}
			for {
				ms := waitMS(time.Until(deadline))
				res, err := c.Environments.GetRevision(cmd.Context(), connect.NewRequest(&skerryv1.GetRevisionRequest{RevisionId: id, WaitMs: &ms}))
				switch {
				case err != nil:
					return err
				case res.Msg.Revision.GetState() == "building" && time.Until(deadline) > 0:
					continue
				case a.json:
					return a.printJSON(res.Msg)
				}
				return printRevision(a, res.Msg.Environment, res.Msg.Revision)
			}
		}),
	}
	c.Flags().DurationVar(&wait, "wait", 0, "maximum time to wait for the build to finish")
	return c
}

// revisionToShow resolves an environment to its head, or to its newest revision if it has no head.
func revisionToShow(ctx context.Context, c *client.Client, text string) (string, error) {
	if strings.HasPrefix(text, "rev_") {
		return text, nil
	}
	res, err := c.Environments.ListRevisions(ctx, connect.NewRequest(&skerryv1.ListRevisionsRequest{EnvironmentId: text}))
	if err != nil {
		return "", err
	}
	head := res.Msg.GetEnvironment().GetHead()
	if all := res.Msg.GetRevisions(); head == "" && len(all) > 0 {
		return all[0].GetId(), nil
	}
	return head, nil
}

// printRevision shows a revision for people.
func printRevision(a *app, env *skerryv1.Environment, rev *skerryv1.EnvironmentRevision) error {
	rows := [][]string{{"environment", env.GetId() + "  " + env.GetName()}, {"revision", fmt.Sprintf("%s  number %d, %s", rev.GetId(), rev.GetNumber(), rev.GetState())},
		{"operation", rev.GetOperation() + " by " + rev.GetManager()}}
	add := func(name, value string) {
		for line := range strings.Lines(value) {
			rows, name = append(rows, []string{name, strings.TrimRight(line, "\r\n")}), ""
		}
	}
	if f := rev.GetFailure(); f != nil {
		add("failed", f.GetReason()+" "+f.GetStep())
		add("why", display.WithUnits(f.GetDetail()))
		add("remedy", strings.NewReplacer("skip_import", "--skip-import", "only_binary", "--only-binary").Replace(f.GetRemedy()))
	}
	for _, s := range rev.GetSteps() {
		add("step "+s.GetName(), s.GetExecutionId())
	}
	if rev.GetShippedFrom() != "" {
		add("shipped from", fmt.Sprintf("%s, %s moved (%s)", rev.GetShippedFrom(), display.Size(rev.GetShippedBytes()), display.OrDash(rev.GetRoute())))
	}
	if p := rev.GetPlatform(); p != nil {
		add("platform", fmt.Sprintf("%s/%s %s, version %s %s", p.GetOs(), p.GetArch(), p.GetLibc(), p.GetVersion(), p.GetInterpreter()))
	}
	if rev.GetState() == "ready" {
		add("size", fmt.Sprintf("%s in %d files", display.Size(rev.GetBytes()), rev.GetFiles()))
		add("digest", rev.GetDigest())
	}
	if err := a.table(rows); err != nil || len(rev.GetPackages()) == 0 {
		return err
	}
	list := [][]string{{"PACKAGE", "VERSION", "MANAGER", "SOURCE"}}
	for _, p := range rev.GetPackages() {
		name := p.GetName()
		if p.GetRequested() {
			name += " *"
		}
		list = append(list, []string{name, versionText(p), p.GetManager(), display.OrDash(p.GetSource())})
	}
	return a.table(list)
}

// pilotPause separates the attempts of a change that waits for a pilot.
const pilotPause = 250 * time.Millisecond

// change starts a change of an environment and follows it.
func change[Req, Res any, Started interface {
	*Res
	GetEnvironment() *skerryv1.Environment
	GetRevision() *skerryv1.EnvironmentRevision
}](ctx context.Context, a *app, c *client.Client, f changeFlags, start unary[Req, Res], req *Req) error {
	res, err := startWork(ctx, a, "change", "env list", start, req)
	// A scheduler usually needs longer to start a pilot than one call waits.
	for shown := ""; !f.background && problem.Of(err).GetReason() == problem.WaitingForPilot; {
		if wire, ok := errors.AsType[*connect.Error](err); ok && wire.Message() != shown && !f.quiet {
			shown = wire.Message()
			_, _ = fmt.Fprintf(a.stderr, "skerry: %s\n", display.OneLine(strings.TrimSuffix(shown, "; "+problem.Of(err).GetRemedy())))
		}
		if !pause.For(ctx, pilotPause) {
			return err
		}
		res, err = startWork(ctx, a, "change", "env list", start, req)
	}
	if err != nil {
		return err
	}
	if w, ok := any(res.Msg).(interface{ GetWarnings() []string }); ok {
		for _, text := range w.GetWarnings() {
			_, _ = fmt.Fprintf(a.stderr, "skerry: warning: %s\n", text)
		}
	}
	return changed(ctx, a, c, f, Started(res.Msg).GetEnvironment(), Started(res.Msg).GetRevision())
}
