package coordinator

import (
	"context"
	"net/http"
	"path/filepath"
	"slices"
	"time"

	"connectrpc.com/connect"

	"skerry.internal/coordinator/internal/access/audit"
	"skerry.internal/coordinator/internal/access/auth"
	"skerry.internal/coordinator/internal/access/gateway"
	"skerry.internal/coordinator/internal/access/usage"
	"skerry.internal/coordinator/internal/base/records"
	"skerry.internal/coordinator/internal/cluster/consensus"
	"skerry.internal/coordinator/internal/cluster/daemons"
	"skerry.internal/coordinator/internal/cluster/membership"
	"skerry.internal/coordinator/internal/cluster/snapshots"
	"skerry.internal/coordinator/internal/exec/defaults"
	"skerry.internal/coordinator/internal/exec/gangs"
	"skerry.internal/coordinator/internal/exec/inbox"
	"skerry.internal/coordinator/internal/exec/routing"
	"skerry.internal/coordinator/internal/files/artifact"
	"skerry.internal/coordinator/internal/files/backup"
	"skerry.internal/coordinator/internal/files/recipes"
	"skerry.internal/coordinator/internal/files/reclaim"
	"skerry.internal/coordinator/internal/files/replication"
	"skerry.internal/coordinator/internal/files/transfer"
	"skerry.internal/coordinator/internal/fleet/links"
	"skerry.internal/coordinator/internal/fleet/pools"
	"skerry.internal/coordinator/internal/fleet/runners"
	"skerry.internal/coordinator/internal/fleet/scheduler"
	"skerry.internal/coordinator/internal/instance/history"
	"skerry.internal/coordinator/internal/instance/images"
	"skerry.internal/coordinator/internal/instance/instances"
	"skerry.internal/coordinator/internal/instance/turns"
	"skerry.internal/coordinator/internal/monitor/scrape"
	"skerry.internal/coordinator/internal/tools/mcphttp"
	"skerry.internal/coordinator/internal/tools/toolservice"
	"skerry.internal/internal/adapter/mcp"
	"skerry.internal/internal/telemetry/tracing"
	"skerry.internal/proto/skerry/backup/v1/backupv1connect"
	skerryv1 "skerry.internal/proto/skerry/v1"
	rpc "skerry.internal/proto/skerry/v1/skerryv1connect"
)

// parts are the components of a Coordinator. Each is given only what it uses.
type parts struct {
	quota       *auth.Quota
	seen        *inbox.Seen
	auditLogs   *audit.Logs
	auditor     *audit.Recorder
	tracer      *tracing.Tracer
	collector   *usage.Collector
	observer    *gateway.Observer
	leadership  *consensus.Leadership
	backups     *consensus.Backups
	snapshots   *snapshots.Schedule
	reporter    reporter
	proxy       *gateway.Proxy
	limiter     *gateway.Limiter
	authorizer  *auth.Authorizer
	issuer      *auth.Issuer
	recovery    *gateway.AdminRecovery
	health      *membership.Health
	members     *membership.Members
	discovery   membership.Discovery
	authority   *membership.Authority
	placer      *routing.Placer
	router      *routing.Router
	executions  routing.ExecutionRouter
	launcher    *routing.Launcher
	commands    *routing.ExecutionService
	grants      *transfer.Grants
	director    *transfer.Director
	relay       *transfer.Relay
	heads       *replication.Heads
	replicator  *replication.Replicator
	mover       *replication.Mover
	restorer    *replication.Restorer
	copies      *artifact.Copies
	dataBackups *backup.Service
	artifacts   *artifact.Service
	skills      *artifact.Skills
	reruns      *recipes.Reruns
	completions *inbox.Completions
	timers      *inbox.TimerService
	inboxes     *inbox.Service
	mcp         *mcphttp.Adapter
	acceptor    *runners.Acceptor
	drainer     *runners.Drainer
	stopper     *reclaim.Stopper
	eraser      *reclaim.Eraser
	guard       *usage.Guard
	pools       *pools.Manager
	scheduler   *scheduler.Scheduler
	turns       *turns.Turns
	instances   *instances.Service
	gangs       *gangs.Director
	scrapes     *scrape.Runners

	history       historyParts
	locator       *instances.Locator
	imageReplicas *images.Replicas
	holdings      instances.Holdings
	handover      instances.Handover
}

