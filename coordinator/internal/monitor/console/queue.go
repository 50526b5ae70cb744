package console

import (
	"regexp"
	"slices"
	"strings"

	skerryv1 "skerry.internal/proto/skerry/v1"
)

// executionID finds the execution that another one waits for.
var executionID = regexp.MustCompile(`\bex_[0-9a-z]+`)

// cause is why an execution waits, without the advice for its agent.
func cause(waitingFor string) string {
	why, _, _ := strings.Cut(waitingFor, "; to ")
	return why
}

type queueData struct {
	*skerryv1.ListExecutionsResponse
	// Starts are on no runner yet, so only the first page of all runners has them.
	Starts []*skerryv1.WaitingStart
}

func queuePage(v *visit) (any, error) {
	list, err := call(v, v.api.executions.ListExecutions, &skerryv1.ListExecutionsRequest{
		Everybody: true, State: v.Query("state"), Runner: v.Query("runner"), Limit: rowsPerPage, PageToken: v.Query("page")})
	if err != nil || v.Query("runner")+v.Query("page") != "" || v.Query("state") != "" && v.Query("state") != skerryv1.StateQueued {
		return queueData{ListExecutionsResponse: list}, err
	}
	waiting, err := call(v, v.api.placement.ListWaitingStarts, &skerryv1.ListWaitingStartsRequest{Everybody: true})
	starts := waiting.GetStarts()
	return queueData{list, starts[:min(len(starts), rowsPerPage)]}, err
}

type queuedData struct {
	// Execution is nil if it has ended, or if its runner is among Unreachable.
	Execution   *skerryv1.Execution
	Unreachable []string
}

// queuedPage shows one row of the queue. An admin cannot get another agent's execution, so
// it searches the list. The row's runner only shortens that search: a held execution can move to a pilot.
func queuedPage(v *visit) (any, error) {
	if runner := v.Query("runner"); runner != "" {
		if d, err := findQueued(v, runner); err == nil && d.Execution != nil {
			return d, nil
		}
	}
	return findQueued(v, "")
}

func findQueued(v *visit, runner string) (queuedData, error) {
	id := v.PathValue("id")
	req := &skerryv1.ListExecutionsRequest{Everybody: true, Runner: runner, Limit: 200}
	for {
		list, err := call(v, v.api.executions.ListExecutions, req)
		if err != nil {
			return queuedData{}, err
		}
		if i := slices.IndexFunc(list.Executions, func(e *skerryv1.Execution) bool { return e.Id == id }); i >= 0 {
			return queuedData{Execution: list.Executions[i]}, nil
		}
		if req.PageToken = list.NextPageToken; req.PageToken == "" || req.PageToken < id { // ids descend
			return queuedData{Unreachable: list.UnreachableRunners}, nil
		}
	}
}
