package coordinator

import (
	"bytes"
	"context"
	"encoding/binary"
	"encoding/json"
	"errors"
	"io"
	"net/http"
	"slices"
	"strings"
	"testing"
	"time"

	"connectrpc.com/connect"
	"google.golang.org/protobuf/reflect/protoreflect"

	"skerry.internal/coordinator/internal/access/auth"
	"skerry.internal/coordinator/internal/access/gateway"
	"skerry.internal/coordinator/internal/access/rules"
	"skerry.internal/internal/testkit/waittest"
	"skerry.internal/proto/ids"
	"skerry.internal/proto/link"
	"skerry.internal/proto/problem"
	raftlogv1 "skerry.internal/proto/skerry/raftlog/v1"
	skerryv1 "skerry.internal/proto/skerry/v1"
)

// A cell of the matrix says how another agent tries to get at something of
// annabel's by one call, and what it must get. Every call needs a cell.
type cell struct {
	// body is the request as JSON, the first message of a stream; $WS, $EX, $TIMER,
	// $TOKEN and $RUNNER stand for annabel's things, $ART for an artifact of a project
	// that neither is in.
	body string
	// want is the reason of the refusal; "": the call succeeds, and nothing of
	// annabel's is in the answer.
	want string
	// named is a body that names a runner, for tokens that are not for it.
	named string
	// endless: a stream that goes on; what came at once is looked at.
	endless bool
}

const (
	byWorkspace = `{"workspace":{"id":"$WS"}}`
	byExecution = `{"executionId":"$EX"}`
	byInstance  = `{"instanceId":"$VM"}`
	byBuild     = `{"buildId":"$BUILD"}`
	onRunner    = `{"workspace":{"runner":"$RUNNER"}}`
)

var (
	// forbidden calls are for other roles.
	forbidden = cell{body: `{}`, want: problem.PermissionDenied}
	// withToken calls take a join token or a certificate instead.
	withToken = cell{body: `{}`}
)

