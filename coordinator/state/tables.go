package state

import (
	"errors"
	"fmt"

	raftlogv1 "skerry.internal/proto/skerry/raftlog/v1"
)

const (
	tableMeta             = "meta"
	tableRunners          = "runners"
	tableAgents           = "agents"
	tableTokens           = "tokens"
	tableWorkspaces       = "workspaces"
	tableMembers          = "members"
	tableAuthority        = "authority"
	tableHolders          = "certificate_holders"
	tableJoinTokens       = "join_tokens"
	tableTimers           = "timers"
	tableInboxes          = "inboxes"
	tableEntries          = "inbox_entries"
	tableTransfers        = "transfers"
	tableBranches         = "branches"
	tableArtifacts        = "artifacts"
	tableArtifactVersions = "artifact_versions"
	tableArtifactUsage    = "artifact_usage"
	tablePools            = "pools"
	tablePilots           = "pilots"
	tableDeletions        = "deletions"
	tableUsage            = "usage"
	tableRecords          = "records"
	tableMovedInstances   = "moved_instances"
	tableImageNames       = "image_names"
	tableAgentUIDs        = "agent_uids"
	tableLocalUIDs        = "local_uids"
)

// tables has a descriptor for each field of SnapshotRecord, except the header and the
// applied commands. Snapshots have this order, so a check may read the tables above it.
var tables = []table{
	{name: tableRunners, record: "runner", parts: touched{Fleet: true}, check: checking(Reader.checkRunner), indexes: indexes{
		byID((*raftlogv1.Runner).GetName),
		{Name: indexNumber, Unique: true, Indexer: numberIndex[raftlogv1.Runner]{(*raftlogv1.Runner).GetNumber}},
		some(unique(indexStorage, func(r *raftlogv1.Runner) string { return only(r.GetStorageOnly(), r.GetName()) })),
	}},
	{name: tableAgents, record: "agent", indexes: indexes{
		byID((*raftlogv1.Agent).GetName),
		some(by(indexParent, (*raftlogv1.Agent).GetParent)),
	}},
	{name: tableTokens, record: "token", parts: touched{Tokens: true}, indexes: indexes{
		byID((*raftlogv1.Token).GetId),
		some(by(indexParent, (*raftlogv1.Token).GetParent)),
		by(indexSubject, (*raftlogv1.Token).GetSubject),
	}},
	{name: tableWorkspaces, record: "workspace", check: checking(Reader.checkWorkspace), indexes: indexes{ // newDB adds indexBehind
		byID((*raftlogv1.Workspace).GetId),
		unique(indexPair, (*raftlogv1.Workspace).GetAgent, (*raftlogv1.Workspace).GetRunner),
		by(indexRunner, (*raftlogv1.Workspace).GetRunner),
		some(unique(indexRestore, func(w *raftlogv1.Workspace) string { return only(w.GetRestore() != nil, w.GetId()) })),
		some(by(indexReplica, func(w *raftlogv1.Workspace) string { return LastReplica(w).GetRunner() })),
		some(by(indexVisit, (*raftlogv1.Workspace).GetAgent, (*raftlogv1.Workspace).GetVisitHome)),
		byEach(indexEnvironment, (*raftlogv1.Workspace).GetEnvironmentIds),
	}},
	{name: tableMembers, record: "member", parts: touched{Fleet: true}, keep: always, check: checking(Reader.checkMember), indexes: indexes{
		byID((*raftlogv1.Member).GetName),
	}},
	{name: tableAuthority, record: "authority", parts: touched{Fleet: true}, keep: always, indexes: indexes{
		byID(func(*raftlogv1.Authority) string { return metaKey }),
	}},
	{name: tableHolders, record: "holder", parts: touched{Fleet: true}, keep: always, indexes: indexes{
		byID((*raftlogv1.CertificateHolder).GetRole, (*raftlogv1.CertificateHolder).GetName),
	}},
	{name: tableJoinTokens, record: "join_token", parts: touched{Fleet: true}, keep: always, indexes: indexes{
		byID((*raftlogv1.JoinToken).GetId),
	}},
	{name: tableTimers, record: "timer", indexes: indexes{
		byID((*raftlogv1.Timer).GetId),
		by(indexAgent, (*raftlogv1.Timer).GetAgent),
		some(by(indexExecution, (*raftlogv1.Timer).GetExecutionId)),
		{Name: indexDue, Indexer: dueIndex{}},
	}},
	{name: tableInboxes, record: "inbox", indexes: indexes{
		byID((*raftlogv1.Inbox).GetAgent),
	}},
	{name: tableEntries, record: "inbox_entry", check: checking(Reader.checkEntry), indexes: indexes{
		{Name: indexID, Unique: true, Indexer: entryIndex{}},
		by(indexAgent, (*raftlogv1.InboxEntry).GetAgent),
	}},
	{name: tableTransfers, record: "transfer", indexes: indexes{
		byID((*raftlogv1.Transfer).GetId),
		unique(indexOwner, (*raftlogv1.Transfer).GetAgent, (*raftlogv1.Transfer).GetId),
		some(unique(indexOpen, func(t *raftlogv1.Transfer) string { return only(!settled(t.GetState()), t.GetTargetRunner()) }, (*raftlogv1.Transfer).GetId)),
		some(by(indexKey, (*raftlogv1.Transfer).GetAgent, (*raftlogv1.Transfer).GetIdempotencyKey)),
	}},
	{name: tableBranches, record: "branch", parts: touched{Fleet: true}, keep: inSameCluster, indexes: indexes{
		byID((*raftlogv1.Branch).GetId),
		unique(indexWorkspace, (*raftlogv1.Branch).GetWorkspace, (*raftlogv1.Branch).GetId),
		by(indexOwner, (*raftlogv1.Branch).GetAgent, (*raftlogv1.Branch).GetRunner),
		by(indexRunner, (*raftlogv1.Branch).GetRunner),
		some(unique(indexVisit, func(b *raftlogv1.Branch) string { return only(b.GetCopy(), b.GetId()) })),
	}},
	{name: tableArtifacts, record: "artifact", keep: inSameCluster, indexes: indexes{
		byID((*raftlogv1.Artifact).GetId),
		unique(indexName, (*raftlogv1.Artifact).GetProject, (*raftlogv1.Artifact).GetName),
	}},
	{name: tableArtifactVersions, record: "artifact_version", keep: inSameCluster, indexes: indexes{
		byID((*raftlogv1.ArtifactVersion).GetId),
		unique(indexOrder, (*raftlogv1.ArtifactVersion).GetArtifact, func(v *raftlogv1.ArtifactVersion) string { return numberText(v.GetNumber()) }),
		unique(indexDigest, (*raftlogv1.ArtifactVersion).GetProject, (*raftlogv1.ArtifactVersion).GetDigest, (*raftlogv1.ArtifactVersion).GetId),
		by(indexAgent, (*raftlogv1.ArtifactVersion).GetAgent),
		some(by(indexSharesWith, sharesWith)),
		byEach(indexCopy, (*raftlogv1.ArtifactVersion).GetCopies),
		some(unique(indexSingle, func(v *raftlogv1.ArtifactVersion) string { return only(len(v.GetCopies()) == 1, v.GetId()) })),
	}},
	{name: tableArtifactUsage, record: "artifact_usage", keep: inSameCluster, indexes: indexes{
		byID((*raftlogv1.ArtifactUsage).GetProject),
	}},
	{name: tablePools, record: "pool", parts: touched{Fleet: true}, keep: always, indexes: indexes{
		byID((*raftlogv1.Pool).GetName),
	}},
	{name: tablePilots, record: "pilot", parts: touched{Fleet: true}, keep: always, check: checking(Reader.checkPilot), indexes: indexes{
		byID((*raftlogv1.Pilot).GetName),
		by(indexPool, (*raftlogv1.Pilot).GetPool),
	}},
	{name: tableDeletions, record: "deletion", indexes: indexes{
		byID((*raftlogv1.Deletion).GetId),
	}},
	{name: tableUsage, record: "daily_usage", keep: inSameCluster, indexes: indexes{
		byID((*raftlogv1.DailyUsage).GetDay, (*raftlogv1.DailyUsage).GetProject, (*raftlogv1.DailyUsage).GetAgent),
	}},
	{name: tableRecords, record: "stored", indexes: indexes{
		byID((*raftlogv1.Record).GetScope, (*raftlogv1.Record).GetKind, (*raftlogv1.Record).GetName),
		by(indexKind, (*raftlogv1.Record).GetScope, (*raftlogv1.Record).GetKind),
		by(indexAnyScope, (*raftlogv1.Record).GetKind),
		some(by(indexAgent, (*raftlogv1.Record).GetAgent)),
	}},
	{name: tableMovedInstances, record: "moved_instance", keep: inSameCluster, indexes: indexes{
		byID((*raftlogv1.MovedInstance).GetId),
	}},
	{name: tableImageNames, record: "image_name", keep: inSameCluster, indexes: indexes{
		byID(imageNameScope, (*raftlogv1.ImageName).GetName),
		some(by(indexImage, (*raftlogv1.ImageName).GetAgent, (*raftlogv1.ImageName).GetImageId)),
	}},
	{name: tableAgentUIDs, record: "agent_uid", keep: inSameCluster, indexes: indexes{
		{Name: indexID, Unique: true, Indexer: numberIndex[raftlogv1.AgentUID]{(*raftlogv1.AgentUID).GetUid}},
		some(by(indexOwner, (*raftlogv1.AgentUID).GetOwner)),
	}},
	{name: tableLocalUIDs, record: "local_uids", keep: inSameCluster, indexes: indexes{
		{Name: indexID, Unique: true, Indexer: numberIndex[raftlogv1.LocalUIDs]{(*raftlogv1.LocalUIDs).GetFirst}},
	}},
}

