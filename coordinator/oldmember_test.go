package coordinator

import (
	"context"
	"io"
	"log/slog"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"

	"connectrpc.com/connect"
	"github.com/hashicorp/raft"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/reflect/protopath"
	"google.golang.org/protobuf/reflect/protorange"

	"skerry.internal/coordinator/state"
	"skerry.internal/internal/testkit/waittest"
	"skerry.internal/proto/link"
	"skerry.internal/proto/problem"
	raftlogv1 "skerry.internal/proto/skerry/raftlog/v1"
	skerryv1 "skerry.internal/proto/skerry/v1"
	rpc "skerry.internal/proto/skerry/v1/skerryv1connect"
)

// newerThan5 lists the fields of a command that version 5 does not have. It does not
// use state.CommandVersion, which it checks.
func newerThan5(cmd *raftlogv1.Command) (fields []string) {
	_ = protorange.Range(cmd.ProtoReflect(), func(v protopath.Values) error {
		if f := v.Index(-1).Step.FieldDescriptor(); f != nil && (f.Number() >= 200 || slices.Contains([]string{"put_record", "post_notice", "policy"}, f.TextName())) {
			fields = append(fields, string(f.FullName()))
		}
		return nil
	})
	return fields
}

// loggedNewerThan5 applies newerThan5 to a node's whole log.
func (n *node) loggedNewerThan5() (fields []string) {
	for i := uint64(1); i <= n.node.Raft.AppliedIndex(); i++ {
		entry, cmd := raft.Log{}, &raftlogv1.Command{}
		if err := n.disk.store.GetLog(i, &entry); err != nil {
			n.fleet.t.Fatal(err)
		}
		if entry.Type != raft.LogCommand {
			continue
		}
		if err := proto.Unmarshal(entry.Data, cmd); err != nil {
			n.fleet.t.Fatal(err)
		}
		fields = append(fields, newerThan5(cmd)...)
	}
	return fields
}

// startAtVersion5 returns two members that claim version 5, of which the first is upgraded.
func startAtVersion5(t *testing.T) (f *fleet, old *node) {
	f = newFleet(t)
	first := f.add("c1", func(cfg *Config) { cfg.Cluster.Bootstrap = true })
	first.command.Store(5)
	first.start()
	waittest.Until(f.t, "c1 leads", first.leadership.Leads)
	secret, err := os.ReadFile(filepath.Join(first.cfg.DataDir, AdminTokenFile))
	if err != nil {
		t.Fatal(err)
	}
	f.admin = strings.TrimSpace(string(secret))
	old = f.add("c2", func(cfg *Config) { cfg.Cluster.Join, cfg.Cluster.JoinTokenFile = f.endpoints(), f.joinTokenFile("c2") })
	old.command.Store(5)
	old.start()
	f.awaitVoters(2)
	first.command.Store(state.HighestCommand)
	waittest.Until(f.t, "c1 is upgraded", func() bool { return old.state.Read().Member("c1").GetCommandVersion() == state.HighestCommand })
	return f, old
}

func failure[Req, Res any](ctx context.Context, call func(context.Context, *connect.Request[Req]) (*connect.Response[Res], error), req *Req) func() error {
	return func() error {
		_, err := call(ctx, connect.NewRequest(req))
		return err
	}
}

// restoreOf restores a snapshot of a new cluster that is at the highest version.
func restoreOf(t *testing.T, into rpc.ClusterServiceClient) func() error {
	k := start(t)
	info, snapshot, err := k.backups.Open(t.Context())
	if err != nil {
		t.Fatal(err)
	}
	defer func() { _ = snapshot.Close() }()
	data, err := io.ReadAll(snapshot)
	if err != nil {
		t.Fatal(err)
	}
	return func() error {
		stream := into.RestoreSnapshot(t.Context())
		// CloseAndReceive returns the cause of a failed Send.
		_ = stream.Send(&skerryv1.RestoreSnapshotRequest{Part: &skerryv1.RestoreSnapshotRequest_Start{Start: &skerryv1.RestoreStart{Info: info, Force: true}}})
		_ = stream.Send(&skerryv1.RestoreSnapshotRequest{Part: &skerryv1.RestoreSnapshotRequest_Data{Data: data}})
		_, err := stream.CloseAndReceive()
		return err
	}
}

