package state

import (
	"cmp"
	"fmt"
	"slices"
	"strings"

	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/reflect/protoreflect"

	raftlogv1 "skerry.internal/proto/skerry/raftlog/v1"
	skerryv1 "skerry.internal/proto/skerry/v1"
)

// operations has a field for each command of the Raft log.
var operations = (&raftlogv1.Command{}).ProtoReflect().Descriptor().Oneofs().ByName("op").Fields()

const (
	someAgents     = "ann ann bob kid cy"
	somePilots     = "p-pilot-0000000001 p-pilot-0000000002"
	someRunners    = "r1 r2 r3 r1 r2 r3 " + somePilots
	someWorkspaces = "ws_0 ws_1 ws_2 ws_3 ws_4"
	someBranches   = "br_0 br_1 br_2 br_3 br_4 br_5"
	someTokens     = "tk_0 tk_1 tk_2 tk_3 tk_4 tk_5"
	someVersions   = "av_0 av_1 av_2 av_3 av_4"
	absent         = "- - - " // "-" is the empty string
)

// vocabulary maps fields, as MESSAGE.FIELD or FIELD, to their values. There are few, so
// that commands refer to each other's records. Other text is "a" or "b".
var vocabulary = func() map[string][]string {
	words := map[string][]string{}
	for fields, values := range map[string]string{
		"agent agents subject ancestors ArchiveAgent.name": someAgents,
		"agent_parent":       absent + "ann",
		"ForgetRerun.parent": "ann",
		"ForgetRerun.id":     someAgents,
		"runner to target_runner RegisterRunner.name SetRunnerState.name ScheduleRunner.name RemoveRunner.name": someRunners,
		"CertificateHolder.name DenyMember.name": "r1 " + somePilots,
		"SetReplication.target JoinToken.name":   absent + "r1 r2",
		"runners":                                "r1 r*",
		"name_pattern":                           absent + "r*",
		"Pilot.name":                             somePilots,
		"workspace workspace_id source target AssignWorkspace.id Workspace.id": someWorkspaces,
		"branch_id Branch.id":                  someBranches,
		"Token.id RevokeToken.id":              someTokens,
		"Token.parent":                         absent + "tk_0 tk_0 tk_0 tk_0 tk_2 " + someTokens,
		"Token.role":                           "agent agent agent admin runner",
		"role":                                 "runner runner coordinator",
		"project":                              absent + "p",
		"MovedInstance.id":                     "in_00000000000000000000000000 in_00000000000000000000000000 odd",
		"permissions":                          "shell npu",
		"ArtifactVersion.id held gone":         someVersions,
		"ChangeRecipe.version_id":              someVersions,
		"version_id base":                      absent + absent + someVersions,
		"artifact_id DeleteArtifact.id":        "art_0 art_1 art_2 art_3",
		"DeclareArtifact.name idempotency_key": "- a",
		"drain_id join_token_id Pilot.reason":  absent + "a b",
		"SetRunnerState.state":                 "up down odd",
		"UpdateTransfer.state":                 "queued running completed partial unknown",
		"Head.state":                           "ready fenced",
		"schedule":                             absent + "cordoned draining drained odd",
		"SetReplication.policy":                "- none on_commit",
		"Finding.kind":                         "workspace branch replica",
		"Deletion.kind":                        strings.Join([]string{skerryv1.DeletesWorkspace, skerryv1.DeletesBranch, skerryv1.DeletesAgent}, " "),
		"Record.scope":                         "agent/ann " + QuotaScope,
		"Record.kind":                          "plan " + QuotaKind,
		"Record.name":                          "a " + AgentQuota("ann"),
		"ImageName.agent":                      "- ann ann bob",
		"ImageName.image_id":                   "- a b",
		"day":                                  "1970-01-01 1970-01-02 1968-01-01",
	} {
		for field := range strings.FieldsSeq(fields) {
			words[field] = strings.Fields(values)
		}
	}
	return words
}()