// wireCluster builds the parts that manage coordinators and callers.
func (c *Coordinator) wireCluster() {
	c.scheduler = scheduler.New(c.node, c.links, func() scheduler.Settings { return c.settings.cfg.Load().Scheduler.settings() })
	c.turns = turns.New(c.node, c.scheduler)
	c.quota = &auth.Quota{Store: c.node, Since: time.Since, Most: auth.FamilyBytes}
	c.observer = &gateway.Observer{Logger: c.logger, Durations: c.metrics.rpc, Failed: c.metrics.failed, Panics: c.metrics.panics, Refused: c.metrics.refused, OnRefusal: c.auditor.Refused}
	c.leadership = &consensus.Leadership{Node: c.node, Logger: c.logger, Advertise: c.cfg.Advertise}
	c.backups = &consensus.Backups{Node: c.node, Logger: c.logger, Version: c.version, DataDir: c.cfg.DataDir, Restoring: c.hooks.restoring,
		CallerToken: func(ctx context.Context) string { return auth.Caller(ctx).TokenID }}
	c.snapshots = &snapshots.Schedule{Open: c.backups.Open, ClusterID: c.ClusterID, Now: c.clock, Logger: c.logger,
		Policy: func() snapshots.Policy { return c.settings.cfg.Load().snapshotPolicy() }}
	c.reporter.snapshots = c.snapshots
	c.proxy = &gateway.Proxy{Node: c.node, Leadership: c.leadership, PeersHTTP1: c.peersHTTP1, Peers: c.peers,
		Refuse: c.observer.Refuser(), Logger: c.logger, Background: c.background,
		LeaderWait: c.hooks.leaderWait()}
	c.limiter = &gateway.Limiter{Refuse: c.observer.Refuser()}
	c.authorizer = &auth.Authorizer{Store: c.node, Refuse: c.observer.Refuser()}
	c.issuer = &auth.Issuer{Store: c.node, Authorizer: c.authorizer, Quota: c.quota, CheckTools: mcp.CheckPolicy, Logger: c.logger, Background: c.background}
	c.recovery = &gateway.AdminRecovery{Store: c.node, Issuer: c.issuer, Proxy: c.proxy, Logger: c.logger, Name: c.cfg.Name}
	c.health = &membership.Health{Node: c.node, Peers: c.peers, Logger: c.logger, Name: c.cfg.Name}
	c.members = &membership.Members{Node: c.node, Health: c.health, Leadership: c.leadership, Identity: c.identity, Peers: c.peers,
		Logger: c.logger, Version: c.version, Name: c.cfg.Name, Advertise: c.cfg.Advertise,
		Join: c.cfg.Cluster.Join, Stabilization: c.cfg.Cluster.Stabilization.D(),
		RemoveDeadAfter: c.cfg.Cluster.RemoveDeadAfter.D(), Heartbeat: c.cfg.Raft.HeartbeatTimeout.D(),
		LeaderWait: c.hooks.leaderWait(), HighestCommand: c.hooks.highestCommand}
	c.discovery = membership.Discovery{Members: c.members, Dial: c.hooks.dialer()}
	c.authority = &membership.Authority{Store: c.node, Links: c.links, Identity: c.identity, Logger: c.logger, Name: c.cfg.Name,
		DataDir: c.cfg.DataDir, Hosts: c.cfg.hosts(), Dial: c.hooks.dial}
}

