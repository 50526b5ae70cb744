package mcp

import (
	"regexp"
	"slices"
	"strings"
	"sync"

	"skerry.internal/internal/api/action"
	skerryv1 "skerry.internal/proto/skerry/v1"
)

const askAdmin = "ask an admin to "

// toolWording has an entry for every action.
var toolWording = action.Wording{
	action.CheckRunners.Name:     askAdmin + "check the runners",
	action.ListRunners.Name:      askAdmin + "check the runners",
	action.ExplainPlacement.Name: askAdmin + "check the runners",
	action.ListAgents.Name:       "the list of agents",
	action.ListEnvironments.Name: "environment_list",
	action.ListRevisions.Name:    "environment_history",
	action.ListImages.Name:       "image_list",
	action.DeleteImage.Name:      "image_delete",
	action.PruneImages.Name:      "image_delete with unnamed",
	action.CancelTimer.Name:      "timer_cancel",
	action.ReadInbox.Name:        "read_inbox",
	action.ListInstances.Name:    "instance_list",
	action.WaitForInstance.Name:  "instance_list",
	action.GetExecution.Name:     "execution_status",
	action.GetJob.Name:           "run_npu_job with operation status",
	action.ListFiles.Name:        "list_files",
	action.ReadFile.Name:         "read_file",
	action.UploadFile.Name:       "write_file with if_exists append",
	action.ReleaseRecipe.Name:    "change_recipe with operation release",
	action.OpenHostTunnel.Name:   "a client that forwards host ports",
	action.DrainRunner.Name:      askAdmin + "do this",
	action.ListPools.Name:        "the list of pools",
	action.RepairWorkspace.Name:  askAdmin + "repair the workspace",
	action.ChangeOwnCluster.Name: "on a personal cluster, ask its owner to start it with",
}

// toolRemedy returns a daemon's remedy for an agent that has only tools.
func toolRemedy(p *skerryv1.Problem) string { return inToolTerms(toolWording.Remedy(p)) }

