package rpc

import (
	"context"
	"crypto/sha256"
	"errors"
	"fmt"
	"net/http"
	"time"

	"connectrpc.com/connect"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/types/known/wrapperspb"

	"skerry.internal/internal/api/instancerecord"
	"skerry.internal/internal/base/netfallback"
	devicelease "skerry.internal/internal/linux/lease"
	"skerry.internal/proto/problem"
	skerryv1 "skerry.internal/proto/skerry/v1"
	"skerry.internal/runnerd/execution"
	"skerry.internal/runnerd/internal/device/leases"
	"skerry.internal/runnerd/internal/exec/live"
	"skerry.internal/runnerd/internal/instance/instancecmd"
	"skerry.internal/runnerd/internal/instance/instances"
	"skerry.internal/sandbox"
)

// ServeLeases starts the server. admit asks a coordinator.
func (s *Services) ServeLeases(server *leases.Server, admit func(context.Context, *skerryv1.AdmitLeaseRequest) error) {
	server.Start(func(id string) (leases.Commands, error) {
		agent := s.cfg.Instances.Owner(id)
		x, err := s.cfg.Instances.Find(agent, id)
		return leaseCommands{s.submitter(), errorMapper{s.log, s.engine.Runtime.Disk}, x, agent, admit}, err
	})
}

// checkLeaseToken keeps a token from using devices through an instance that may lease them.
func checkLeaseToken(h http.Header, spec *skerryv1.InstanceSpec) error {
	if spec.GetLeaseNpu() == 0 && spec.GetNpu() == 0 || h.Get(instancerecord.LeaseTokenHeader) != "" {
		return nil
	}
	return problem.New(connect.CodePermissionDenied, problem.PermissionDenied, "use a token with that permission, or an instance without npu and leaseNpu",
		"the instance holds or may lease devices, and the token lacks the permission %q", skerryv1.PermissionNPU)
}

// checkInputToken applies checkLeaseToken to the input of a command, which may be a shell.
func (s executions) checkInputToken(h http.Header, id string) error {
	if e := s.engine.Runtime.Executions.Find(id); e != nil && e.Plan.RunsIn != "" {
		if x, err := s.submitter.instance(h, e.Plan.RunsIn); err == nil {
			return checkLeaseToken(h, x.Record().Status.Spec)
		}
	}
	return nil
}

// checkLeaseGrant does not check the topology, because each lease can be smaller than the grant.
func (s *submitter) checkLeaseGrant(ctx context.Context, h http.Header, spec *skerryv1.InstanceSpec, hostNetwork bool) error {
	if spec.LeaseNpu == 0 {
		return nil
	}
	if netfallback.Of(s.tier, hostNetwork) == netfallback.NoSockets {
		return unsupported("spec.leaseNpu", "skerry-lease needs a socket, and this runner denies the instance all of them", "use another runner, or lease from outside with a command's npu")
	}
	return s.checkDevices(ctx, "spec.leaseNpu", h, execution.Devices{Count: 1, Kind: localKind(ctx, s.devices, spec.NpuKind), Family: h.Get(skerryv1.HeaderFamily)})
}

// leaseCommands implements leases.Commands with the checks of RunCommand.
type leaseCommands struct {
	submitter *submitter
	mapper    errorMapper
	x         *instances.Instance
	agent     string
	admit     func(context.Context, *skerryv1.AdmitLeaseRequest) error
}

// identify ties a key to the instance, so that no other one finds the execution. The record must not reveal the key.
func (c leaseCommands) identify(q devicelease.Request) (*skerryv1.Execution, proto.Message) {
	key := fmt.Sprintf("%s%.16x", instancerecord.LeaseKeyPrefix, sha256.Sum256([]byte(q.Key)))
	return &skerryv1.Execution{Agent: c.agent, Runner: c.submitter.name, IdempotencyKey: key}, wrapperspb.String(c.x.ID())
}

func (c leaseCommands) Find(ctx context.Context, q devicelease.Request) (string, error) {
	record, identity := c.identify(q)
	id, err := c.submitter.engine.Known(ctx, record, identity)
	return id, c.public(ctx, err)
}