// wireRunners builds the parts that manage runners and their work.
func (c *Coordinator) wireRunners() {
	c.seen = &inbox.Seen{}
	c.history = newHistory(c)
	c.placer = &routing.Placer{Store: c.node, Links: c.links, Policy: c.cfg.Placement.Policy, TestVisits: routing.TestVisitsFromEnv(c.logger)}
	c.router = &routing.Router{Store: c.node, Links: c.links, Placer: c.placer}
	c.grants = &transfer.Grants{Store: c.node, Links: c.links, Logger: c.logger}
	c.director = &transfer.Director{Store: c.node, Links: c.links, Grants: c.grants, Logger: c.logger, Started: make(chan struct{}, 1)}
	c.relay = &transfer.Relay{Links: c.links, Refuse: c.observer.Refuser(), Logger: c.logger}
	c.gangs = gangs.New(gangs.Config{Store: c.node, Links: c.links, Router: c.router, Placer: c.placer, Grants: c.grants, Logger: c.logger, Scheduler: c.scheduler})
	c.router.Gangs = c.gangs.Check
	c.heads = &replication.Heads{Freed: c.turns.Freed, Gangs: c.gangs.Reported, Store: c.node, Events: &c.events, Leadership: c.leadership, Logger: c.logger, Slots: make(chan struct{}, replication.MaxHeadsCommands)}
	c.replicator = &replication.Replicator{Store: c.node, Links: c.links, Damage: &links.Damage{}, Grants: c.grants, Placer: c.placer, Logger: c.logger, Metrics: c.metrics,
		Policy: c.cfg.Replication.Policy, Interval: c.cfg.Replication.Interval.D()}
	c.mover = &replication.Mover{Store: c.node, Links: c.links, Placer: c.placer, Replicator: c.replicator, Router: c.router,
		Logger: c.logger, ReassignAfter: c.cfg.Replication.ReassignAfter.D()}
	c.restorer = &replication.Restorer{Store: c.node, Links: c.links, Replicator: c.replicator, Router: c.router, Logger: c.logger}
	c.copies = &artifact.Copies{Store: c.node, Links: c.links, Grants: c.grants, Leadership: c.leadership, Placer: c.placer,
		Replicator: c.replicator, Damage: c.replicator.Damage, Logger: c.logger}
	c.artifacts = &artifact.Service{Store: c.node, Links: c.links, Copies: c.copies, Quota: c.quota, Router: c.router}
	c.skills = &artifact.Skills{Artifacts: c.artifacts}
	c.router.Skills = c.skills
	c.completions = &inbox.Completions{Store: c.node, Links: c.links, Seen: c.seen, Spoiled: c.metrics.spoiled, Logger: c.logger}
	c.collector = &usage.Collector{Store: c.node, Links: c.links, Logger: c.logger}
	c.inboxes = &inbox.Service{Store: c.node}
	c.mcp = &mcphttp.Adapter{Authorizer: c.authorizer, Placer: c.placer, Seen: c.seen, Inbox: c.inboxes, Version: c.version, KeepAlive: c.cfg.KeepAlive.D()}
	c.guard = &usage.Guard{Store: c.node, Links: c.links, Collector: c.collector, Live: c.router.LiveWorkspace}
	c.scrapes = &scrape.Runners{Store: c.node, Links: c.links, Logger: c.logger, Name: c.cfg.Name, Lone: c.node.Lone}
	wireImages(c)
	c.dataBackups = &backup.Service{Store: c.node, Links: c.links, Grants: c.grants, Kinds: map[string]backup.Kind{
		skerryv1.CopyWorkspace: replication.Backups{Mover: c.mover, Restorer: c.restorer},
		skerryv1.CopyArtifact:  artifact.Backups{Copies: c.copies},
		skerryv1.CopyImage:     images.Backups{Replicas: c.imageReplicas},
	}}
	migrator := &replication.Migrator{Mover: c.mover, Restorer: c.restorer, Gate: &c.router.Gate, Artifacts: c.copies,
		Instances: c.holdings.Mover, Names: c.holdings.Index, Images: c.imageReplicas, Holdings: c.holdings.Last}
	c.pools = pools.New(pools.Config{Seen: c.seen, Store: c.node, Links: c.links, Router: c.router, Mover: migrator, Logger: c.logger, Placer: c.placer, Scheduler: c.scheduler,
		Handover: c.handover, Starts: c.turns, Borrowers: c.locator.Supplier.Loans.Awaited,
		ChooseStorage: c.placer.ChooseStorage, CopyArtifact: c.copies.CopyTo, CollectUsage: collectLast(c), CheckQuota: c.guard.Check, Holdings: c.holdings})
	c.router.Visits = c.pools.Visits
	migrator.NeedsHome = c.pools.Executions.NeedsHome
	c.heads.Disconnected = c.scheduler.Disconnected
	c.heads.Reported = func(l *links.Link) {
		c.scheduler.Reported(l)
		c.pools.Reported(l)
	}
	c.executions = routing.ExecutionRouter{Router: c.router, Held: c.pools.Executions}
	c.launcher = &routing.Launcher{Router: c.router, Executions: c.executions, Pools: c.pools.Submitter, Seen: c.seen}
	c.artifacts.Recipes = artifact.Recipes{Artifacts: c.artifacts, Execution: c.executions.Read, StorageLeft: c.guard.StorageLeft,
		Lend: routing.Lender{Router: c.router, Grants: c.grants}.Lend, Images: c.locator.Ensure}
	c.commands = &routing.ExecutionService{Store: c.node, Router: c.router, Executions: c.executions, Launcher: c.launcher, Seen: c.seen}
	c.reruns = recipes.NewReruns(c.node, c.commands, c.artifacts.Recipes, c.guard.Check, c.logger)
	c.timers = &inbox.TimerService{Store: c.node, Quota: c.quota, Router: c.executions, Logger: c.logger}
	c.completions.StepEnded = c.pools.StepEnded
	c.stopper = &reclaim.Stopper{Store: c.node, Links: c.links, Logger: c.logger, CancelHeld: c.pools.Executions.CancelAgents, StopOnVisited: routing.StopOnVisited}
	c.eraser = &reclaim.Eraser{Store: c.node, Links: c.links, Logger: c.logger, CollectUsage: c.collector.Collect, Holds: c.pools.Executions.Holds}
	c.acceptor = &runners.Acceptor{Store: c.node, Links: c.links, Events: &c.events, Completions: c.completions, Grants: c.grants, Heads: c.heads,
		Leadership: c.leadership, Mover: c.mover, Stopper: c.stopper, Holdings: c.holdings, Refuse: c.observer.Refuser(), Logger: c.logger,
		Version: c.version, Grace: c.cfg.RunnerGrace.D(), Images: images.Watcher{Index: c.locator.Index, Supplier: c.locator.Supplier}, Connecting: c.turns.Connecting}
	c.drainer = &runners.Drainer{Store: c.node, Links: c.links, Logger: c.logger, Migrator: migrator, Held: c.pools.Executions.Draining, Borrowers: c.locator.Supplier.Loans.Awaited}
	wireInstances(c)
}