var matrix = map[string]cell{
	"AgentService/ArchiveAgent":                  {body: `{"agent":"annabel"}`, want: problem.PermissionDenied},
	"AgentService/ListAgents":                    {body: `{}`},
	"ArtifactService/CopyArtifact":               {body: `{"artifact":{"id":"$ART"},"path":"a"}`, want: problem.NotFound},
	"ArtifactService/DeclareArtifacts":           {body: `{"workspace":{"id":"$WS"},"paths":["a"]}`, want: problem.NotFound, named: `{"workspace":{"runner":"$RUNNER"},"paths":["a"]}`},
	"ArtifactService/DeleteArtifact":             {body: `{"artifact":{"id":"$ART"}}`, want: problem.NotFound},
	"ArtifactService/DownloadArtifact":           {body: `{"artifact":{"id":"$ART"}}`, want: problem.NotFound},
	"ArtifactService/GetArtifact":                {body: `{"artifact":{"id":"$ART"}}`, want: problem.NotFound},
	"ArtifactService/ListArtifacts":              {body: `{}`},
	"ArtifactService/ReadArtifact":               {body: `{"artifact":{"id":"$ART"}}`, want: problem.NotFound},
	"AuditService/ListAuditRecords":              forbidden,
	"AuditService/VerifyAudit":                   forbidden,
	"MemberAuditService/ReadMemberAudit":         forbidden,
	"MemberAuditService/VerifyMemberAudit":       forbidden,
	"StorageService/GetStorage":                  {body: byWorkspace, want: problem.NotFound, named: onRunner},
	"StorageService/ListStorage":                 forbidden,
	"StorageService/PruneStorage":                {body: `{"workspace":{"id":"$WS"},"logs":true}`, want: problem.NotFound, named: `{"workspace":{"runner":"$RUNNER"},"logs":true}`},
	"UsageService/GetUsage":                      {body: `{}`},
	"UsageService/ListQuotas":                    {body: `{}`},
	"UsageService/SetQuota":                      forbidden,
	"ClusterService/AnnounceMember":              forbidden,
	"ClusterService/GetClusterStatus":            forbidden,
	"ClusterService/ListMembers":                 forbidden,
	"ClusterService/RemoveMember":                forbidden,
	"BackupService/AnswerFetch":                  forbidden,
	"BackupService/ListItems":                    forbidden,
	"BackupService/OfferItem":                    forbidden,
	"BackupService/RestoreItem":                  forbidden,
	"ClusterService/RestoreSnapshot":             forbidden,
	"ClusterService/SaveSnapshot":                forbidden,
	"ClusterService/TransferLeadership":          forbidden,
	"EnvironmentService/CreateEnvironment":       {body: `{"name":"mine"}`, named: `{"name":"mine","runner":"$RUNNER"}`},
	"EnvironmentService/ListEnvironments":        {body: `{}`, named: `{"runner":"$RUNNER"}`},
	"EnvironmentService/InstallPackages":         {body: `{"environmentId":"$ENV"}`, want: problem.NotFound},
	"EnvironmentService/ShipEnvironment":         {body: `{"environmentId":"$ENV","runner":"near"}`, want: problem.NotFound},
	"EnvironmentService/UninstallPackages":       {body: `{"environmentId":"$ENV"}`, want: problem.NotFound},
	"EnvironmentService/RebuildEnvironment":      {body: `{"environmentId":"$ENV"}`, want: problem.NotFound},
	"EnvironmentService/GetRevision":             {body: `{"revisionId":"$REV"}`, want: problem.NotFound},
	"EnvironmentService/ListRevisions":           {body: `{"environmentId":"$ENV"}`, want: problem.NotFound},
	"EnvironmentService/DiffRevisions":           {body: `{"before":"$REV"}`, want: problem.NotFound},
	"EnvironmentService/RollbackEnvironment":     {body: `{"environmentId":"$ENV"}`, want: problem.NotFound},
	"EnvironmentService/ExportEnvironment":       {body: `{"environmentId":"$ENV"}`, want: problem.NotFound},
	"EnvironmentService/PinRevision":             {body: `{"revisionId":"$REV"}`, want: problem.NotFound},
	"EnvironmentService/CancelChange":            {body: `{"revisionId":"$REV"}`, want: problem.NotFound},
	"EnvironmentService/DeleteEnvironment":       {body: `{"environmentId":"$ENV"}`, want: problem.NotFound},
	"HostPortService/ClaimHostPorts":             {body: byInstance, want: problem.PermissionDenied},
	"HostPortService/ReadHostTunnel":             {body: `{}`, want: problem.PermissionDenied, named: `{"runner":"$RUNNER"}`},
	"HostPortService/WriteHostTunnel":            {body: `{}`, want: problem.PermissionDenied, named: `{"runner":"$RUNNER"}`},
	"ExecutionService/CancelExecution":           {body: byExecution, want: problem.NotFound},
	"ExecutionService/FollowExecutionLogs":       {body: byExecution, want: problem.NotFound},
	"ExecutionService/GetExecution":              {body: byExecution, want: problem.NotFound},
	"ExecutionService/ListExecutions":            {body: `{"limit":200}`, named: `{"runner":"$RUNNER"}`},
	"ExecutionService/PortForward":               {body: `{"executionId":"$EX","port":80}`, want: problem.NotFound},
	"ExecutionService/ReadExecutionLogs":         {body: byExecution, want: problem.NotFound},
	"ExecutionService/ResizeTerminal":            {body: `{"executionId":"$EX","rows":1,"cols":1}`, want: problem.NotFound},
	"ExecutionService/RunCommand":                {body: `{"program":"true"}`, named: `{"program":"true","options":{"runner":"$RUNNER"}}`},
	"ExecutionService/RunShell":                  {body: `{"command":"true"}`, named: `{"command":"true","options":{"runner":"$RUNNER"}}`},
	"ExecutionService/WriteInput":                {body: byExecution, want: problem.NotFound},
	"FileService/DeleteFile":                     {body: byWorkspace, want: problem.NotFound, named: onRunner},
	"FileService/DownloadFile":                   {body: byWorkspace, want: problem.NotFound, named: onRunner},
	"FileService/EditFile":                       {body: byWorkspace, want: problem.NotFound, named: onRunner},
	"FileService/FileHistory":                    {body: byWorkspace, want: problem.NotFound, named: onRunner},
	"FileService/GetFileProvenance":              {body: byWorkspace, want: problem.NotFound, named: onRunner},
	"FileService/GlobFiles":                      {body: byWorkspace, want: problem.NotFound, named: onRunner},
	"FileService/GrepFiles":                      {body: byWorkspace, want: problem.NotFound, named: onRunner},
	"FileService/ListFiles":                      {body: byWorkspace, want: problem.NotFound, named: onRunner},
	"FileService/ReadFile":                       {body: byWorkspace, want: problem.NotFound, named: onRunner},
	"FileService/UploadFile":                     {body: `{"header":` + byWorkspace + `}`, want: problem.NotFound, named: `{"header":` + onRunner + `}`},
	"FileService/WriteFile":                      {body: byWorkspace, want: problem.NotFound, named: onRunner},
	"DaemonControlService/ReportDaemon":          forbidden,
	"DaemonService/GetDiagnostics":               forbidden,
	"DaemonService/ListDaemons":                  forbidden,
	"DaemonService/ListScheduledSnapshots":       forbidden,
	"DaemonService/ReloadDaemons":                forbidden,
	"DefaultsService/GetAgentDefaults":           {body: `{"agent":"annabel"}`, want: problem.NotFound},
	"DefaultsService/SetAgentDefaults":           {body: `{"agent":"annabel"}`, want: problem.NotFound},
	"DeletionService/DeleteBranch":               forbidden,
	"DeletionService/DeleteWorkspace":            forbidden,
	"DeletionService/ListDeletions":              forbidden,
	"DeletionService/PurgeAgent":                 forbidden,
	"DeletionService/UndoDeletion":               forbidden,
	"PoolService/CreatePilot":                    forbidden,
	"PoolService/DeletePool":                     forbidden,
	"PoolService/EndPilot":                       forbidden,
	"PoolService/ListPools":                      forbidden,
	"PoolService/UpdatePool":                     forbidden,
	"WorkService/CancelWork":                     {body: `{"agent":"annabel"}`, want: problem.NotFound},
	"RecipeService/GetRecipe":                    {body: `{"artifact":{"id":"$ART"}}`, want: problem.NotFound},
	"RecipeService/ShareRecipe":                  {body: `{"artifact":{"id":"$ART"},"shared":true}`, want: problem.NotFound},
	"RecipeService/ReleaseRecipe":                {body: `{"artifact":{"id":"$ART"}}`, want: problem.NotFound},
	"RecipeService/RerunArtifact":                {body: `{"artifact":{"id":"$ART"}}`, want: problem.NotFound},
	"RecipeService/GetRerun":                     {body: `{"rerunId":"annabel"}`, want: problem.NotFound},
	"RecipeService/DeleteRerun":                  {body: `{"rerunId":"annabel"}`, want: problem.NotFound},
	"ForkService/ForkAgent":                      {body: `{"name":"copy","workspace":{"id":"$WS"}}`, want: problem.NotFound, named: `{"name":"copy","runner":"$RUNNER"}`},
	"VolumeService/ListVolumes":                  {body: `{}`, named: `{"runner":"$RUNNER"}`},
	"BuildService/CreateBuild":                   {body: `{}`},
	"BuildService/DeleteBuild":                   {body: byBuild, want: problem.NotFound},
	"BuildService/GetBuild":                      {body: byBuild, want: problem.NotFound},
	"BuildService/ListBuilds":                    {body: `{}`},
	"BuildService/UpdateBuild":                   {body: byBuild, want: problem.NotFound},
	"ContentService/DownloadImage":               {body: `{"image":"$IMAGE"}`, want: problem.NotFound},
	"ContentService/DownloadInstanceRoot":        {body: byInstance, want: problem.NotFound},
	"ContentService/ListInstanceChanges":         {body: byInstance, want: problem.NotFound},
	"ContentService/ListInstanceProcesses":       {body: byInstance, want: problem.NotFound},
	"ImageService/DeleteImage":                   {body: `{"image":"$IMAGE"}`, want: problem.NotFound},
	"ImageService/ListImages":                    {body: `{}`, named: `{"runner":"$RUNNER"}`},
	"ImageService/PullImage":                     {body: `{"reference":"registry.example/a"}`, want: problem.Unsupported, named: `{"runner":"$RUNNER"}`},
	"ImageService/TagImage":                      {body: `{"image":"$IMAGE","name":"mine"}`, want: problem.NotFound},
	"ImageService/UploadImage":                   {body: `{}`, want: problem.InvalidArgument, named: `{"runner":"$RUNNER"}`},
	"InboxService/ReadInbox":                     {body: `{}`},
	"InboxService/WatchInbox":                    {body: `{}`, endless: true},
	"InstanceFileService/ChangeInstanceFile":     {body: byInstance, want: problem.NotFound},
	"InstanceFileService/WatchInstanceFiles":     {body: byInstance, want: problem.NotFound},
	"InstanceFileService/DownloadInstanceFile":   {body: byInstance, want: problem.NotFound},
	"InstanceSearchService/GrepInstanceFiles":    {body: byInstance, want: problem.NotFound},
	"InstanceFileService/ListInstanceFiles":      {body: byInstance, want: problem.NotFound},
	"InstanceFileService/WriteInstanceFile":      {body: byInstance, want: problem.NotFound},
	"InstanceService/DeleteInstance":             {body: byInstance, want: problem.NotFound},
	"InstanceService/ForkInstance":               {body: byInstance, want: problem.NotFound},
	"InstanceService/GetInstance":                {body: byInstance, want: problem.NotFound},
	"InstanceService/PauseInstance":              {body: byInstance, want: problem.NotFound},
	"UIDService/AssignUID":                       {body: `{}`, want: problem.PermissionDenied},
	"LeaseService/AdmitLease":                    {body: `{}`, want: problem.PermissionDenied},
	"InstancePlacementService/AwaitPilot":        {body: `{}`, named: `{"runner":"$RUNNER"}`},
	"InstancePlacementService/ListWaitingStarts": {body: `{}`},
	"InstancePlacementService/RestoreInstance":   {body: byInstance, want: problem.NotFound},
	"InstanceService/ResumeInstance":             {body: byInstance, want: problem.NotFound},
	"InstanceService/SnapshotInstance":           {body: byInstance, want: problem.NotFound},
	"InstanceService/StopInstance":               {body: byInstance, want: problem.NotFound},
	"InstanceService/UpdateInstance":             {body: byInstance, want: problem.NotFound},
	"InstanceFileService/UploadInstanceFile":     {body: `{"header":` + byInstance + `}`, want: problem.NotFound},
	"InstanceService/ListInstances":              {body: `{}`, named: `{"runner":"$RUNNER"}`},
	"InstanceService/StartInstance":              {body: `{}`, named: `{"runner":"$RUNNER"}`},
	"JoinService/CreateJoinToken":                forbidden,
	"JoinService/DenyMember":                     forbidden,
	"JoinService/GetAuthority":                   forbidden,
	"JoinService/Join":                           withToken,
	"JoinService/ListJoinTokens":                 forbidden,
	"JoinService/Renew":                          withToken,
	"JoinService/RevokeJoinToken":                forbidden,
	"JoinService/RotateAuthority":                forbidden,
	"InstanceHistoryService/ListInstanceHistory": {body: `{}`},
	"InstanceHistoryService/ReportInstanceFault": {body: `{"idempotencyKey":"k","cause":"no_capacity"}`},
	"MemberQueueService/ReadStartOrder":          forbidden,
	"StartQueueService/AwaitTurns":               {body: `{"waitMs":0}`},
	"MemberHistoryService/ReadMemberHistory":     forbidden,
	"MemberService/GetMemberStats":               forbidden,
	"NamedVolumeService/DeleteNamedVolume":       {body: `{"name":"v"}`, want: problem.NotFound},
	"NamedVolumeService/ListNamedVolumes":        {body: `{}`},
	"NPUService/CancelJob":                       {body: `{"jobId":"$JOB"}`, want: problem.NotFound},
	"NPUService/DrainDevice":                     {body: `{"runner":"$RUNNER","deviceId":"fake0","drained":true}`, want: problem.PermissionDenied},
	"NPUService/GetDeviceUsage":                  {body: `{}`, named: `{"runner":"$RUNNER"}`},
	"NPUService/GetJob":                          {body: `{"jobId":"$JOB"}`, want: problem.NotFound},
	"NPUService/GetJobResult":                    {body: `{"jobId":"$JOB"}`, want: problem.NotFound},
	"NPUService/ListDevices":                     {body: `{}`, named: `{"runner":"$RUNNER"}`},
	"NPUService/ListJobs":                        {body: `{}`, named: `{"runner":"$RUNNER"}`},
	"NPUService/ListWorkloads":                   {body: `{}`, named: `{"runner":"$RUNNER"}`},
	"NPUService/SubmitJob":                       {body: `{"workloadId":"w"}`, named: `{"workloadId":"w","runner":"$RUNNER"}`},
	"OutputService/ReadOutput":                   {body: `{"ref":"$OUT"}`, want: problem.NotFound},
	"OutputService/SaveOutput":                   {body: `{"workspace":{"id":"$WS"},"text":"t"}`, want: problem.NotFound, named: onRunner},
	"RunnerService/CordonRunner":                 {body: `{"runner":"$RUNNER"}`, want: problem.PermissionDenied},
	"RunnerService/DrainRunner":                  {body: `{"runner":"$RUNNER"}`, want: problem.PermissionDenied},
	"RunnerService/ExplainPlacement":             {body: `{"agent":"annabel"}`, want: problem.NotFound},
	"RunnerService/ListRunners":                  {body: `{}`},
	"RunnerService/RemoveRunner":                 {body: `{"runner":"$RUNNER","force":true}`, want: problem.PermissionDenied},
	"RunnerService/UncordonRunner":               {body: `{"runner":"$RUNNER"}`, want: problem.PermissionDenied},
	"SkillService/DeleteSkill":                   forbidden,
	"SkillService/DraftSkill":                    {body: `{"project":"foreign","path":"a"}`, want: problem.PermissionDenied},
	"SkillService/ListSkills":                    {body: `{}`},
	"SkillService/PublishSkill":                  forbidden,
	"SkillService/ReadSkill":                     {body: `{"skill":{"name":"a"}}`, want: problem.NotFound},
	"TimerService/CancelTimer":                   {body: `{"timerId":"$TIMER"}`, want: problem.NotFound},
	"TimerService/CreateTimer":                   {body: `{"afterMs":"1000","message":"m","executionId":"$EX"}`, want: problem.NotFound},
	"TimerService/ListTimers":                    {body: `{}`},
	"TokenService/CreateToken":                   {body: `{"subject":"annabel"}`, want: problem.PermissionDenied},
	"TokenService/GetOwnToken":                   {body: `{}`},
	"TokenService/ListTokens":                    {body: `{}`},
	"TokenService/RevokeToken":                   {body: `{"tokenId":"$TOKEN"}`, want: problem.NotFound},
	"ToolService/CallWorker":                     forbidden,
	"ToolService/ListRecords":                    forbidden,
	"ToolService/PostNotice":                     forbidden,
	"ToolService/PutRecord":                      forbidden,
	"ToolService/RequestApproval":                forbidden,
	"ProgressService/GetProgress":                {body: `{}`},
	"ApprovalService/DecideApproval":             forbidden,
	"ApprovalService/ListApprovals":              forbidden,
	"TransferService/CancelTransfer":             {body: `{"transferId":"$TR"}`, want: problem.NotFound},
	"TransferService/GetTransfer":                {body: `{"transferId":"$TR"}`, want: problem.NotFound},
	"TransferService/ListTransferWorkspaces":     {body: `{}`},
	"TransferService/ListTransfers":              {body: `{}`},
	"TransferService/StartTransfer":              {body: `{"source":"$WS","target":"$WS","mappings":[{"source":"a","target":"b"}]}`, want: problem.NotFound},
	"WorkspaceService/ListBranches":              {body: `{"workspace":"$WS"}`, want: problem.NotFound},
	"WorkspaceService/ReassignWorkspace":         {body: `{"workspace":"$WS"}`, want: problem.PermissionDenied},
	"WorkspaceService/SetReplication": {body: `{"workspace":"$WS","policy":"none"}`, want: problem.NotFound,
		named: `{"workspace":"$NEAR","policy":"on_commit","target":"$RUNNER"}`},
	"WorkspaceService/Diff":             {body: byWorkspace, want: problem.NotFound, named: onRunner},
	"WorkspaceService/History":          {body: byWorkspace, want: problem.NotFound, named: onRunner},
	"WorkspaceService/ListWorkspaces":   {body: `{"descendants":true}`},
	"WorkspaceService/RepairWorkspace":  {body: byWorkspace, want: problem.NotFound, named: onRunner},
	"WorkspaceService/RestoreWorkspace": {body: byWorkspace, want: problem.NotFound, named: onRunner},
}