func (c leaseCommands) Held() (held, granted uint32) {
	for _, e := range instancecmd.Of(c.submitter.engine.Runtime.Executions, c.x.ID()) {
		if e.Launch.Instance.Leased {
			held += uint32(e.Launch.Devices.Count)
		}
	}
	return held, c.x.Record().Status.Spec.LeaseNpu
}

func (c leaseCommands) Submit(ctx context.Context, q devicelease.Request) (string, error) {
	if err := c.admit(ctx, &skerryv1.AdmitLeaseRequest{Agent: c.agent, TokenId: c.x.Record().LeaseToken}); err != nil {
		return "", err
	}
	id, err := c.submit(ctx, q)
	return id, c.public(ctx, renameField(err, "--"))
}

func (c leaseCommands) submit(ctx context.Context, q devicelease.Request) (string, error) {
	s, h := c.submitter, c.header()
	o := &skerryv1.RunOptions{Instance: c.x.ID(), User: q.User, Cwd: "/", Npu: q.Count, NpuKind: c.x.Record().Status.Spec.NpuKind, TimeoutS: q.TimeoutS}
	l, command, err := s.commandLaunch(h, &skerryv1.RunCommandRequest{Program: devicelease.Name, Args: q.Args, Options: o})
	if err != nil {
		return "", err
	}
	if err := s.useDevices(ctx, h, o, &l); err != nil {
		return "", err
	}
	w, err := s.useInstance(ctx, h, o, &l, command)
	if err != nil {
		return "", err
	}
	runProxy(&l, q)
	record, identity := c.identify(q)
	record.Command, command.Cwd = command, "" // only the proxy learns the directory
	return s.engine.Submit(ctx, w, record, l, identity)
}

// header is what a coordinator would send for the token that granted the leases.
func (c leaseCommands) header() http.Header {
	h, r := http.Header{}, c.x.Record()
	h.Set(skerryv1.HeaderAgent, c.agent)
	h.Set(skerryv1.HeaderFamily, r.Launch.Resources.Family)
	h.Set(skerryv1.HeaderNetworks, r.Launch.Network)
	h.Set(instancerecord.LeaseTokenHeader, r.LeaseToken)
	return h
}

// runProxy replaces the program, and the instance's extra groups with the caller's.
func runProxy(l *execution.Launch, q devicelease.Request) {
	box := *l.Instance.Sandbox
	box.Profile.Groups = nil
	for _, gid := range q.Groups {
		box.Profile.Groups = append(box.Profile.Groups, fmt.Sprint(gid))
	}
	l.Instance.Sandbox, l.Instance.Leased = &box, true
	l.Argv = append([]string{sandbox.InitPath, devicelease.ProxyCommand, q.Key}, box.Profile.Groups...)
}

func (c leaseCommands) Await(ctx context.Context, id string, limit time.Duration) (*skerryv1.Execution, error) {
	e, err := c.submitter.engine.Await(ctx, c.agent, id, limit)
	if err == nil && !skerryv1.Terminal(e.State) && c.submitter.engine.Stopped() { // it no longer waits
		err = live.ShuttingDown()
	}
	return e, c.public(ctx, err)
}

func (c leaseCommands) Kill(ctx context.Context, id, reason string) {
	c.submitter.engine.Instances.Kill(ctx, c.agent, id, reason)
	_ = c.submitter.engine.Cancel(ctx, c.agent, id, reason) // its proxy gives up in any case
}

func (c leaseCommands) Variables(id string) (devicelease.Variables, error) {
	if c.submitter.devices == nil {
		return devicelease.Variables{}, errors.New("the runner has no devices any more")
	}
	needs, err := c.submitter.devices.Needs(id)
	if needs.InImage != nil && !c.x.Record().Launch.Instance.HostSystem {
		needs = *needs.InImage
	}
	return devicelease.Variables{Defaults: needs.Defaults, Env: needs.Env, Paths: needs.Paths}, err
}

// public hides what a caller of the API would not see.
func (c leaseCommands) public(ctx context.Context, err error) error {
	return c.mapper.mapped(ctx, err, devicelease.Name)
}