// wireImages builds the parts that copy images and stopped instances.
func wireImages(c *Coordinator) {
	router := routing.InstanceRouter{Router: c.router}
	index := images.NewIndex(c.node, c.links, c.replicator.Damage)
	finder := images.Finder{Links: c.links, Router: router, Index: index}
	copier := images.NewCopier(c.node, finder, c.grants, c.logger)
	c.locator = &instances.Locator{Finder: finder, Index: index, Copier: copier, Supplier: images.NewSupplier(copier)}
	c.locator.Namer = &images.Namer{Store: c.node, Finder: finder, Supplier: c.locator.Supplier, Quota: c.quota, Logger: c.logger}
	c.router.Images = c.locator.Ensure
	c.imageReplicas = &images.Replicas{Store: c.node, Links: c.links, Index: index, Copier: c.locator.Copier, Namer: c.locator.Namer, Placer: c.placer, Logger: c.logger,
		Policy: c.cfg.Replication.Policy, Forget: c.locator.Forget, Behind: c.metrics.imagesBehind.Set}
	mover := &instances.Mover{Store: c.node, Links: c.links, Router: router, Grants: c.grants, Logger: c.logger}
	c.handover = instances.Handover{Mover: mover,
		Volumes: &instances.PilotVolumes{Store: c.node, Links: c.links, Quota: c.quota, File: filepath.Join(c.cfg.DataDir, "pilot-volumes.json"), Logger: c.logger}}
	c.holdings = instances.Holdings{Store: c.node, Links: c.links, Index: index, Mover: mover, Logger: c.logger}
}

