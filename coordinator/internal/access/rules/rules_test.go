package rules

import (
	"maps"
	"strings"
	"testing"

	"google.golang.org/protobuf/proto"

	"skerry.internal/proto/link"
	skerryv1 "skerry.internal/proto/skerry/v1"
)

type access struct {
	roles, permission string
	reads             bool
}

// expected is maintained by hand, so that a wrong option in a proto file fails.
var expected = map[access]string{
	{"admin", "", false}: `ReloadDaemons DeleteWorkspace DeleteBranch PurgeAgent UndoDeletion
		ArchiveAgent CordonRunner CreateJoinToken DenyMember DrainDevice DrainRunner
		ReassignWorkspace RemoveMember RemoveRunner RestoreSnapshot RevokeJoinToken DeleteSkill PublishSkill
		RotateAuthority SetQuota TransferLeadership UncordonRunner DecideApproval
		UpdatePool DeletePool CreatePilot EndPilot OfferItem RestoreItem`,
	{"admin", "", true}: `ListPools ListDeletions GetDiagnostics ListDaemons ListScheduledSnapshots
		ListAuditRecords VerifyAudit GetAuthority GetClusterStatus ListJoinTokens ListMembers SaveSnapshot ListApprovals ListStorage
		ListItems AnswerFetch`,
	{"agent admin", "", false}: `CancelTimer CopyArtifact CreateTimer CreateToken DeclareArtifacts DeleteArtifact
		DeleteFile EditFile RepairWorkspace RestoreWorkspace RevokeToken SaveOutput DraftSkill
		ReleaseRecipe ForkAgent SetAgentDefaults SetReplication UploadFile WriteFile CallWorker PostNotice PutRecord RequestApproval PruneStorage`,
	{"agent admin", "", true}: `Diff DownloadArtifact DownloadFile ExplainPlacement FileHistory FollowExecutionLogs
		GetRecipe GetRerun GetArtifact GetExecution GetFileProvenance GetOwnToken GetProgress GlobFiles GrepFiles History ListSkills ReadSkill
		ListAgents ListArtifacts ListBranches ListExecutions ListFiles ListRunners ListTimers
		ListTokens ListWorkspaces ReadArtifact ReadExecutionLogs ReadFile ReadInbox ReadOutput
		GetUsage ListQuotas GetAgentDefaults ListVolumes WatchInbox ListRecords GetStorage GetInstance ListInstances ListImages GetBuild ListBuilds ListNamedVolumes ListInstanceHistory ListWaitingStarts`,
	{"agent admin", "environments", false}: `CancelChange CreateEnvironment DeleteEnvironment InstallPackages PinRevision
		RebuildEnvironment RollbackEnvironment ShipEnvironment UninstallPackages`,
	{"agent admin", "environments", true}: `DiffRevisions ExportEnvironment GetRevision ListEnvironments ListRevisions`,
	{"agent admin", "host-ports", false}:  `ClaimHostPorts ReadHostTunnel WriteHostTunnel`,
	{"agent admin", "npu", false}:         `CancelJob SubmitJob`,
	{"agent admin", "npu", true}:          `GetDeviceUsage GetJob GetJobResult ListDevices ListJobs ListWorkloads`,
	{"agent admin", "shell", false}: `CancelWork CancelExecution PortForward ResizeTerminal RunCommand RunShell WriteInput ShareRecipe RerunArtifact DeleteRerun
		AwaitPilot RestoreInstance StartInstance UpdateInstance PauseInstance ResumeInstance StopInstance DeleteInstance SnapshotInstance ForkInstance
		ChangeInstanceFile WriteInstanceFile UploadInstanceFile PullImage UploadImage TagImage DeleteImage CreateBuild UpdateBuild DeleteBuild DeleteNamedVolume ReportInstanceFault`,
	{"agent admin", "shell", true}:     `AwaitTurns ListInstanceFiles GrepInstanceFiles DownloadInstanceFile WatchInstanceFiles DownloadImage DownloadInstanceRoot ListInstanceChanges ListInstanceProcesses`,
	{"agent admin", "transfer", false}: `CancelTransfer StartTransfer`,
	{"agent admin", "transfer", true}:  `GetTransfer ListTransferWorkspaces ListTransfers`,
	{"coordinator", "", true}:          `ReadMemberAudit ReadMemberHistory VerifyMemberAudit GetMemberStats ReadStartOrder`,
	{"coordinator", "", false}:         `ReportDaemon`,
	{"open", "", false}:                `AnnounceMember Join Renew`,
	{"runner", "", true}:               `AdmitLease Fetch`,
	{"runner", "", false}:              `AssignUID`,
}

func TestRulesGrantTheExpectedAccess(t *testing.T) {
	want := map[string]access{MCPPath: {roles: "agent admin"}, RecoveryPath: {roles: "coordinator"}, link.Path: {roles: "runner"},
		BackupFetchPath: {roles: "admin", reads: true}}
	for _, path := range []string{CoordinatorTargetsPath, CoordinatorMetricsPath, RunnerTargetsPath, RunnerMetricsPath} {
		want[path] = access{roles: "metrics admin", reads: true}
	}
	for a, names := range expected {
		for name := range strings.FieldsSeq(names) {
			want[name] = a
		}
	}
	missing := maps.Clone(want)
	for name, rule := range All() {
		if rule.Method != nil {
			name = string(rule.Method.Name())
		}
		delete(missing, name)
		got := access{strings.Join(rule.Roles(), " "), rule.GetPermission(), rule.Reads()}
		if rule.Open() {
			got.roles = "open"
		}
		// A row is optional for workspace RPCs: their route confines the caller.
		if a, listed := want[name]; got != a && (listed || rule.GetRoute() != skerryv1.Route_ROUTE_WORKSPACE) {
			t.Errorf("%s: access is %+v, want %+v", name, got, a)
		}
	}
	for name := range missing {
		t.Errorf("%s has no rule", name)
	}
}

func TestInvalidRulesAreRejected(t *testing.T) {
	for want, spoil := range map[string]func(*Rule){
		"are required":       func(r *Rule) { r.Effect = 0 },
		"unknown permission": func(r *Rule) { r.Permission = "shel" },
		"agent or admin":     func(r *Rule) { r.Role = skerryv1.Role_ROLE_OPEN },
		"execution_id":       func(r *Rule) { r.Route = skerryv1.Route_ROUTE_EXECUTION },
		"WorkspaceSelector":  func(r *Rule) { r.Field = "path" },
		"request stream":     func(r *Rule) { r.Method = For("/skerry.v1.FileService/UploadFile").Method },
	} {
		rule := For("/skerry.v1.FileService/ReadFile")
		rule.Rule = proto.CloneOf(rule.Rule)
		spoil(&rule)
		if err := rule.resolve(); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("got %v, want an error about %q", err, want)
		}
	}
}