// estate is what annabel has: on the runner "far", and on "near" too.
type estate struct {
	*cluster
	secret string
	// things are annabel's ids by their names in cells.
	things map[string]string
}

func newEstate(t *testing.T) *estate {
	k := start(t)
	k.run(instanceRunner("near", 100))
	k.run(instanceRunner("far", 100))
	secret, token, err := k.CreateToken(t.Context(), &skerryv1.CreateTokenRequest{Subject: "annabel"})
	if err != nil {
		t.Fatal(err)
	}
	annabel := k.as(secret)
	must[skerryv1.RunShellResponse](t)(annabel.executions.RunShell(t.Context(), shellOn("near", "")))
	ex := must[skerryv1.RunShellResponse](t)(annabel.executions.RunShell(t.Context(), shellOn("far", ""))).GetExecution()
	timer := must[skerryv1.CreateTimerResponse](t)(annabel.timers.CreateTimer(t.Context(),
		connect.NewRequest(&skerryv1.CreateTimerRequest{AfterMs: 3_600_000, Message: "for annabel"}))).GetTimer()
	made := must[skerryv1.CreateEnvironmentResponse](t)(annabel.environments.CreateEnvironment(t.Context(),
		connect.NewRequest(&skerryv1.CreateEnvironmentRequest{Name: "science", Runner: "far"})))
	transfer := ids.New(ids.Transfer, 0, time.Now()).String()
	ws := k.state.Read().WorkspaceOf("annabel", "far")
	if _, err := k.node.Apply(t.Context(), &raftlogv1.Command{Op: &raftlogv1.Command_CreateTransfer{CreateTransfer: &raftlogv1.CreateTransfer{
		Transfer: &raftlogv1.Transfer{Id: transfer, Agent: "annabel", Source: ws.GetId(), Target: ws.GetId(), SourceRunner: "far", TargetRunner: "far"}}}}); err != nil {
		t.Fatal(err)
	}
	// Agents of one project share artifacts: this one is of another.
	artifact := ids.New(ids.Artifact, 0, time.Now()).String()
	if _, _, err := k.CreateToken(t.Context(), &skerryv1.CreateTokenRequest{Subject: "zoe", Project: "elsewhere"}); err != nil {
		t.Fatal(err)
	}
	if _, err := k.node.Apply(t.Context(), &raftlogv1.Command{Op: &raftlogv1.Command_DeclareArtifact{DeclareArtifact: &raftlogv1.DeclareArtifact{
		ArtifactId: artifact, Name: "secret", Version: &raftlogv1.ArtifactVersion{Id: "av_1", Agent: "zoe", Runner: "far", Digest: "sha256:1"}}}}); err != nil {
		t.Fatal(err)
	}
	job, err := ids.Parse(ids.Execution, ex.GetId())
	if err != nil {
		t.Fatal(err)
	}
	instances := k.instancesAs(secret)
	instance := instances.start(&skerryv1.StartInstanceRequest{Runner: "far"}).GetId()
	snapshot := must[skerryv1.SnapshotInstanceResponse](t)(instances.SnapshotInstance(t.Context(), connect.NewRequest(&skerryv1.SnapshotInstanceRequest{InstanceId: instance})))
	build := must[skerryv1.CreateBuildResponse](t)(k.buildsAs(secret).CreateBuild(t.Context(), connect.NewRequest(&skerryv1.CreateBuildRequest{Runner: "far"})))
	return &estate{cluster: k, secret: secret, things: map[string]string{
		"$WS": k.state.Read().WorkspaceOf("annabel", "far").GetId(), "$EX": ex.GetId(), "$TIMER": timer.GetId(), "$TOKEN": token.GetId(), "$RUNNER": "far", "$TR": transfer,
		"$ART": artifact, "$JOB": job.As(ids.Job).String(), "$OUT": job.As(ids.Output).String(),
		"$ENV": made.GetEnvironment().GetId(), "$REV": made.GetRevision().GetId(),
		"$BUILD": build.GetBuild().GetId(), "$VM": instance, "$IMAGE": snapshot.GetImage().GetId(),
		"$NEAR": k.state.Read().WorkspaceOf("annabel", "near").GetId(),
	}}
}