// wireInstances builds the parts that place instances.
func wireInstances(c *Coordinator) {
	router := routing.InstanceRouter{Router: c.router}
	lister := instances.Lister{Store: c.node, Links: c.links, Router: router}
	starts := &instances.Scheduler{Store: c.node, Links: c.links, Placer: c.placer, Router: router, Pools: c.pools.Submitter, Images: c.locator, Turns: c.turns,
		Orders: c.scheduler.Orders}
	c.instances = &instances.Service{Router: router, Lister: lister, Images: c.locator,
		Starter: &instances.Starter{Handover: c.handover, Store: c.node, Router: router, Launcher: c.launcher, Scheduler: starts, Lister: lister, Quotas: c.guard,
			DownTimes: c.downTimes, Replaced: c.history.collector.Recorder.Forget}}
	c.guard.HoldsDevices = c.instances.HoldsDevices
}

func orderCopier(c *Coordinator) turns.Copier {
	return turns.Copier{Turns: c.turns, Leads: c.leadership.Leads, Leader: c.leadership.LeaderEndpoint, Peers: consensus.Client{RoundTripper: c.peers}}
}

// wireLeader lists what a leader does.
func (c *Coordinator) wireLeader() {
	c.leadership.Prepare = []func(context.Context) error{c.members.InitCluster, c.leadership.SayLineage, c.members.RecordSelf,
		c.members.ReconcileMembers, c.members.RaiseVersion, c.authority.InitAuthority, c.firstAdmin}
	c.leadership.Gained = func() {
		c.acceptor.ExpectRunners()
		c.scrapes.Begin()
		c.turns.Begin()
	}
	c.leadership.Lost = func() {
		c.turns.End()
		c.links.Drop()
	}
	c.leadership.Tasks = []func(context.Context){
		c.snapshots.Run,
		c.collector.CollectUsage, c.collector.SampleStorage,
		c.authorizer.EndCalls, c.issuer.PruneTokens, c.timers.FireTimers, c.timers.RecheckLinked, c.drainer.DrainRunners,
		c.members.WatchVersions, c.members.RunAutopilot, c.authority.KeepAuthority, c.grants.KeepGrantKeys, c.director.DirectTransfers,
		c.replicator.Replicate, c.replicator.RepairDamage, c.mover.MoveWorkspaces, c.restorer.RestoreWorkspaces, c.copies.KeepArtifacts,
		c.stopper.StopArchived, c.stopper.StopArchivedInstances, c.eraser.Erase, c.scheduler.Run, c.pools.Run, c.gangs.Run, c.turns.Run, c.turns.RunChips,
		c.imageReplicas.Run, c.locator.Namer.Run, c.locator.Supplier.Loans.Run, c.holdings.Mover.Sweep, c.handover.Volumes.Run, c.history.collector.Run, c.reruns.RunStarts, c.reruns.Expire,
	}
}