// generator makes commands from their descriptors. It returns a number below n.
type generator func(n int) int

func (g generator) oneIn(n int) bool { return g(n) == n-1 }

func pick[T any](g generator, of ...T) T { return of[g(len(of))] }

// command fills an operation at a time in seconds. Its id is sometimes that of an earlier one.
func (g generator) command(op protoreflect.FieldDescriptor, now int) *raftlogv1.Command {
	cmd := &raftlogv1.Command{Id: fmt.Sprint("cm_", now), Time: at(int64(now))}
	if g.oneIn(10) {
		cmd.Id = fmt.Sprint("cm_", g(now+1))
	}
	g.fill(cmd.ProtoReflect().Mutable(op).Message(), now)
	g.asLeader(cmd)
	return cmd
}

func (g generator) fill(m protoreflect.Message, now int) {
	fields := m.Descriptor().Fields()
	for i := range fields.Len() {
		switch f := fields.Get(i); {
		case g.oneIn(20), f.HasOptionalKeyword() && g.oneIn(2):
		case f.ContainingOneof() != nil && m.WhichOneof(f.ContainingOneof()) != nil && !g.oneIn(5): // or the last member would always win
		case f.IsMap():
			m.Mutable(f).Map().Set(g.scalar(f.MapKey()).MapKey(), g.value(f.MapValue(), m.NewField(f).Map().NewValue(), now))
		case f.IsList():
			for range g(3) {
				list := m.Mutable(f).List()
				list.Append(g.value(f, list.NewElement(), now))
			}
		default:
			m.Set(f, g.value(f, m.NewField(f), now))
		}
	}
}

func (g generator) value(f protoreflect.FieldDescriptor, empty protoreflect.Value, now int) protoreflect.Value {
	switch {
	case f.Message() == nil:
		return g.scalar(f)
	case f.Message().Name() == "Timestamp":
		return protoreflect.ValueOfMessage(at(int64(now + pick(g, 1000, 1000, 30, 5, -5))).ProtoReflect())
	}
	g.fill(empty.Message(), now)
	return empty
}

func (g generator) scalar(f protoreflect.FieldDescriptor) protoreflect.Value {
	switch f.Kind() {
	case protoreflect.StringKind:
		for _, key := range []protoreflect.Name{f.Parent().Name() + "." + f.Name(), f.Name()} {
			if words := vocabulary[string(key)]; words != nil {
				return protoreflect.ValueOf(strings.TrimPrefix(pick(g, words...), "-"))
			}
		}
		return protoreflect.ValueOf(pick(g, "a", "b"))
	case protoreflect.BytesKind:
		return protoreflect.ValueOf(pick(g, []byte{1}, []byte{1}, []byte{2}, []byte{}))
	case protoreflect.BoolKind:
		return protoreflect.ValueOf(g.oneIn(2))
	case protoreflect.Uint32Kind:
		return protoreflect.ValueOf(pick[uint32](g, 0, 1, 2, 3))
	case protoreflect.Int32Kind:
		return protoreflect.ValueOf(pick[int32](g, 0, 1))
	case protoreflect.Uint64Kind, protoreflect.Fixed64Kind:
		return protoreflect.ValueOf(pick[uint64](g, 1, 1, 1, 2, 2, 3, 5, 0))
	case protoreflect.DoubleKind:
		return protoreflect.ValueOf(pick(g, 0.1, 2.5))
	}
	panic(fmt.Sprintf("add values of kind %s to the generator, for %s", f.Kind(), f.FullName()))
}