func (e *estate) fill(body string) string {
	for name, id := range e.things {
		body = strings.ReplaceAll(body, name, id)
	}
	return body
}

// clean reports a thing of annabel's that is in an answer.
func (e *estate) clean(answer string) (leak string) {
	for name, id := range e.things {
		if name != "$RUNNER" && strings.Contains(answer, id) {
			return name
		}
	}
	if strings.Contains(answer, "annabel") {
		return "annabel"
	}
	return ""
}

// call makes any call as JSON, streams included, and gives the reason of its
// refusal and all that was answered.
func (e *estate) call(procedure, token, body string, limit time.Duration) (reason, answer string) {
	e.t.Helper()
	ctx, cancel := context.WithTimeout(e.t.Context(), waittest.Limit(e.t))
	defer cancel()
	method := methods()[procedure]
	streams := method.IsStreamingClient() || method.IsStreamingServer()
	kind, payload, client := "application/json", []byte(body), e.http1
	if streams {
		kind, client = "application/connect+json", e.h2
		payload = append(binary.BigEndian.AppendUint32([]byte{0}, uint32(len(body))), body...)
	}
	req, err := http.NewRequestWithContext(ctx, http.MethodPost, e.url+procedure, bytes.NewReader(payload))
	if err != nil {
		e.t.Fatal(err)
	}
	req.Header.Set("Content-Type", kind)
	res, err := bearer{client, token}.Do(req)
	if err != nil {
		e.t.Fatalf("%s: %v", procedure, err)
	}
	defer func() { _ = res.Body.Close() }()
	defer time.AfterFunc(limit, cancel).Stop() // counted from the response headers
	data, err := io.ReadAll(res.Body)
	if err != nil && !errors.Is(err, context.Canceled) {
		e.t.Fatalf("%s: %v", procedure, err)
	}
	if !streams || len(data) < 5 || res.StatusCode != http.StatusOK {
		return reasonOf(data), string(data)
	}
	return lastReason(data), string(data)
}