func (r Reader) checkRunner(runner *raftlogv1.Runner) error {
	number := runner.GetNumber()
	if number == 0 || number >= r.Cluster().GetNextRunnerNumber() || r.RunnerByNumber(number) != nil {
		return fmt.Errorf("runner %q has number %d, which is not its own", runner.GetName(), number)
	}
	return nil
}

func (r Reader) checkWorkspace(w *raftlogv1.Workspace) error {
	if r.WorkspaceOf(w.GetAgent(), w.GetRunner()) != nil {
		return fmt.Errorf("two workspaces of agent %q on runner %q", w.GetAgent(), w.GetRunner())
	}
	return nil
}

func (Reader) checkMember(m *raftlogv1.Member) error {
	if m.GetName() == "" {
		return errors.New("a coordinator without a name")
	}
	return nil
}

func (r Reader) checkEntry(e *raftlogv1.InboxEntry) error {
	if e.GetSeq() == 0 || e.GetSeq() > r.Inbox(e.GetAgent()).GetLast() {
		return fmt.Errorf("inbox entry %d of agent %q is beyond its inbox", e.GetSeq(), e.GetAgent())
	}
	return nil
}

func (r Reader) checkPilot(p *raftlogv1.Pilot) error {
	if r.Pool(p.GetPool()) == nil {
		return fmt.Errorf("pilot %q has no pool", p.GetName())
	}
	return nil
}
