package main

import (
	"context"
	"crypto/rand"
	"fmt"
	"sync/atomic"
	"time"

	"connectrpc.com/connect"
	"golang.org/x/sync/errgroup"

	"skerry.internal/internal/testkit/imagesim"
	"skerry.internal/proto/ids"
	skerryv1 "skerry.internal/proto/skerry/v1"
	rpc "skerry.internal/proto/skerry/v1/skerryv1connect"
)

const (
	instanceAgents = 8
	// instancesPerCopy is how many of a runner's instances share an image.
	instancesPerCopy = 4
	// The images have one base, a layer for each environment, and one for each task.
	tasksPerEnvironment = 20
	// coldShare: there is one start of a new image for this many calls of the other kinds.
	coldShare       = 5
	instanceCallers = 32
	// stride spreads consecutive calls over images and runners.
	stride = 7919
	// settle is how long after a call its completion is in the log.
	settle = 2500 * time.Millisecond
)

func imageName(n int) string { return fmt.Sprintf("registry.example/tasks/task-%d:latest", n) }

// addInstances gives the runners their instances and images. The registry has more images, which no runner has.
func (f fleet) addInstances(p plan) {
	world, base := &imagesim.World{}, imagesim.Layer("base", 200<<20)
	for n := range p.Images + p.Calls/coldShare {
		environment := n * stride % p.Images / tasksPerEnvironment
		world.Add("", imageName(n), base, imagesim.Layer(fmt.Sprint("environment ", environment), 400<<20), imagesim.Layer(imageName(n), 20<<20))
	}
	for _, r := range f {
		name := runnerName(r.number)
		r.host = &instanceHost{images: world.Store(name, name+".invalid:1", true)}
		r.ends = make(chan *skerryv1.ExecutionEnd, 256)
	}
	for n := range p.Instances {
		f[n%len(f)].host.live[n/len(f)%instanceAgents].Add(1)
	}
	copies := max(p.Instances/instancesPerCopy, p.Images)
	for n := range copies {
		f[n*len(f)/copies].host.images.Put(imageName(n % p.Images))
	}
}

// instances measures what starts and commands cost the leader.
func (s *sim) instances(ctx context.Context, leader *daemon) error {
	var starters []rpc.InstanceServiceClient
	var shells []rpc.ExecutionServiceClient
	for n := range instanceAgents {
		client := s.client(s.tokens[freshName(n)])
		starters = append(starters, rpc.NewInstanceServiceClient(client, leader.endpoint()))
		shells = append(shells, rpc.NewExecutionServiceClient(client, leader.endpoint()))
	}
	start := func(image int) error {
		req := &skerryv1.StartInstanceRequest{Spec: &skerryv1.InstanceSpec{Image: imageName(image)}, IdempotencyKey: rand.Text(), FirstUse: true}
		_, err := starters[image%instanceAgents].StartInstance(ctx, connect.NewRequest(req))
		return err
	}
	if err := s.perCore(leader, "starts of a stored image", s.plan.Calls, func(n int) error { return start(n * stride % s.plan.Images) }); err != nil {
		return err
	}
	var cold int64
	for _, r := range s.fleet {
		cold += r.host.cold.Load()
	}
	s.report.add("starts of a stored image that needed a copy", 100*float64(cold)/float64(s.plan.Calls), "%", "")
	if err := s.perCore(leader, "starts of a new image, with its pull", s.plan.Calls/coldShare, func(n int) error { return start(s.plan.Images + n) }); err != nil {
		return err
	}
	err := s.perCore(leader, "commands in instances", s.plan.Calls, func(n int) error {
		options := &skerryv1.RunOptions{Instance: s.fleet[n*stride%len(s.fleet)].newID(ids.Instance), IdempotencyKey: rand.Text(), FirstUse: true}
		_, err := shells[n%instanceAgents].RunShell(ctx, connect.NewRequest(&skerryv1.RunShellRequest{Command: "true", Options: options}))
		return err
	})
	s.report.add("memory after that", leader.memory(), "MiB", "")
	return err
}

// perCore divides a number of calls by all of the leader's CPU time, until it has handled the runners' reports of them.
func (s *sim) perCore(leader *daemon, what string, calls int, call func(n int) error) error {
	var next atomic.Int64
	var callers errgroup.Group
	cpu, began := leader.cpu(), time.Now()
	for range instanceCallers {
		callers.Go(func() error {
			for n := int(next.Add(1)); n <= calls; n = int(next.Add(1)) {
				if err := call(n - 1); err != nil {
					return fmt.Errorf("%s: %w", what, err)
				}
			}
			return nil
		})
	}
	if err := callers.Wait(); err != nil {
		return err
	}
	s.report.add(what, float64(calls)/time.Since(began).Seconds(), "/s", "")
	time.Sleep(settle)
	s.report.add(what+", for each core of the leader", float64(calls)/(leader.cpu()-cpu).Seconds(), "/s", "")
	return nil
}
