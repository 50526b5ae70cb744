package cli

import (
	"context"
	"errors"
	"fmt"
	"io"
	"strings"
	"time"

	"connectrpc.com/connect"
	"github.com/spf13/cobra"

	"skerry.internal/client"
	"skerry.internal/cmd/skerry/internal/display"
	"skerry.internal/internal/api/chain"
	"skerry.internal/internal/base/pause"
	skerryv1 "skerry.internal/proto/skerry/v1"
	"skerry.internal/proto/skerry/v1/skerryv1connect"
)

const (
	// rerunPoll is the wait of one call.
	rerunPoll = 10 * time.Second
	// rerunIDWait is how long an interrupted start may still take.
	rerunIDWait = rerunPoll + 2*time.Second
	// exitRerunInterrupted is a shell's code for SIGINT.
	exitRerunInterrupted = 130
	// shownRerunCommand limits the command in a rerun's result.
	shownRerunCommand = 1000
)

type rerunFlags struct {
	request      skerryv1.RerunArtifactRequest
	version      uint32
	env          []string
	id           string
	wait         time.Duration
	keep, delete bool
	skip         []string
	yes          bool
}

func artifactRerun(a *app) *cobra.Command {
	var f rerunFlags
	c := &cobra.Command{
		Use: "rerun NAME", Short: "Run an artifact's recipe again, and compare the bytes",
		Long: "Run the command that made an artifact in a new fork of its input files, with its environment and image. The original is not changed.\n" +
			"That checks one step. With --from-sources, all steps of the recipe run again, and the result names the first whose output differs.\n" +
			"The exit code is 0 if the bytes are the same, 1 if they differ or the command failed, 124 if --wait has passed, and 125 if the rerun was inconclusive.\n" +
			"The fork is deleted if the bytes are the same, and otherwise a day after the command has ended.",
		Example: "  skerry artifact rerun fit.png\n  skerry artifact rerun fit.png --from-sources --skip 3,5-7\n  skerry artifact rerun fit.png --runner node18 --env API_KEY=$API_KEY\n  skerry artifact rerun --id rerun-4kq7w2m5xa",
		Args:    f.checkArgs,
		RunE: a.connected(func(cmd *cobra.Command, c *client.Client, args []string) error {
			recipes := skerryv1connect.NewRecipeServiceClient(c.Connection())
			if f.delete {
				return call(cmd, a, recipes.DeleteRerun, &skerryv1.DeleteRerunRequest{RerunId: f.id}, silent)
			}
			if !cmd.Flags().Changed("wait") {
				f.wait = unlimitedWait
			}
			return f.run(cmd.Context(), a, recipes, args)
		}),
	}
	versionFlag(c, &f.version, "version number (default: the latest)")
	flags := c.Flags()
	flags.BoolVar(&f.request.FromSources, "from-sources", false, "run every step that skerry artifact recipe lists, starting from the sources")
	flags.StringSliceVar(&f.skip, "skip", nil, "with --from-sources: `steps` to leave out, such as 3,5-7; their original files are reused")
	flags.BoolVarP(&f.yes, "yes", "y", false, "with --from-sources: do not ask for confirmation")
	flags.StringVar(&f.request.Runner, "runner", "", "runner to use (default: the original's, if it is available)")
	flags.StringArrayVar(&f.env, "env", nil, "variable to set, as NAME=VALUE, such as one whose value was not recorded (repeatable)")
	flags.StringVar(&f.request.Network, "network", "", "name of a network policy, or none (default: the original's)")
	flags.BoolVar(&f.request.WritableVolumes, "writable-volumes", false, "let the command write to volumes, where it may replace the original's files")
	flags.DurationVar(&f.wait, "wait", 0, "maximum time to wait; the rerun then continues (default: unlimited)")
	flags.BoolVar(&f.keep, "keep", false, "keep the fork for a day, even if the bytes are the same")
	flags.StringVar(&f.id, "id", "", "wait for this rerun instead of starting one")
	flags.BoolVar(&f.delete, "delete", false, "with --id: stop the rerun and delete its fork")
	for _, start := range []string{"version", "runner", "env", "network", "writable-volumes", "from-sources", "skip"} {
		c.MarkFlagsMutuallyExclusive("id", start)
	}
	return c
}

func (f *rerunFlags) checkArgs(cmd *cobra.Command, args []string) error {
	switch {
	case f.id != "" && len(args) > 0:
		return errors.New("give either NAME, to start a rerun, or --id")
	case f.id != "":
		return nil
	case len(f.skip) > 0 && !f.request.FromSources:
		return errors.New("--skip needs --from-sources")
	case f.delete:
		return errors.New("--delete needs --id; to delete an artifact, use skerry artifact delete")
	}
	return cobra.ExactArgs(1)(cmd, args)
}

func (f *rerunFlags) run(ctx context.Context, a *app, recipes skerryv1connect.RecipeServiceClient, args []string) error {
	if f.request.FromSources {
		if err := f.confirmChain(ctx, a, recipes, args[0]); err != nil {
			return err
		}
	}
	deadline := time.Now().Add(f.wait)
	waitMS := func() uint32 { return uint32(min(max(time.Until(deadline), 0), rerunPoll).Milliseconds()) }
	r := &skerryv1.Rerun{Id: f.id}
	var err error
	if f.id == "" {
		if r, err = f.start(ctx, a, recipes, args[0], waitMS()); err != nil {
			return err
		}
	}
	if id := r.Id; r.Outcome == "" {
		if r, err = awaitRerun(ctx, a.stderr, recipes, id, waitMS); err != nil {
			return rerunLeft(ctx, id, err)
		}
	}
	deleted := r.Outcome == skerryv1.RerunSame && !f.keep
	if deleted { // if this fails, the fork expires
		_, _ = recipes.DeleteRerun(ctx, connect.NewRequest(&skerryv1.DeleteRerunRequest{RerunId: r.Id}))
	}
	if err := a.print(r, func() error { return showRerun(a, r, deleted) }); err != nil {
		return err
	}
	return rerunExit(r)
}