// lastReason reads the envelope that ends a stream.
func lastReason(data []byte) string {
	for len(data) >= 5 {
		size := binary.BigEndian.Uint32(data[1:])
		if data[0]&2 != 0 {
			var end struct{ Error json.RawMessage }
			_ = json.Unmarshal(data[5:], &end)
			return reasonOf(end.Error)
		}
		data = data[5+size:]
	}
	return ""
}

func reasonOf(data []byte) string {
	var e struct {
		Details []struct{ Debug struct{ Reason string } }
	}
	_ = json.Unmarshal(data, &e)
	if len(e.Details) == 0 {
		return ""
	}
	return e.Details[0].Debug.Reason
}

// methods are all calls of the API by their paths.
func methods() map[string]protoreflect.MethodDescriptor {
	out := make(map[string]protoreflect.MethodDescriptor)
	rangeAPIFiles(func(file protoreflect.FileDescriptor) bool {
		for i := range file.Services().Len() {
			service := file.Services().Get(i)
			for j := range service.Methods().Len() {
				m := service.Methods().Get(j)
				if !slices.Contains(internal, service.FullName()) {
					out["/"+string(service.FullName())+"/"+string(m.Name())] = m
				}
			}
		}
		return true
	})
	return out
}

const (
	callLimit    = 10 * time.Second
	endlessLimit = 500 * time.Millisecond
)

