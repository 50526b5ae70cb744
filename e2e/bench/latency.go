package main

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"syscall"
	"time"

	"connectrpc.com/connect"

	"skerry.internal/e2e/internal/measure"
	skerryv1 "skerry.internal/proto/skerry/v1"
	"skerry.internal/proto/skerry/v1/skerryv1connect"
)

const (
	pause  = 50 * time.Millisecond
	warmUp = 5
)

// compare alternates two calls, each after a pause, so that the machine's noise affects both.
func compare(title, budget string, n int, ours, peer func() error) error {
	var took [2][]time.Duration
	for range n + warmUp {
		for i, call := range []func() error{ours, peer} {
			time.Sleep(pause)
			began := time.Now()
			if err := call(); err != nil {
				return err
			}
			took[i] = append(took[i], time.Since(began))
		}
	}
	fmt.Printf("%s, %d calls; budget for p50: %s\n", title, n, budget)
	for _, percent := range []int{50, 90} {
		at := func(i int) float64 {
			return measure.Millis(slices.Sorted(slices.Values(took[i][warmUp:]))[percent*(n-1)/100])
		}
		fmt.Printf("  p%d  %8.2f ms against %8.2f ms   ratio %.2f\n", percent, at(0), at(1), at(0)/at(1))
	}
	return nil
}

func (d *dev) agent(name string) (token string, _ error) {
	tokens := skerryv1connect.NewTokenServiceClient(withToken(d.Ready.Token), d.Ready.Endpoint)
	res, err := tokens.CreateToken(context.Background(), connect.NewRequest(&skerryv1.CreateTokenRequest{Subject: name}))
	if err != nil {
		return "", err
	}
	return res.Msg.Secret, nil
}

// command returns a call that runs true under a network policy.
func (d *dev) command(token, network string) func() error {
	o := &skerryv1.RunOptions{Network: network}
	c := d.client(token)
	return func() error {
		res, err := c.RunShell(context.Background(), connect.NewRequest(&skerryv1.RunShellRequest{Command: "true", Options: o}))
		if err != nil {
			return err
		}
		if e := res.Msg.Execution; e.State != skerryv1.StateCompleted || e.GetSnapshot().GetDigest() == "" {
			return fmt.Errorf("execution %s is %s (%v)", e.Id, e.State, e.Verdict)
		}
		return nil
	}
}

func (d *dev) write(token string) func() error {
	c := skerryv1connect.NewFileServiceClient(withToken(token), d.Ready.Endpoint)
	return func() error {
		_, err := c.WriteFile(context.Background(), connect.NewRequest(&skerryv1.WriteFileRequest{Path: "note.txt", IfExists: "overwrite",
			Content: &skerryv1.WriteFileRequest_Text{Text: time.Now().String()}}))
		return err
	}
}

func (d *dev) latency(n int) error {
	return compare("RunShell true against bare bwrap", "1.2", n, d.command(d.Ready.Token, "none"), bareBwrap)
}

func (d *dev) network(n int) error {
	other, err := d.agent("offline")
	if err != nil {
		return err
	}
	return compare("RunShell true under a network policy against none", "1.3", n, d.command(d.Ready.Token, "bench"), d.command(other, "none"))
}

// first includes placing and creating the workspace.
func (d *dev) first(n int) error {
	commands := make(chan func() error, n+warmUp)
	for i := range cap(commands) {
		token, err := d.agent(fmt.Sprint("new", i))
		if err != nil {
			return err
		}
		commands <- d.command(token, "none")
	}
	return compare("an agent's first command against bare bwrap", "none", n, func() error { return (<-commands)() }, bareBwrap)
}

// sizes grows one workspace through the sizes, and compares it with a small one.
func (d *dev) sizes(sizes []string, n int, idle time.Duration) error {
	large, err := d.agent("large")
	if err != nil {
		return err
	}
	for _, size := range sizes {
		if err := d.fill(large, size); err != nil {
			return err
		}
		err := errors.Join(compare("RunShell true with "+size+" files against few", "1.25", n, d.command(large, "none"), d.command(d.Ready.Token, "none")),
			compare("WriteFile with "+size+" files against few", "2", n, d.write(large), d.write(d.Ready.Token)))
		if err != nil {
			return err
		}
	}
	busy := measure.Resident(d.cmd.Process.Pid)
	time.Sleep(idle)
	fmt.Printf("memory of both daemons: %.0f MiB, and %.0f MiB after %s; budget: 200 MiB once idle\n", busy, measure.Resident(d.cmd.Process.Pid), idle)
	return nil
}

// fillScript adds empty files, 500 to a directory, until there are $1.
const fillScript = `for ((i = 0; i < $1 / 500; i++)); do d=data/$((i / 50))/$i; [ -d $d ] || (mkdir -p $d; cd $d; touch f{1..500}); done`

func (d *dev) fill(token, files string) error {
	ctx, c := context.Background(), d.client(token)
	res, err := c.RunShell(ctx, connect.NewRequest(&skerryv1.RunShellRequest{Command: fillScript, Arguments: []string{files}}))
	if err != nil {
		return err
	}
	e := res.Msg.Execution
	for !skerryv1.Terminal(e.State) {
		res, err := c.GetExecution(ctx, connect.NewRequest(&skerryv1.GetExecutionRequest{ExecutionId: e.Id, WaitMs: new(uint32(30000))}))
		if err != nil {
			return err
		}
		e = res.Msg.Execution
	}
	if e.State != skerryv1.StateCompleted {
		return fmt.Errorf("create %s files: %v: %s", files, e.Verdict, e.GetStderr().GetText())
	}
	syscall.Sync() // writeback would slow down the measured commits
	return nil
}
