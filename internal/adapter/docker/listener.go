package docker

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"net/http"
	"os"
	"path/filepath"
	"time"

	"connectrpc.com/connect"

	"skerry.internal/client"
	"skerry.internal/internal/adapter/credentialfiles"
	"skerry.internal/internal/adapter/docker/buildx"
	"skerry.internal/internal/adapter/docker/internal/containers"
	"skerry.internal/internal/adapter/docker/internal/hostmounts"
	"skerry.internal/internal/adapter/docker/internal/images"
	"skerry.internal/internal/adapter/docker/internal/networks"
	"skerry.internal/internal/adapter/docker/internal/protocol"
	"skerry.internal/internal/adapter/docker/internal/volumes"
	"skerry.internal/internal/adapter/instanceio"
	"skerry.internal/internal/adapter/reverse"
	"skerry.internal/internal/api/origin"
	"skerry.internal/internal/linux/hostbind"
	skerryv1 "skerry.internal/proto/skerry/v1"
)

// Config of a Listener.
type Config struct {
	Client client.Config
	// Runner is a runner or pool, and Network is a policy. Both may be empty.
	Runner, Network string
	// LeaseNPU is how many devices a container may lease from inside.
	LeaseNPU uint32
	// HostPorts are those that containers reach as host.docker.internal.
	HostPorts reverse.Ports
	// KeepHostPorts opens them also to containers without an outside network.
	KeepHostPorts bool
	// Run is the value of the label ending.LabelRun, or "".
	Run string
	// Binds is auto, mount or copy. Empty means auto.
	Binds string
	// Chips is auto, container or exec. Empty means auto.
	Chips string
	// IgnorePrivileged runs a privileged container as an ordinary one, instead of refusing it.
	IgnorePrivileged bool
	// Dir has the state of the user's listeners, and Name selects one. Without a name, the state is
	// temporary, and no later listener continues it.
	Dir, Name string
	// Lease is how long containers outlive the listener.
	Lease   time.Duration
	Version string
	Log     *slog.Logger
}

// Listener serves Docker's API on a Unix socket.
type Listener struct {
	// Variables lead Docker's clients to it.
	Variables map[string]string

	api    *client.Client
	faults *instanceio.Reporter
	state  *state
	binds  hostmounts.Policy
	table  containers.Table
	server http.Server
	stop   context.CancelFunc
}

// Listen serves until Close, even if ctx ends.
func Listen(ctx context.Context, cfg Config) (_ *Listener, err error) {
	l := &Listener{}
	if l.binds.Mode, err = hostmounts.ParseMode(cfg.Binds); err != nil {
		return nil, err
	}
	ctx = origin.With(ctx, origin.Origin{Via: origin.Docker})
	if l.api, err = client.New(cfg.Client); err != nil {
		return nil, err
	}
	own, err := l.api.Tokens.GetOwnToken(ctx, connect.NewRequest(&skerryv1.GetOwnTokenRequest{}))
	if err != nil {
		return nil, err
	}
	runners, err := protocol.Call(ctx, l.api.Runners.ListRunners, &skerryv1.ListRunnersRequest{})
	if err != nil {
		return nil, err
	}
	if err := instanceio.CheckTarget(runners, cfg.Runner, cfg.Network); err != nil {
		return nil, err
	}
	if err := guardOldCoordinator(ctx, l.api); err != nil {
		return nil, err
	}
	if l.state, err = openState(cfg, own.Msg.GetToken().GetSubject()); err != nil {
		return nil, err
	}
	l.binds.Agent, l.binds.Log = own.Msg.GetToken().GetSubject(), cfg.Log
	l.binds.Own = hostbind.Absolute(append(credentialfiles.Of(cfg.Client), l.state.agentDir(), filepath.Dir(l.state.socketPath()))...)
	l.state.sweepOthers(ctx, l.api, cfg.Log)
	ctx, l.stop = context.WithCancel(instanceio.WithPatience(context.WithoutCancel(ctx), cfg.Lease))
	l.faults = instanceio.NewReporter(ctx, l.api.History, cfg.Log)
	if err := l.serve(ctx, cfg); err != nil {
		l.Close()
		return nil, err
	}
	return l, nil
}