func (c cell) limit() time.Duration {
	if c.endless {
		return endlessLimit
	}
	return callLimit
}

func TestEveryCallIsInTheMatrix(t *testing.T) {
	for _, procedure := range procedures() {
		if _, ok := matrix[gateway.MethodLabel(procedure)]; !ok {
			t.Errorf("%s has no cell: how does another agent try it, and what must it get?", gateway.MethodLabel(procedure))
		}
	}
	for name := range matrix {
		if methods()["/skerry.v1."+name] == nil && methods()["/skerry.backup.v1."+name] == nil {
			t.Errorf("cell for %s, which is no call", name)
		}
	}
}

// Another agent's token sees, reads, changes and times nothing of annabel's.
func TestMatrixOfOtherAgents(t *testing.T) {
	virtual(t, func(t *testing.T) {
		e := newEstate(t)
		bob := e.token("agent", "bob")
		// A child does not see its parent's either.
		child, _, err := e.CreateToken(auth.WithIdentity(t.Context(), e.identityOf(e.secret)), &skerryv1.CreateTokenRequest{Subject: "child"})
		if err != nil {
			t.Fatal(err)
		}
		// Both work where annabel does: there the runner alone can tell whose it is.
		for _, token := range []string{bob, child} {
			must[skerryv1.RunShellResponse](t)(e.as(token).executions.RunShell(t.Context(), shellOn("far", "")))
		}
		for _, procedure := range procedures() {
			c := matrix[gateway.MethodLabel(procedure)]
			for who, token := range map[string]string{"bob": bob, "child": child} {
				body := e.fill(c.body)
				reason, answer := e.call(procedure, token, body, c.limit())
				switch {
				case rules.For(procedure).Open():
					if reason == "" {
						t.Errorf("%s as %s: %s", procedure, who, answer)
					}
				case reason != c.want:
					t.Errorf("%s as %s: reason %q, want %q: %s", procedure, who, reason, c.want, answer)
				}
				// What the caller named itself is no leak, nor is its own parent's name.
				if leak := e.clean(answer); leak != "" && c.want == "" && !(who == "child" && leak == "annabel") {
					t.Errorf("%s as %s gives away %s: %s", procedure, who, leak, answer)
				}
			}
		}
		if e.state.Read().Timer(e.things["$TIMER"]) == nil || e.state.Read().Token(e.things["$TOKEN"]).GetRevoked() != nil {
			t.Error("something of annabel's is gone")
		}
	})
}