// start is not cut short by an interrupt, because the rerun would continue without a known id.
func (f *rerunFlags) start(ctx context.Context, a *app, recipes skerryv1connect.RecipeServiceClient, name string, waitMS uint32) (*skerryv1.Rerun, error) {
	env, other, err := parseEnv(f.env)
	if err != nil || other != "" {
		return nil, errors.New("--env: use NAME=VALUE; a rerun always has the recipe's environment")
	}
	f.request.Artifact, f.request.Env, f.request.WaitMs, f.request.ReturnWhenStarted = artifactNamed(name, f.version), env, waitMS, true
	patient, cancel := context.WithCancel(context.WithoutCancel(ctx))
	defer cancel()
	stop := context.AfterFunc(ctx, func() {
		_, _ = fmt.Fprintln(a.stderr, "skerry: interrupted; waiting for the id of the rerun")
		time.AfterFunc(rerunIDWait, cancel)
	})
	defer stop()
	res, err := recipes.RerunArtifact(patient, connect.NewRequest(&f.request))
	if err != nil && patient.Err() != nil {
		return nil, &exitError{code: exitRerunInterrupted, err: errors.New("the rerun may have started; if so, skerry agent list shows it as a child named rerun-...")}
	}
	if err != nil {
		return nil, err
	}
	r := res.Msg.GetRerun()
	if r.GetOutcome() == "" {
		_, _ = fmt.Fprintf(a.stderr, "skerry: started %s\n", r.GetId())
	}
	return r, nil
}

// rerunLeft is the error of a wait that ended before its rerun did.
func rerunLeft(ctx context.Context, id string, err error) error {
	if ctx.Err() == nil {
		return err
	}
	return &exitError{code: exitRerunInterrupted,
		err: fmt.Errorf("interrupted; %s continues; follow it with: skerry artifact rerun --id %[1]s; add --delete to stop it", id)}
}

// awaitRerun continues through restarts of the daemons, until waitMS returns 0. It says what the rerun waits for.
func awaitRerun(ctx context.Context, progress io.Writer, recipes skerryv1connect.RecipeServiceClient, id string, waitMS func() uint32) (*skerryv1.Rerun, error) {
	said := ""
	for {
		res, err := recipes.GetRerun(ctx, connect.NewRequest(&skerryv1.GetRerunRequest{RerunId: id, WaitMs: waitMS()}))
		switch {
		case err == nil && (res.Msg.GetRerun().GetOutcome() != "" || waitMS() == 0):
			return res.Msg.GetRerun(), nil
		case err != nil && (!client.Temporary(err) || waitMS() == 0 || !pause.For(ctx, time.Second)):
			return nil, err
		}
		if state := rerunState(res, err); state != said {
			said = state
			_, _ = fmt.Fprintf(progress, "skerry: %s\n", display.OneLine(state))
		}
	}
}

func rerunState(res *connect.Response[skerryv1.GetRerunResponse], err error) string {
	if err != nil {
		return "still waiting: " + err.Error()
	}
	return res.Msg.GetRerun().GetDetail()
}

func showRerun(a *app, r *skerryv1.Rerun, deleted bool) error {
	var out strings.Builder
	line := func(format string, args ...any) {
		out.WriteString(display.OneLine(fmt.Sprintf(format, args...)) + "\n")
	}
	line("%s, version %d, on %s: %s", r.GetArtifact().GetName(), r.GetArtifact().GetVersion(), r.Runner, r.Detail)
	if c := r.GetExecution().GetCommand(); c != nil && !r.FromSources {
		line("command: %s", display.CommandStart(c, shownRerunCommand))
	}
	if r.Execution != nil {
		line("compared: %s", r.Path)
	}
	if r.Outcome == skerryv1.RerunDifferent {
		line("  original  %s", r.ExpectedDigest)
		line("  rerun     %s", r.Digest)
	}
	for _, text := range chain.Report(r) {
		line("%s", text)
	}
	for _, u := range r.Unfixed {
		line("not fixed: %s", u.Detail)
	}
	if e := r.Execution; e != nil && !deleted {
		line("output: skerry exec logs %s", e.Id)
		line("files:  skerry file ls --workspace %s", r.Workspace)
	}
	if r.Outcome == "" {
		line("follow: skerry artifact rerun --id %s", r.Id)
	}
	if !deleted && r.Workspace != "" {
		line("delete: skerry artifact rerun --id %s --delete", r.Id)
	}
	return a.printf("%s", out.String())
}

func rerunExit(r *skerryv1.Rerun) error {
	switch r.Outcome {
	case skerryv1.RerunSame:
		return nil
	case "":
		return &exitError{code: exitStillRunning}
	case skerryv1.RerunInconclusive:
		return &exitError{code: exitOwnError}
	}
	return &exitError{code: 1}
}
