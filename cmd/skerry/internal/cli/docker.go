package cli

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"maps"
	"os"
	"os/exec"
	"os/signal"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"time"

	"github.com/spf13/cobra"
	"golang.org/x/term"

	"skerry.internal/cmd/skerry/internal/display"
	"skerry.internal/internal/adapter/docker"
	"skerry.internal/internal/base/clientfile"
)

func dockerCommand(a *app) *cobra.Command {
	var cfg docker.Config
	c := &cobra.Command{
		Use: "docker [-- COMMAND...]", Short: "Run a program that expects Docker on the cluster",
		Long: "Serve Docker's API on a Unix socket that only you can open. Containers are instances on the cluster.\n" +
			"With a command, set DOCKER_HOST for it, remove its containers when it ends, and exit with its code.\n" +
			"Without one, print the variables and keep serving. That listener finds its containers again after a restart.",
		Example: "  skerry docker --runner cpu --network mirror -- inspect eval task.py\n  skerry docker -- docker run --rm debian:12 uname -a\n  skerry docker",
		RunE: func(cmd *cobra.Command, args []string) error {
			if len(args) == 0 {
				cfg.Name = cmp.Or(cfg.Name, "default")
			}
			l, err := a.listenDocker(cmd.Context(), cfg)
			if err != nil {
				return err
			}
			defer l.Close()
			if len(args) > 0 {
				return a.runWithDocker(cmd.Context(), l, args)
			}
			line := "export"
			for _, name := range slices.Sorted(maps.Keys(l.Variables)) {
				line += " " + name + "=" + shellWord(l.Variables[name])
			}
			_ = a.report(l.Variables, "%s\n", line)
			<-cmd.Context().Done()
			return nil
		},
	}
	flags := c.Flags()
	flags.SetInterspersed(false)
	flags.StringVar(&cfg.Runner, "runner", "", "runner or pool for the containers (default: each is placed on any runner)")
	flags.StringVar(&cfg.Network, "network", "", "network policy of containers and builds (default: the runner's)")
	flags.StringVar(&cfg.Name, "name", "", "name of the listener, by which a later one finds its containers (default: none with a command, otherwise \"default\")")
	flags.StringVar(&cfg.Binds, "binds", "", "mount, copy, or auto, which copies a bind only if the runner cannot mount it (default: $SKERRY_DOCKER_BINDS, or auto)")
	flags.DurationVar(&cfg.Lease, "lease", 30*time.Minute, "how long containers run on while the listener is down or cannot reach them")
	return c
}

func shellWord(text string) string {
	if strings.Trim(strings.ToLower(text), "abcdefghijklmnopqrstuvwxyz0123456789/:._+-") == "" {
		return text
	}
	return "'" + strings.ReplaceAll(text, "'", `'\''`) + "'"
}

func (a *app) listenDocker(ctx context.Context, cfg docker.Config) (*docker.Listener, error) {
	if cfg.Lease < time.Second || cfg.Lease > 365*24*time.Hour {
		return nil, errors.New("--lease: give a time between one second and a year, such as 30m")
	}
	file, err := clientfile.ContextPath(a.config.ContextFile)
	if err != nil {
		return nil, err
	}
	if cfg.Client, err = a.loadConfig(); err != nil {
		return nil, err
	}
	cfg.Client.ContextFile, cfg.Binds = file, cmp.Or(cfg.Binds, os.Getenv("SKERRY_DOCKER_BINDS"))
	cfg.Dir, cfg.Version, cfg.Log = filepath.Join(filepath.Dir(file), "docker"), a.Version, slog.New(slog.NewTextHandler(a.stderr, nil))
	return docker.Listen(ctx, cfg)
}

// runWithDocker serves through an interrupt, because harnesses then remove their containers themselves.
func (a *app) runWithDocker(ctx context.Context, l *docker.Listener, args []string) error {
	child := exec.Command(args[0], args[1:]...)
	child.Stdin, child.Stdout, child.Stderr, child.Env = a.stdin, a.stdout, a.stderr, os.Environ()
	for name, value := range l.Variables {
		child.Env = append(child.Env, name+"="+value)
	}
	signals := make(chan os.Signal, 4)
	signal.Notify(signals, os.Interrupt, syscall.SIGTERM)
	if !signal.Ignored(syscall.SIGHUP) { // as under nohup
		signal.Notify(signals, syscall.SIGHUP)
	}
	defer signal.Stop(signals)
	result := a.superviseChild(child, signals)
	ctx, stop := signal.NotifyContext(context.WithoutCancel(ctx), os.Interrupt)
	defer stop()
	switch err := l.CleanUp(ctx); {
	case errors.Is(err, docker.ErrKept) && result == nil:
		return err
	case errors.Is(err, docker.ErrKept):
		fmt.Fprintf(a.stderr, "skerry: %s\n", err)
	case err != nil:
		fmt.Fprintf(a.stderr, "skerry: some containers stay until their lease ends: %s\n", display.OneLine(display.Message(err)))
	}
	return result
}

func (a *app) superviseChild(child *exec.Cmd, signals <-chan os.Signal) error {
	if err := child.Start(); err != nil {
		return &exitError{code: 127, err: err}
	}
	// A terminal sends its interrupt to the child too, and many programs skip their cleanup at a second one.
	onTerminal := term.IsTerminal(int(a.stdin.Fd())) || term.IsTerminal(int(a.stderr.Fd()))
	done := make(chan error, 1)
	go func() { done <- child.Wait() }()
	for {
		select {
		case s := <-signals:
			if s != os.Interrupt || !onTerminal {
				_ = child.Process.Signal(s) // it has just ended
			}
		case err := <-done:
			exit, failed := errors.AsType[*exec.ExitError](err)
			if !failed {
				return err
			}
			if status, ok := exit.Sys().(syscall.WaitStatus); ok && status.Signaled() {
				return &exitError{code: 128 + int(status.Signal())}
			}
			return &exitError{code: exit.ExitCode()}
		}
	}
}