// A token that lacks a permission makes none of the calls that need it.
func TestMatrixOfPermissions(t *testing.T) {
	virtual(t, func(t *testing.T) {
		e := newEstate(t)
		all := append(slices.Clone(rules.Permissions), rules.HostPorts)
		for _, permission := range all {
			var others []string
			for _, p := range all {
				if p != permission {
					others = append(others, p)
				}
			}
			secret, _, err := e.CreateToken(t.Context(), &skerryv1.CreateTokenRequest{Subject: "annabel", Permissions: others})
			if err != nil {
				t.Fatal(err)
			}
			for procedure, rule := range rules.All() {
				if procedure == link.Path || !slices.Contains(rule.Roles(), skerryv1.RoleAgent) {
					continue
				}
				want := ""
				if rule.GetPermission() == permission || rule.GetPermission() == rules.HostPorts && permission == skerryv1.PermissionShell {
					want = problem.PermissionDenied
				}
				status, body := e.post(procedure, secret, `{"malformed`)
				checkRefusal(t, procedure+" without "+permission, status, body, want)
			}
		}
	})
}

// A token for one runner gets nowhere on another, by name or by id.
func TestMatrixOfRunners(t *testing.T) {
	virtual(t, func(t *testing.T) {
		e := newEstate(t)
		scoped, _, err := e.CreateToken(t.Context(), &skerryv1.CreateTokenRequest{Subject: "annabel", Runners: []string{"nea*"}, Permissions: []string{rules.HostPorts}})
		if err != nil {
			t.Fatal(err)
		}
		byID := []string{"$WS", "$EX", "$TR", "$JOB", "$OUT", "$ART", "$VM", "$BUILD"}
		for _, procedure := range procedures() {
			c := matrix[gateway.MethodLabel(procedure)]
			if c.named != "" {
				if reason, answer := e.call(procedure, scoped, e.fill(c.named), callLimit); reason != problem.PermissionDenied {
					t.Errorf("%s on a runner by name: %q: %s", procedure, reason, answer)
				}
				if reason, answer := e.call(procedure, scoped, e.fill(strings.ReplaceAll(c.named, "$RUNNER", "nowhere")), callLimit); reason != problem.PermissionDenied {
					t.Errorf("%s on a runner that does not exist: %q: %s", procedure, reason, answer)
				}
			}
			if slices.ContainsFunc(byID, func(name string) bool { return strings.Contains(c.body, name) }) && slices.Contains(rules.For(procedure).Roles(), skerryv1.RoleAgent) {
				if reason, answer := e.call(procedure, scoped, e.fill(c.body), callLimit); reason != problem.NotFound {
					t.Errorf("%s by id: %q: %s", procedure, reason, answer)
				}
			}
			if c.want == "" && !rules.For(procedure).Open() {
				reason, answer := e.call(procedure, scoped, e.fill(c.body), c.limit())
				if reason != "" || strings.Contains(answer, e.things["$WS"]) || strings.Contains(answer, e.things["$EX"]) || strings.Contains(answer, e.things["$VM"]) || strings.Contains(answer, e.things["$BUILD"]) || strings.Contains(answer, `"far"`) && strings.Contains(procedure, "Runner") {
					t.Errorf("%s in scope: %q: %s", procedure, reason, answer)
				}
			}
		}
		// The agent's default runner is "near"; a token that is not for it goes where
		// the agent has a workspace.
		other, _, err := e.CreateToken(t.Context(), &skerryv1.CreateTokenRequest{Subject: "annabel", Runners: []string{"far"}})
		if err != nil {
			t.Fatal(err)
		}
		if ex := must[skerryv1.RunShellResponse](t)(e.as(other).executions.RunShell(t.Context(), shell("true"))).GetExecution(); ex.GetWorkspace() != e.things["$WS"] {
			t.Errorf("ran in %s", ex.GetWorkspace())
		}
	})
}

