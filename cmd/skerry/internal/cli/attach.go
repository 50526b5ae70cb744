package cli

import (
	"context"
	"errors"
	"fmt"
	"time"

	"connectrpc.com/connect"
	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"skerry.internal/client"
	"skerry.internal/internal/base/pause"
	skerryv1 "skerry.internal/proto/skerry/v1"
)

// interactiveFlags are those of sh and run that join this program's terminal to
// the command.
type interactiveFlags struct {
	stdin    bool
	terminal bool
	keys     string
	set      *pflag.FlagSet
}

func (f *interactiveFlags) register(flags *pflag.FlagSet) {
	f.set = flags
	flags.BoolVarP(&f.stdin, "interactive", "i", false, "stream standard input to the command")
	flags.BoolVarP(&f.terminal, "tty", "t", false, "give the command a terminal")
	flags.StringVar(&f.keys, "detach-keys", defaultDetachKeys, "key sequence that detaches, with -it; empty disables it")
}

func (f *interactiveFlags) any() bool { return f.stdin || f.terminal }

// check refuses what does not go together.
func (f *interactiveFlags) check(a *app, run *runFlags) error {
	switch {
	case run.stdin:
		return errors.New("stdin: give either --stdin or --interactive")
	case a.json && !run.background:
		return errors.New("json: an interactive command's output is not JSON; with --background the record is printed")
	case f.terminal && f.stdin && !run.background && !isTerminal(a.stdin):
		return errors.New("tty: standard input is not a terminal; omit -t to pipe input to the command")
	}
	_, err := parseKeys(f.keys)
	return err
}

// options says how input is to reach the command.
func (f *interactiveFlags) options(a *app) *skerryv1.Interactive {
	if !f.terminal {
		return &skerryv1.Interactive{Stdin: true}
	}
	rows, cols, _ := a.windowSize()
	return &skerryv1.Interactive{Terminal: &skerryv1.TerminalOptions{Rows: rows, Cols: cols, Term: termName()}}
}

// interact joins the standard streams to an execution just started. Without
// --wait it waits for as long as that takes.
func interact(ctx context.Context, a *app, c *client.Client, f *runFlags, e *skerryv1.Execution) error {
	waiting := ctx
	if f.set.Changed("wait") {
		var cancel context.CancelFunc
		waiting, cancel = context.WithTimeout(ctx, f.wait)
		defer cancel()
	}
	s := newSession(a, c, e)
	s.input = f.interactiveFlags.stdin
	s.keys, _ = parseKeys(f.keys) // checked before
	return attend(ctx, waiting, a, s, 0)
}

// attend runs a session until waiting expires, and ends as the command did.
func attend(ctx, waiting context.Context, a *app, s *session, cursor uint64) error {
	out := &logPrinter{app: a, api: s.api, id: s.id, cursor: cursor}
	e, err := s.run(waiting, out)
	switch {
	case errors.Is(err, errDetached):
		_, err := fmt.Fprintf(a.stderr, "\nskerry: detached; execution %s continues; attach again with: skerry exec attach %s\n", s.id, s.id)
		return err
	case errors.Is(err, context.DeadlineExceeded):
		e, err = out.afterWait(ctx)
	}
	if err != nil {
		return err
	}
	return out.exit(e)
}

func execAttach(a *app) *cobra.Command {
	var fromStart, noStdin bool
	var keys string
	c := &cobra.Command{
		Use: "attach ID", Short: "Attach this terminal to a running execution",
		Long: "Follow an execution's output and, if it was started with --interactive or --tty, send it input.\n" +
			"The exit code is the execution's. The detach keys leave it running. Several clients can attach concurrently.\n" +
			"Output reaches the terminal unfiltered; skerry top shows it without escape sequences.",
		Example: "  skerry exec attach ex_01...\n  skerry exec attach --from-start --no-stdin ex_01...\n  skerry exec attach --detach-keys ctrl-],q ex_01...",
		Args:    cobra.ExactArgs(1),
		RunE: a.connected(func(cmd *cobra.Command, c *client.Client, args []string) error {
			if a.json {
				return errors.New("json: an attached terminal is not JSON; read it with: skerry exec logs --json")
			}
			parsed, err := parseKeys(keys)
			if err != nil {
				return err
			}
			return attach(cmd.Context(), a, c, args[0], attachment{fromStart, !noStdin, parsed})
		}),
	}
	c.Flags().BoolVar(&fromStart, "from-start", false, "print earlier output as well")
	c.Flags().BoolVar(&noStdin, "no-stdin", false, "send no input; ctrl-c detaches")
	c.Flags().StringVar(&keys, "detach-keys", defaultDetachKeys, "key sequence that detaches; empty disables it")
	return c
}

type attachment struct {
	fromStart, input bool
	keys             []byte
}

func attach(ctx context.Context, a *app, c *client.Client, id string, how attachment) error {
	a.waitsFor("execution", id, "exec attach")
	e, err := attachable(ctx, c, id)
	if err != nil {
		return err
	}
	var cursor uint64
	if !how.fromStart {
		var none uint32
		res, err := c.Executions.ReadExecutionLogs(ctx, connect.NewRequest(&skerryv1.ReadExecutionLogsRequest{ExecutionId: id, TailBytes: &none, MaxBytes: 1}))
		if err != nil {
			return err
		}
		cursor = res.Msg.NextCursor
	}
	s := newSession(a, c, e)
	s.input = how.input && e.Interactive && !skerryv1.Terminal(e.State)
	s.keys, s.redraw = how.keys, true
	if how.input && !e.Interactive {
		_, _ = fmt.Fprintf(a.stderr, "skerry: execution %s takes no input; following its output\n", id)
	}
	return attend(ctx, ctx, a, s, cursor)
}

// attachable gives the execution; one that is queued is waited for.
func attachable(ctx context.Context, c *client.Client, id string) (*skerryv1.Execution, error) {
	e := &skerryv1.Execution{Id: id}
	for {
		res, err := c.Executions.GetExecution(ctx, connect.NewRequest(&skerryv1.GetExecutionRequest{ExecutionId: id}))
		if err != nil {
			return nil, err
		}
		if e = res.Msg.Execution; e.State != skerryv1.StateQueued {
			return e, nil
		}
		if !pause.For(ctx, time.Second) {
			return nil, ctx.Err()
		}
	}
}