//skerry:test slow
func TestVersion6WaitsForTheLastMember(t *testing.T) {
	virtual(t, func(t *testing.T) {
		f, old := startAtVersion5(t)
		ctx, cancel := context.WithCancel(t.Context())
		var running sync.WaitGroup
		defer running.Wait()
		defer cancel()
		store, token := newNamed("store"), f.mustToken(skerryv1.RoleRunner, "store")
		store.Info.StorageOnly = true
		cfg := link.RunConfig{Dial: dial, Endpoints: f.endpoints(), Token: func() (string, error) { return token, nil }, TLS: (&cluster{Coordinator: old.Coordinator, t: t}).trust(), Name: "store"}
		running.Go(func() { _ = link.Run(ctx, cfg, store.Handler(ctx), slog.New(slog.DiscardHandler)) })

		r1 := f.runner("r1", f.endpoints()...)
		f.mustToken("agent", "ann")
		var ws *raftlogv1.Workspace
		waittest.Until(f.t, "a workspace", func() bool {
			ws, _ = f.leader().router.CommitWorkspace(ctx, "ann", "r1", 1)
			return ws != nil
		})
		report := func(seq uint64) *raftlogv1.Head {
			r1.Report(&skerryv1.WatchWorkspacesResponse{Workspaces: []*skerryv1.Workspace{{Id: ws.GetId(), Epoch: 1, State: skerryv1.WorkspaceReady,
				Head: &skerryv1.Snapshot{Seq: seq, Digest: "d", Commit: "c"}, Usage: &skerryv1.WorkspaceUsage{Bytes: 7, Entries: 1}}}})
			waittest.Until(f.t, "the head", func() bool { return old.state.Read().Workspace(ws.GetId()).GetHead().GetSeq() == seq })
			return old.state.Read().Workspace(ws.GetId()).GetHead()
		}
		report(1)

		h, url := bearer{old.client(true), f.admin}, old.cfg.Advertise
		deletions, admin := rpc.NewDeletionServiceClient(h, url), old.at(f.admin)
		for name, call := range map[string]func() error{
			"delete":  failure(ctx, deletions.DeleteWorkspace, &skerryv1.DeleteWorkspaceRequest{Workspace: ws.GetId()}),
			"purge":   failure(ctx, deletions.PurgeAgent, &skerryv1.PurgeAgentRequest{Agent: "ann"}),
			"quota":   failure(ctx, rpc.NewUsageServiceClient(h, url).SetQuota, &skerryv1.SetQuotaRequest{Quota: &skerryv1.Quota{Agent: "ann", CpuHours: new(1.0)}}),
			"migrate": failure(ctx, admin.runners.DrainRunner, &skerryv1.DrainRunnerRequest{Runner: "r1", Migrate: true}),
			"pool":    failure(ctx, rpc.NewPoolServiceClient(h, url).UpdatePool, &skerryv1.UpdatePoolRequest{Spec: &skerryv1.PoolSpec{Name: "cpu", MaxPilots: 1}}),
			"policy":  failure(ctx, admin.tokens.CreateToken, &skerryv1.CreateTokenRequest{Subject: "ann", Policy: &skerryv1.ToolPolicy{DeniedTools: []string{"edit_file"}}}),
			"restore": restoreOf(t, old.clusterAPI()),
		} {
			var err error
			waittest.Until(f.t, name+" reaches a leader", func() bool {
				err = call()
				return !slices.Contains([]string{problem.NotLeader, problem.OutcomeUnknown}, problem.Of(err).GetReason())
			})
			if problem.Of(err).GetReason() != problem.UpgradePending {
				t.Fatalf("%s: %v", name, err)
			}
		}
		waittest.Until(f.t, "a plain drain", func() bool {
			return old.state.Read().Runner("r1").GetSchedule() == skerryv1.RunnerDrained ||
				failure(ctx, admin.runners.DrainRunner, &skerryv1.DrainRunnerRequest{Runner: "r1", WaitMs: 5000})() == nil &&
					f.leader().state.Read().Runner("r1").GetSchedule() == skerryv1.RunnerDrained
		})
		waittest.Until(f.t, "the storage runner tries again", func() bool { return store.Attached() > 1 })
		if r := old.state.Read().Runner("store"); r.GetState() == skerryv1.RunnerUp {
			t.Errorf("the storage runner: %v", r)
		}
		if fields := f.leader().loggedNewerThan5(); len(fields) > 0 {
			t.Errorf("the log has %v", fields)
		}

		old.command.Store(state.HighestCommand)
		f.awaitRunner("store")
		if head := report(2); head.GetBytes() != 7 || !slices.Contains(old.loggedNewerThan5(), "skerry.raftlog.v1.RegisterRunner.storage_only") {
			t.Errorf("after the upgrade: %v, and %v in the log", head, old.loggedNewerThan5())
		}
	})
}