// identityOf is who calls with a token.
func (k *cluster) identityOf(secret string) auth.Identity {
	k.t.Helper()
	id, refusal := k.authorizer.Authenticate(&http.Request{Header: http.Header{"Authorization": {"Bearer " + secret}}}, time.Now())
	if refusal != nil {
		k.t.Fatal(refusal)
	}
	return id
}

// Workspaces of all agents are for admins alone.
func TestOnlyAdminsListWorkspacesOfAll(t *testing.T) {
	virtual(t, func(t *testing.T) {
		e := newEstate(t)
		procedure := "/skerry.v1.WorkspaceService/ListWorkspaces"
		if reason, answer := e.call(procedure, e.token("agent", "bob"), `{"all":true}`, callLimit); reason != problem.PermissionDenied || e.clean(answer) != "" {
			t.Errorf("bob gets %q: %s", reason, answer)
		}
		var got []string
		admin := e.as(e.token("admin", "root"))
		for token, pages := "", 0; pages < 5; pages++ {
			res := must[skerryv1.ListWorkspacesResponse](t)(admin.workspaces.ListWorkspaces(t.Context(),
				connect.NewRequest(&skerryv1.ListWorkspacesRequest{All: true, Limit: 1, PageToken: token})))
			for _, ws := range res.GetWorkspaces() {
				got = append(got, ws.GetAgent()+" on "+ws.GetRunner())
			}
			if token = res.GetNextPageToken(); token == "" {
				break
			}
		}
		slices.Sort(got)
		if !slices.Equal(got, []string{"annabel on far", "annabel on near"}) {
			t.Errorf("an admin sees %q", got)
		}
		res := must[skerryv1.ListWorkspacesResponse](t)(admin.workspaces.ListWorkspaces(t.Context(),
			connect.NewRequest(&skerryv1.ListWorkspacesRequest{All: true, Runner: "far"})))
		if len(res.GetWorkspaces()) != 1 || res.GetWorkspaces()[0].GetId() != e.things["$WS"] {
			t.Errorf("on far: %v", res)
		}
	})
}

// An RPC that is forwarded by workspace needs no cell: the same probes fit all.
func init() {
	for procedure, rule := range rules.All() {
		name := gateway.MethodLabel(procedure)
		if _, listed := matrix[name]; listed || rule.GetRoute() != skerryv1.Route_ROUTE_WORKSPACE {
			continue
		}
		matrix[name] = forbidden
		if rule.GetRole() == skerryv1.Role_ROLE_AGENT {
			matrix[name] = cell{body: byWorkspace, want: problem.NotFound, named: onRunner}
		}
	}
}