// toolTerms maps what to recommend to an agent to a pattern for the CLI commands,
// RPCs and fields that the daemons' errors name instead. It serves the texts of released
// daemons and does not grow: a new error names an action.
var toolTerms = [][2]string{
	{"execution_status", `GetExecution|ListExecutions`},
	{"execution_logs", `ReadExecutionLogs|skerry (exec|instance) logs`},
	{"execution_cancel", `CancelExecution`},
	{"list_files", `ListFiles`}, {"read_file", `ReadFile`}, {"write_file", `WriteFile`},
	{"edit_file", `EditFile`}, {"grep_files", `GrepFiles`}, {"glob_files", `GlobFiles`},
	{"write_file with if_exists append", `UploadFile`},
	{"a pipe in run_shell", `WriteInput`},
	{"execution_status shows", `History shows`},
	{"execution_status lists your executions", `History lists the workspace's commits`},
	{"environment_list", `(environment_list(,| or) )?skerry env list`},
	{"environment_install", `(environment_install(,| or) )?skerry env install`},
	{"environment_history", `skerry env (history|show)`},
	{"environment_export", `skerry env export`},
	{"run_npu_job with operation status", `GetJob`},
	{"run_npu_job with operation list_workloads", `(run_npu_job with list_workloads,? or )?skerry npu workloads`},
	{"workspace_transfer with operation workspaces", `ListTransferWorkspaces`},
	{"workspace_transfer with operation cancel", `skerry transfer cancel`},
	{"list_volumes", `ListVolumes|skerry (volume list|(agent|runner) volumes)`},
	{"agent_defaults", `[GS]etAgentDefaults|skerry agent defaults`},
	{"instance_start", `StartInstance|skerry instance start`},
	{"instance_list", `ListInstances|GetInstance|skerry instance (list|show|wait)`},
	{"instance_change with operation renew", `UpdateInstance|skerry instance renew`},
	{"instance_change with operation pause", `PauseInstance|skerry instance pause`},
	{"instance_change with operation resume", `ResumeInstance|skerry instance resume`},
	{"instance_change with operation stop", `StopInstance|skerry instance stop`},
	{"instance_change with operation delete", `DeleteInstance|skerry instance delete`},
	{"instance_change with operation snapshot", `SnapshotInstance|skerry instance snapshot`},
	{"instance_change with operation fork", `ForkInstance|skerry instance fork`},
	{"list_files", `ListInstanceFiles|skerry instance ls`},
	{"a command in run_shell", `(Upload|Write|Download)InstanceFile|skerry instance cp`},
	{"image_list", `ListImages|skerry image list`},
	{askAdmin + "upload it", `upload it with skerry image load`},
	{askAdmin + "provide the image", `(Pull|Upload|Tag)Image|skerry image (pull|load|tag|build)`},
	{"image_delete", `DeleteImage|skerry image delete`},
	{"image_delete with unnamed", `skerry image prune`},
	{"timer_cancel", `skerry timer cancel`},
	{"read_inbox", `skerry inbox`},
	{"workspace_prune with keep_snapshots 1", `skerry workspace prune --keep 1`},
	{"workspace_prune with logs", `skerry workspace prune --logs`},
	{"workspace_prune with worker_files", `skerry workspace prune --worker-files`},
	{"workspace_storage", `skerry workspace storage`},
	{"delete_file", `skerry file rm`},
	{"environment_delete", `skerry env delete`},
	{"ask an admin to free space", `ask an admin to free space \(skerry runner storage\)`},
	{askAdmin + "repair the workspace", `RepairWorkspace( \(skerry workspace repair\))?|skerry workspace repair`},
	{"a reassignment of workspace", `skerry workspace reassign`},
	{"the removal of runner", `skerry runner remove --force`},
	{askAdmin + "check the devices", `(skerry runner list, )?skerry npu devices`},
	{askAdmin + "check the runners", `skerry runner (list|explain)|(skerry|runnerd) doctor[^;)]*`},
	{askAdmin + "check the runner's store", `(check the source with .)?runnerd cas [^;)]*`},
	{"the list of daemons", `skerry daemon list`},
	{"the list of agents", `skerry agent list`},
	{"the list of pools", `skerry slurm status`},
	{"the list of tokens", `skerry token list`},
	{"the list of workspaces", `skerry workspace list --all`},
	{"the list of branches", `skerry workspace branches WORKSPACE`},
	{askAdmin + "start a runner", `start a runnerd`},
	{askAdmin + "uncordon the runner", `skerry runner uncordon`},
	{"ask an admin for a token", `ask an admin for a token \(skerry token create\)`},
	{askAdmin + "create the token", `skerry token create( --[^)]*)?`},
	{askAdmin + "do this", `skerry (artifact delete|runner drain|deletion \w+|port-forward|cluster [\w-]+)`},
	{"cursor", `pageToken`}, {"next cursor", `nextPageToken`},
}

// apiField matches request fields whose parameters are in snake case.
const apiField = `(options\.)?(oldString|replaceAll|ifExists|idempotencyKey|timeoutS|waitMs|executionId|afterMs|baseVersionId|shellMode|keepSnapshots|workerFiles)|options\.(runner|cwd|network|npu|background|environmentId|instance|user)`

// termPatterns has one pattern per row of toolTerms, then one for apiField. A term
// must stand alone, so that paths such as src/ReadFile.go do not match.
var termPatterns = sync.OnceValue(func() (patterns []*regexp.Regexp) {
	for _, row := range append(slices.Clip(toolTerms), [2]string{"", apiField + optionFields()}) {
		verb := ""
		if strings.HasPrefix(row[0], askAdmin) {
			verb = `(?:(?:see|run|call|use|use one that):? )?`
		}
		patterns = append(patterns, regexp.MustCompile(`(^|[ (])`+verb+"`?("+row[1]+")`?(?P<end>$|[ ),;:])"))
	}
	return patterns
})

// inToolTerms rewrites a daemon's error text for an agent that has only tools.
func inToolTerms(s string) string {
	if s == "" {
		return s
	}
	patterns := termPatterns()
	for i, row := range toolTerms {
		s = patterns[i].ReplaceAllString(s, "${1}"+row[0]+"${end}")
	}
	return patterns[len(toolTerms)].ReplaceAllStringFunc(s, func(field string) string { return snake(strings.Replace(field, "options.", "", 1)) })
}