func (l *Listener) serve(ctx context.Context, cfg Config) (err error) {
	cluster := &protocol.Cluster{API: l.api, Runner: cfg.Runner, Network: cfg.Network, Labels: l.state.labels(), Run: cfg.Run, LeaseNPU: cfg.LeaseNPU,
		Faults: l.faults, Events: &protocol.Events{}, Log: cfg.Log}
	if cluster.Host, err = reverse.Open(ctx, l.api, reverse.ForWrapper(cfg.HostPorts, cfg.Log)); err != nil {
		return err
	}
	parts := containers.Config{Cluster: cluster, Dir: filepath.Join(l.state.dir, "containers"), Lease: cfg.Lease, Binds: &l.binds,
		Images: images.New(cluster, l.table.ImageUsers), Volumes: volumes.New(cluster, l.state.volumeDir(), l.table.VolumeUsers)}
	parts.IgnorePrivileged, parts.KeepHostPorts = cfg.IgnorePrivileged, cfg.KeepHostPorts
	if cfg.KeepHostPorts && len(cfg.HostPorts) == 0 {
		return errors.New("--keep-host-ports: there is no port to keep; add --host-port PORT")
	}
	if parts.Chips, err = containers.ParseChipMode(cfg.Chips); err != nil {
		return fmt.Errorf("--chips: %w", err)
	}
	if cfg.Name == "" {
		parts.OnTimeout = skerryv1.OnTimeoutDelete
	}
	if parts.Networks, err = networks.Open(cluster, filepath.Join(l.state.dir, "networks"), l.table.Members); err != nil {
		return err
	}
	parts.Images.Networks = parts.Networks
	if err := l.table.Open(ctx, parts); err != nil {
		return err
	}
	socket, err := l.state.listen()
	if err != nil {
		return err
	}
	hostbind.Register(cfg.Log, l.binds.Own...)
	if l.Variables, err = buildx.Setup(l.state.dir, cluster.Warn); err != nil {
		cluster.Warn("docker buildx and build secrets are unavailable: " + err.Error())
		l.Variables = map[string]string{"DOCKER_BUILDKIT": "0"}
	}
	l.Variables["DOCKER_HOST"] = "unix://" + socket.Addr().String()
	// That reaper needs the socket in a container.
	l.Variables["TESTCONTAINERS_RYUK_DISABLED"] = "true"
	for _, name := range []string{"DOCKER_CONTEXT", "DOCKER_TLS", "DOCKER_TLS_VERIFY", "DOCKER_CERT_PATH"} { // they are for another daemon
		if os.Getenv(name) != "" {
			l.Variables[name] = ""
		}
	}
	l.server.Handler = newHandler(engine{cluster, &l.table, parts.Images, cfg.Version}.routes(), l.table.Routes(), parts.Images.Routes(), parts.Networks.Routes(), parts.Volumes.Routes())
	waits := &instanceio.WaitLog{Log: cfg.Log, Subject: "containers", Show: protocol.ShowOnTerminal}
	l.server.Handler, l.server.ConnContext = protocol.KeepAlive(waits.Handler(l.server.Handler)), protocol.WithConn
	l.server.BaseContext = func(net.Listener) context.Context { return ctx }
	go func() { _ = l.server.Serve(socket) }() // it retries until Close
	return nil
}

// CleanUp stops serving, and removes the listener's containers and networks. Images and named volumes stay.
func (l *Listener) CleanUp(ctx context.Context) (err error) {
	ctx = origin.With(ctx, origin.Origin{Via: origin.Docker})
	_ = l.server.Close()
	err = l.table.RemoveAll(ctx)
	if err == nil {
		l.table.AwaitPolledExecs(ctx)
	}
	unreported := l.faults.Flush(ctx)
	defer func() { err = errors.Join(err, unreported) }()
	l.stop()
	if err == nil {
		return l.state.erase(ctx, l.api)
	}
	if kept, _ := containers.Kept(filepath.Join(l.state.dir, "containers")); len(kept) > 0 {
		return l.state.keep(kept)
	}
	return err
}

// Close leaves the containers running until their lease ends.
func (l *Listener) Close() {
	_ = l.server.Close()
	l.stop()
	l.state.close()
}