// asLeader sets the fields that the leader derives, and the state machine therefore trusts.
func (g generator) asLeader(cmd *raftlogv1.Command) {
	if token := cmp.Or(cmd.GetCreateToken().GetToken(), cmd.GetMintToken().GetToken()); token != nil {
		token.Role = cmp.Or(token.Role, skerryv1.RoleAgent)
	}
	switch op := cmd.GetOp().(type) {
	case *raftlogv1.Command_RaiseVersion:
		op.RaiseVersion.Version = uint32(g(HighestCommand + 1))
	case *raftlogv1.Command_RegisterRunner:
		op.RegisterRunner.StorageOnly = op.RegisterRunner.StorageOnly && !PilotName.MatchString(op.RegisterRunner.Name)
	case *raftlogv1.Command_CreateToken:
		if token := op.CreateToken.Token; token != nil {
			token.Parent = ""
		}
	case *raftlogv1.Command_EndRestore:
		if head := op.EndRestore.Head; head != nil {
			head.Epoch = op.EndRestore.Epoch
		}
	case *raftlogv1.Command_ForkAgent:
		w := op.ForkAgent.Workspace
		op.ForkAgent.Workspace = &raftlogv1.Workspace{Id: w.GetId(), Runner: w.GetRunner(), Restore: w.GetRestore(), ReplicationPolicy: w.GetReplicationPolicy(), Stays: w.GetStays()}
	case *raftlogv1.Command_DeclareArtifact:
		op.DeclareArtifact.MostBytes = 100
		if v := op.DeclareArtifact.Version; v != nil {
			v.Size = uint64(g(60))
		}
	case *raftlogv1.Command_ChangeRecipe:
		op.ChangeRecipe.MostBytes = 100
		if kept := op.ChangeRecipe.GetKeep(); kept != nil {
			kept.Id = strings.Replace(op.ChangeRecipe.VersionId, "av_", "av_r", 1)
			kept.AsRecipe = &raftlogv1.RecipeRecord{Bytes: uint64(g(30)), SharesWith: fmt.Sprint("av_r", g(5))}
		}
	case *raftlogv1.Command_AssignUid:
		op.AssignUid.End += 2 // or most ranges would be empty
	case *raftlogv1.Command_PutPool:
		op.PutPool.Spec, _ = proto.Marshal(&skerryv1.PoolSpec{MaxPilots: pick[uint32](g, 2, 1)}) // a valid message
	case *raftlogv1.Command_ScheduleDeletion:
		g.aim(op.ScheduleDeletion)
	}
}

// aim gives a deletion a target of its kind.
func (g generator) aim(d *raftlogv1.Deletion) {
	d.Executed, d.Erasures, d.Agents = false, nil, nil
	switch d.Kind {
	case skerryv1.DeletesBranch:
		d.Target = pick(g, strings.Fields(someBranches)...)
	case skerryv1.DeletesAgent:
		d.Target = pick(g, strings.Fields(someAgents)...)
		d.Agents = []string{d.Target}
	}
}

