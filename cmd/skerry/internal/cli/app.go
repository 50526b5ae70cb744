// Package cli implements the commands of skerry. It reaches a cluster only through
// package client, and builds for Linux, macOS and Windows.
package cli

import (
	"context"
	"errors"
	"fmt"
	"os"
	"os/signal"
	"runtime/debug"
	"strings"
	"syscall"
	"time"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"skerry.internal/client"
	"skerry.internal/cmd/skerry/internal/display"
	"skerry.internal/internal/adapter/docker/buildx"
	"skerry.internal/internal/api/origin"
	"skerry.internal/internal/base/rendezvous"
	"skerry.internal/internal/format/cliflag"
	"skerry.internal/internal/telemetry/traceparent"
)

// exitError ends the program with a code and, unless err is nil, a message.
type exitError struct {
	code int
	err  error
}

// Error implements error.
func (e *exitError) Error() string {
	if e.err == nil {
		return fmt.Sprintf("exit %d", e.code)
	}
	return e.err.Error()
}

// Exit codes beside those of waited commands.
const (
	exitStillRunning = 124
	exitOwnError     = 125
)

// Program is the skerry command.
type Program struct {
	Version string
	// Host is nil on systems that cannot run the daemons.
	Host Host
}

// Main executes the process's command line and exits.
func (p Program) Main() {
	// Most commands end before they would need a collection, which takes an eighth of their CPU time.
	if os.Getenv("GOGC") == "" {
		usual := debug.SetGCPercent(400)
		time.AfterFunc(100*time.Millisecond, func() { debug.SetGCPercent(usual) })
	}
	ctx, _ := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM)
	if buildx.IsPlugin(os.Args[0]) {
		os.Exit(buildx.Main(ctx, os.Args[1:], os.Stdin, os.Stdout, os.Stderr))
	}
	os.Exit(p.Run(ctx, os.Args[1:], os.Stdin, os.Stdout, os.Stderr))
}

// Run executes a command line and returns its exit code.
func (p Program) Run(ctx context.Context, args []string, stdin *os.File, stdout, stderr *os.File) int {
	a := &app{Program: p, stdin: stdin, stdout: stdout, stderr: stderr}
	root := a.command()
	root.SetArgs(args)
	root.SetIn(stdin)
	root.SetOut(stdout)
	root.SetErr(stderr)
	ctx = traceparent.With(origin.With(ctx, origin.Origin{Via: origin.CLI}), os.Getenv("TRACEPARENT"))
	ctx = rendezvous.WithNotice(ctx, func(err error) { fmt.Fprintf(stderr, "skerry: %s\n", display.OneLine(err.Error())) })
	cmd, err := cliflag.Adapt(root).ExecuteContextC(ctx)
	if err == nil {
		return 0
	}
	if a.running == nil {
		err = usage(cmd, err)
	}
	var exit *exitError
	if errors.As(err, &exit) {
		if exit.err != nil {
			a.fail(exit.err)
		}
		return exit.code
	}
	a.fail(err)
	return exitOwnError
}

// app is what every command shares.
type app struct {
	Program
	stdin, stdout, stderr *os.File
	// running is set once the words of the command line were understood.
	running *cobra.Command
	// leftBehind says what an interrupt would leave running, and how to follow it.
	leftBehind string

	json    bool
	config  client.Config
	globals *pflag.FlagSet

	warnedStale, warnedEmpty bool
}

func (a *app) command() *cobra.Command {
	root := &cobra.Command{
		Use:           "skerry",
		Short:         "Run agents' work in sandboxes on compute hosts",
		Example:       "  skerry dev &\n  skerry sh 'python3 analyse.py > result.csv'\n  skerry file cat result.csv",
		SilenceUsage:  true,
		SilenceErrors: true,
		Version:       a.Version,

		PersistentPreRun: func(cmd *cobra.Command, _ []string) { a.running = cmd },
	}
	flags := root.PersistentFlags()
	a.globals = flags
	flags.BoolVar(&a.json, "json", false, "print the response as JSON")
	flags.StringVar(&a.config.Endpoint, "endpoint", "", "coordinator URL, or several separated by commas for failover (default: $SKERRY_ENDPOINT, then the context file)")
	flags.StringVar(&a.config.Token, "token", "", "bearer token; visible in ps, so prefer the variable (default: $SKERRY_TOKEN, then the context file)")
	flags.StringVar(&a.config.ContextFile, "context", "", "file with a saved endpoint and token (default: $SKERRY_CONTEXT, then skerry/context.json in the user's configuration directory)")
	flags.StringVar(&a.config.CAFile, "ca-file", "", "PEM file of CAs to trust for https (default: $SKERRY_CA_FILE, then the system's CAs)")
	addByTask(a, root)
	completeFrom(a, root)
	return group(root)
}

// group puts commands below c. It refuses words that name none of them, and
// without any shows its help.
func group(c *cobra.Command, commands ...*cobra.Command) *cobra.Command {
	c.AddCommand(commands...)
	c.Args, c.SuggestionsMinimumDistance, c.DisableFlagsInUseLine = cobra.ArbitraryArgs, 2, true
	c.RunE = func(cmd *cobra.Command, args []string) error {
		if len(args) == 0 {
			return cmd.Help()
		}
		err := fmt.Errorf("unknown command %q", args[0])
		if close := cmd.SuggestionsFor(args[0]); len(close) > 0 {
			err = fmt.Errorf("%w; did you mean %s?", err, strings.Join(close, " or "))
		}
		return usage(cmd, err)
	}
	return c
}

// optional returns an argument, or "" if it was omitted.
func optional(args []string, i int) string {
	if i >= len(args) {
		return ""
	}
	return args[i]
}

// usage says where to read what may be typed.
func usage(cmd *cobra.Command, err error) error {
	return fmt.Errorf("%w; see: %s --help", err, cmd.CommandPath())
}

// choices lets the shell complete a flag whose values are known.
func choices(c *cobra.Command, flag string, values ...string) {
	// It fails only for a flag that does not exist; a test completes them all.
	_ = c.RegisterFlagCompletionFunc(flag, cobra.FixedCompletions(values, cobra.ShellCompDirectiveNoFileComp))
}

func versionCommand(a *app) *cobra.Command {
	return &cobra.Command{
		Use: "version", Short: "Print the version", Example: "  skerry version", Args: cobra.NoArgs,
		RunE: func(*cobra.Command, []string) error {
			return a.report(map[string]string{"version": a.Version}, "%s\n", a.Version)
		},
	}
}
