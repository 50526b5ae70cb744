// Package action lists the operations that remedies recommend. An error names one with
// problem.Error.Suggest, and each front end replaces its text through a Wording.
package action

import (
	"cmp"
	"strings"

	"skerry.internal/proto/problem"
	skerryv1 "skerry.internal/proto/skerry/v1"
)

// Actions that stand for the name of a command or tool, as in "check the name with %s".
var (
	ListRunners      = problem.Action{Name: "list_runners", Text: "skerry runner list"}
	ExplainPlacement = problem.Action{Name: "explain_placement", Text: "skerry runner explain"}
	ListAgents       = problem.Action{Name: "list_agents", Text: "skerry agent list"}
	ListEnvironments = problem.Action{Name: "list_environments", Text: "skerry env list"}
	ListRevisions    = problem.Action{Name: "list_revisions", Text: "skerry env history"}
	ListImages       = problem.Action{Name: "list_images", Text: "skerry image list"}
	DeleteImage      = problem.Action{Name: "delete_image", Text: "skerry image delete"}
	PruneImages      = problem.Action{Name: "prune_images", Text: "skerry image prune"}
	CancelTimer      = problem.Action{Name: "cancel_timer", Text: "skerry timer cancel"}
	ReadInbox        = problem.Action{Name: "read_inbox", Text: "skerry inbox"}
	ListInstances    = problem.Action{Name: "list_instances", Text: "skerry instance list"}
	WaitForInstance  = problem.Action{Name: "wait_for_instance", Text: "GetInstance"}
	GetExecution     = problem.Action{Name: "get_execution", Text: "GetExecution"}
	GetJob           = problem.Action{Name: "get_job", Text: "GetJob"}
	ListFiles        = problem.Action{Name: "list_files", Text: "ListFiles"}
	ReadFile         = problem.Action{Name: "read_file", Text: "ReadFile"}
	UploadFile       = problem.Action{Name: "upload_file", Text: "UploadFile"}
	ReleaseRecipe    = problem.Action{Name: "release_recipe", Text: "skerry artifact recipe NAME --release"}
	OpenHostTunnel   = problem.Action{Name: "open_host_tunnel", Text: "ReadHostTunnel"}
	DrainRunner      = problem.Action{Name: "drain_runner", Text: "skerry runner drain"}
	ListPools        = problem.Action{Name: "list_pools", Text: "skerry pool status"}
)

// Actions that include their verb, because some callers must ask an admin instead.
var (
	CheckRunners    = problem.Action{Name: "check_runners", Text: "check skerry runner list"}
	RepairWorkspace = problem.Action{Name: "repair_workspace", Text: "call RepairWorkspace"}
	// ChangeOwnCluster is followed by a flag.
	ChangeOwnCluster = problem.Action{Name: "change_own_cluster", Text: "on a personal cluster, run skerry up"}
)

// Wording maps the names of actions to a front end's own commands or tools.
type Wording map[string]string

// Remedy returns p's remedy in the front end's words. Unknown actions keep their text.
func (w Wording) Remedy(p *skerryv1.Problem) string {
	var out strings.Builder
	rest := p.GetRemedy()
	for _, a := range p.GetActions() {
		before, after, found := strings.Cut(rest, a.GetText())
		if !found || a.GetText() == "" {
			continue
		}
		out.WriteString(before)
		out.WriteString(cmp.Or(w[a.GetName()], a.GetText()))
		rest = after
	}
	return out.String() + rest
}

// Reword returns text with a in the front end's words. Use it for advice in a
// successful response, which has no Problem to list its actions.
func (w Wording) Reword(text string, a problem.Action) string {
	return strings.ReplaceAll(text, a.Text, cmp.Or(w[a.Name], a.Text))
}