// services registers the RPCs that have their own handlers.
func (c *Coordinator) services(opts []connect.HandlerOption) *http.ServeMux {
	calls := http.NewServeMux()
	calls.Handle(rpc.NewExecutionServiceHandler(c.commands, opts...))
	calls.Handle(rpc.NewHostPortServiceHandler(routing.HostTunnels{Router: c.router}, opts...))
	calls.Handle(rpc.NewFileServiceHandler(&routing.FileService{Store: c.node, Router: c.router, Executions: c.executions, TraceArtifacts: artifact.TraceArtifacts}, opts...))
	calls.Handle(rpc.NewEnvironmentServiceHandler(&routing.EnvironmentService{Store: c.node, Grants: c.grants, Router: c.router, Launcher: c.launcher}, opts...))
	calls.Handle(rpc.NewNPUServiceHandler(&routing.NPUService{Store: c.node, Links: c.links, Router: c.router, Executions: c.executions, Launcher: c.launcher}, opts...))
	storage := routing.StorageService{Router: c.router, Copies: c.pools, Replicas: c.mover}
	workspaces := &replication.WorkspaceService{Storage: storage, Store: c.node, Links: c.links, Mover: c.mover, Replicator: c.replicator, Router: c.router}
	forks := &replication.ForkService{Store: c.node, Links: c.links, Issuer: c.issuer, Router: c.router, Restorer: c.restorer, Workspaces: workspaces}
	calls.Handle(rpc.NewForkServiceHandler(forks, opts...))
	calls.Handle(rpc.NewRecipeServiceHandler(recipes.Service{Recipes: c.artifacts.Recipes, Forks: forks, Reruns: c.reruns}, opts...))
	audits := &audit.Service{Store: c.node, Logs: c.auditLogs, Peers: consensus.Client{RoundTripper: c.peers}, Name: c.cfg.Name}
	calls.Handle(rpc.NewAuditServiceHandler(audits, opts...))
	calls.Handle(rpc.NewMemberAuditServiceHandler(audits, opts...))
	calls.Handle(rpc.NewUsageServiceHandler(&usage.Service{Store: c.node, Links: c.links}, opts...))
	calls.Handle(rpc.NewStorageServiceHandler(storage, opts...))
	calls.Handle(rpc.NewVolumeServiceHandler(&routing.VolumeService{Store: c.node, Links: c.links}, opts...))
	calls.Handle(rpc.NewDefaultsServiceHandler(&defaults.Service{Store: c.node, Quota: c.quota}, opts...))
	calls.Handle(rpc.NewWorkspaceServiceHandler(workspaces, opts...))
	calls.Handle(rpc.NewRunnerServiceHandler(&runners.Service{Store: c.node, Links: c.links, Events: &c.events, Damage: c.replicator.Damage, Placer: c.placer, Holdings: c.holdings,
		Dependents: c.locator.Supplier.Loans.Dependents, Removing: c.pools.Executions.Removing, Version: c.version, Policy: c.cfg.Placement.Policy}, opts...))
	calls.Handle(rpc.NewTokenServiceHandler(&auth.TokenService{Store: c.node, CutLinks: c.links.CutToken, Issuer: c.issuer, Placer: c.placer}, opts...))
	calls.Handle(rpc.NewAgentServiceHandler(&auth.AgentService{Store: c.node, Issuer: c.issuer, Archived: c.stopper.Archived}, opts...))
	calls.Handle(rpc.NewWorkServiceHandler(c.stopper, opts...))
	calls.Handle(rpc.NewDeletionServiceHandler(&reclaim.Service{Store: c.node, Links: c.links, UndoPeriod: c.cfg.UndoPeriod.D()}, opts...))
	calls.Handle(rpc.NewTimerServiceHandler(c.timers, opts...))
	calls.Handle(rpc.NewInboxServiceHandler(c.inboxes, opts...))
	joins := &membership.JoinService{Store: c.node, Links: c.links, Authority: c.authority, Authorizer: c.authorizer, Logger: c.logger}
	calls.Handle(rpc.NewJoinServiceHandler(joins, opts...))
	calls.Handle(rpc.NewPoolServiceHandler(c.pools.Service(joins.NewRunnerToken), opts...))
	calls.Handle(rpc.NewClusterServiceHandler(&membership.ClusterService{Backups: c.backups, Node: c.node, Authorizer: c.authorizer, Health: c.health, Members: c.members,
		Name: c.cfg.Name}, opts...))
	calls.Handle(rpc.NewDaemonServiceHandler(&daemons.Service{Store: c.node, Links: c.links, Peers: consensus.Client{RoundTripper: c.peers}, Name: c.cfg.Name, Self: c.reporter}, opts...))
	calls.Handle(backupv1connect.NewBackupServiceHandler(c.dataBackups, opts...))
	calls.Handle(rpc.NewDaemonControlServiceHandler(c.reporter, opts...))
	calls.Handle(rpc.NewMemberServiceHandler(&membership.MemberService{Health: c.health}, opts...))
	calls.Handle(rpc.NewTransferServiceHandler(&transfer.Service{Store: c.node, Links: c.links, Quota: c.quota, Router: c.router, Logger: c.logger, Started: c.director.Started,
		AwaitTurn: c.pools.Visits.AwaitTurn}, opts...))
	tools := &toolservice.Service{Records: records.Table{Store: c.node, Quota: c.quota}, Router: c.router, Launcher: c.launcher}
	calls.Handle(rpc.NewToolServiceHandler(tools, append(slices.Clip(opts), connect.WithInterceptors(toolservice.ToolsOnly()))...))
	calls.Handle(rpc.NewApprovalServiceHandler(tools, opts...))
	calls.Handle(rpc.NewProgressServiceHandler(tools, opts...))
	calls.Handle(rpc.NewArtifactServiceHandler(c.artifacts, opts...))
	calls.Handle(rpc.NewSkillServiceHandler(c.skills, opts...))
	imageCalls := images.Service{Store: c.node, Finder: c.locator.Finder, Copier: c.locator.Copier, Supplier: c.locator.Supplier, Replicas: c.imageReplicas,
		Namer: c.locator.Namer}
	calls.Handle(rpc.NewImageServiceHandler(imageCalls, opts...))
	calls.Handle(rpc.NewContentServiceHandler(images.Contents{Images: imageCalls}, opts...))
	calls.Handle(rpc.NewBuildServiceHandler(images.Builds{Store: c.node, Links: c.locator.Finder.Links, Router: c.locator.Finder.Router}, opts...))
	calls.Handle(rpc.NewInstanceServiceHandler(c.instances, opts...))
	calls.Handle(rpc.NewInstancePlacementServiceHandler(instances.Placement{Starter: c.instances.Starter}, opts...))
	calls.Handle(rpc.NewStartQueueServiceHandler(c.turns, opts...))
	calls.Handle(rpc.NewMemberQueueServiceHandler(orderCopier(c), opts...))
	calls.Handle(rpc.NewLeaseServiceHandler(instances.Leases{Store: c.node, CheckQuota: c.guard.Check}, opts...))
	calls.Handle(rpc.NewUIDServiceHandler(runners.UIDs{Store: c.node}, opts...))
	calls.Handle(rpc.NewNamedVolumeServiceHandler(instances.NamedVolumes{Lister: c.instances.Lister}, opts...))
	calls.Handle(rpc.NewInstanceFileServiceHandler(c.instances, opts...))
	calls.Handle(rpc.NewInstanceHistoryServiceHandler(history.NewService(c.history.collector, c.history.replica.Retention.MaxAge), opts...))
	calls.Handle(rpc.NewMemberHistoryServiceHandler(c.history.replica, opts...))
	return calls
}
