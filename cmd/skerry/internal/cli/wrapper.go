package cli

import (
	"cmp"
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"os/signal"
	"strings"
	"syscall"
	"time"

	"connectrpc.com/connect"
	"golang.org/x/term"

	"skerry.internal/client"
	"skerry.internal/cmd/skerry/internal/display"
	"skerry.internal/internal/adapter/docker"
	"skerry.internal/internal/adapter/instanceio"
	"skerry.internal/proto/problem"
	skerryv1 "skerry.internal/proto/skerry/v1"
	"skerry.internal/proto/skerry/v1/skerryv1connect"
)

// cleanUpPatience is how long a wrapper waits for an unreachable daemon before and after its command.
const cleanUpPatience = 3 * time.Minute

// wrapper runs a command beside a listener.
type wrapper struct {
	// run is the label ending.LabelRun of its instances.
	run string
	// singular and noun are what the command calls one of them, and several.
	singular, noun string
	failOnFault    bool
	// unreported says that the history lacks some of its faults.
	unreported bool
	// runner and network are the listener's.
	runner, network string
	variables       map[string]string
	// cleanUp removes the instances, and delivers the listener's reports of faults.
	cleanUp func(context.Context) error
}

func newWrapper(singular, noun string) *wrapper {
	return &wrapper{run: strings.ToLower(rand.Text()[:12]), singular: singular, noun: noun}
}

// wrap returns the command's result. It serves through an interrupt, because harnesses then remove their instances themselves.
func (w *wrapper) wrap(ctx context.Context, a *app, args []string) error {
	cfg, err := a.loadConfig()
	if err != nil {
		return err
	}
	api, err := client.New(cfg)
	if err != nil {
		return err
	}
	defer api.Close()
	ctx = instanceio.WithPatience(ctx, cleanUpPatience)
	reachable, stopWatching := untilAbandoned(ctx, api)
	defer stopWatching()
	child := w.command(a, args)
	var result error
	if child.Err == nil { // a misspelt command needs no pilot
		result = w.awaitPilot(ctx, a, api)
	}
	signals := make(chan os.Signal, 4)
	signal.Notify(signals, os.Interrupt, syscall.SIGTERM)
	if !signal.Ignored(syscall.SIGHUP) { // as under nohup
		signal.Notify(signals, syscall.SIGHUP)
	}
	defer signal.Stop(signals)
	// The cleanup closes the listener, so that a terminated command does not wait for the cluster either.
	cleaned := make(chan error, 1)
	keepServing := context.AfterFunc(reachable, func() { cleaned <- w.cleanUp(reachable) })
	if result == nil {
		result = a.superviseChild(child, signals)
	}
	ctx, stop := signal.NotifyContext(reachable, os.Interrupt)
	defer stop()
	if keepServing() {
		cleaned <- w.cleanUp(ctx)
	}
	result = w.finish(a, result, <-cleaned)
	if child.Process != nil && !w.summarize(ctx, a, api) && w.failOnFault && result == nil {
		return &exitError{code: exitClusterFault}
	}
	return result
}

func (w *wrapper) command(a *app, args []string) *exec.Cmd {
	child := exec.Command(args[0], args[1:]...)
	child.Stdin, child.Stdout, child.Stderr, child.Env = a.stdin, a.stdout, a.stderr, append(os.Environ(), "SKERRY_RUN="+w.run)
	for name, value := range w.variables {
		child.Env = append(child.Env, name+"="+value)
	}
	return child
}

// awaitPilot keeps the time in a batch system's queue out of the command's own timeouts. It prints each new reason.
func (w *wrapper) awaitPilot(ctx context.Context, a *app, api *client.Client) error {
	runners, err := instanceio.Call(ctx, api.Runners.ListRunners, &skerryv1.ListRunnersRequest{})
	if err != nil {
		return err
	}
	if err := instanceio.CheckTarget(runners, w.runner, w.network); err != nil || len(runners.Pools) == 0 {
		return err
	}
	placement, shown := skerryv1connect.NewInstancePlacementServiceClient(api.Connection()), ""
	queue := instanceio.Queue{API: skerryv1connect.NewStartQueueServiceClient(api.Connection()), Refresh: time.Second}
	err = queue.Do(ctx, func(reason error) {
		text := strings.TrimSuffix(display.OneLine(display.Message(reason)), "; "+problem.Of(reason).GetRemedy())
		if text != shown {
			fmt.Fprintf(a.stderr, "skerry: %s\n", strings.Replace(text, "the instance waits", "the command waits", 1))
		}
		shown = text
	}, func() error {
		_, err := placement.AwaitPilot(ctx, connect.NewRequest(&skerryv1.AwaitPilotRequest{Runner: w.runner, WaitMs: new(uint32(1000))}))
		return err
	})
	if connect.CodeOf(err) == connect.CodeUnimplemented { // with an older coordinator, each start waits
		return nil
	}
	return cmp.Or(ctx.Err(), err)
}

// finish reports the cleanup's error, and returns the wrapper's result.
func (w *wrapper) finish(a *app, result, err error) error {
	w.unreported = errors.Is(err, instanceio.ErrUnreported)
	switch {
	case errors.Is(err, docker.ErrKept) && result == nil:
		result = err
	case errors.Is(err, docker.ErrKept), w.unreported:
		fmt.Fprintf(a.stderr, "skerry: %s\n", err)
	case err != nil:
		fmt.Fprintf(a.stderr, "skerry: some %s stay until their lease ends: %s\n", w.noun, cleanUpFailure(err))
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