// prelude returns the commands of a small cluster, so that a sequence soon reaches moves and pools.
func (g generator) prelude() []*raftlogv1.Command {
	const pilot = "p-pilot-0000000001"
	spec, _ := proto.Marshal(&skerryv1.PoolSpec{MaxPilots: 2}) // a valid message
	storage := register("r3")
	storage.GetRegisterRunner().StorageOnly = true
	minter := create("tk_0", "agent", "ann", "")
	minter.GetCreateToken().Token.NetworkPolicies = []string{"a", "b"}
	all := []*raftlogv1.Command{
		{Op: &raftlogv1.Command_RaiseVersion{RaiseVersion: &raftlogv1.RaiseVersion{Version: uint32(HighestCommand - pick(g, 0, 0, 0, 0, 1, 2, 3, 4))}}},
		register("r1"), register("r2"), minter, create("tk_1", "agent", "bob", ""),
		assign("ws_0", "ann", "r1"), assign("ws_1", "bob", "r2"), storage, assign("ws_2", "ann", "r3"),
		{Op: &raftlogv1.Command_PutPool{PutPool: &raftlogv1.Pool{Name: "a", Spec: spec}}},
		{Op: &raftlogv1.Command_CreatePilot{CreatePilot: &raftlogv1.CreatePilot{Pilot: &raftlogv1.Pilot{Name: pilot, Pool: "a"},
			Token: &raftlogv1.JoinToken{Id: "a", Hash: []byte{1}, Role: "runner", Expires: at(1000)}}}},
		register(pilot),
		{Op: &raftlogv1.Command_ReassignWorkspace{ReassignWorkspace: &raftlogv1.ReassignWorkspace{Workspace: "ws_1", Epoch: 1, To: "r1", BranchId: "br_0"}}},
		{Op: &raftlogv1.Command_EndRestore{EndRestore: &raftlogv1.EndRestore{Workspace: "ws_1", Epoch: 2, Head: &raftlogv1.Head{Epoch: 2}, EnvironmentIds: []string{"a"}}}},
		declare("av_0", "art_0", "ann", "r1", "a", "a"),
	}
	all = append(all, declare("av_3", "art_2", "ann", "r1", "f", "x"), declare("av_4", "art_3", "ann", "r1", "g", "x"), keepRecipe(3, 10, 10, ""), keepRecipe(4, 12, 3, "av_r3"))
	if g.oneIn(4) { // a rerun of ann was refused
		child := &raftlogv1.Token{Id: "tk_rerun", Hash: []byte("rerun"), Role: skerryv1.RoleAgent, Subject: "kid", Parent: "tk_0"}
		all = append(all,
			&raftlogv1.Command{Op: &raftlogv1.Command_ForkAgent{ForkAgent: &raftlogv1.ForkAgent{Mint: &raftlogv1.MintToken{Token: child},
				Workspace: &raftlogv1.Workspace{Id: "ws_4", Runner: "r1"}, Rerun: &raftlogv1.Rerun{Start: []byte{1}}}}},
			&raftlogv1.Command{Op: &raftlogv1.Command_SettleRerun{SettleRerun: &raftlogv1.SettleRerun{Agent: "kid", Refusal: "a"}}})
	}
	if g.oneIn(2) { // ann's first workspace visits r2
		all = append(all,
			&raftlogv1.Command{Op: &raftlogv1.Command_ReassignWorkspace{ReassignWorkspace: &raftlogv1.ReassignWorkspace{Workspace: "ws_0", Epoch: 1, To: "r2", BranchId: "br_1", Visit: true, Handover: true}}},
			&raftlogv1.Command{Op: &raftlogv1.Command_EndRestore{EndRestore: &raftlogv1.EndRestore{Workspace: "ws_0", Epoch: 2, Head: &raftlogv1.Head{Epoch: 2}, HandedOver: true}}})
	}
	for i, cmd := range all {
		cmd.Id, cmd.Time = fmt.Sprint("prelude_", i), at(0)
	}
	return all[:pick(g, len(all), len(all), 7, 0)]
}

// sequence returns commands of a random part of the operations. A part has more
// interactions between its operations than the whole would have. It includes favoured.
func (g generator) sequence(length int, favoured ...protoreflect.FieldDescriptor) []*raftlogv1.Command {
	ops := append(slices.Repeat(favoured, 5), operations.Get(g(operations.Len())))
	for i := range operations.Len() {
		if g.oneIn(2) {
			ops = append(ops, operations.Get(i))
		}
	}
	commands := g.prelude()
	for now := range length {
		commands = append(commands, g.command(pick(g, ops...), now))
	}
	if len(commands) > 0 && commands[0].GetRaiseVersion().GetVersion() < foundEpochVersion {
		withoutLaterEpochs(commands)
	}
	return commands
}

// withoutLaterEpochs removes the reports that versions before foundEpochVersion
// handle wrongly. Their logs must replay as they were applied, so that cannot change.
func withoutLaterEpochs(commands []*raftlogv1.Command) {
	for _, cmd := range commands {
		for _, f := range cmd.GetRecordStore().GetFindings() {
			if f.GetFound() != nil {
				f.Found.Epoch = min(f.GetFound().GetEpoch(), f.GetEpoch())
			}
		}
	}
}
