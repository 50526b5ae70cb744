package console

import (
	"regexp"
	"slices"
	"strings"

	"skerry.internal/internal/api/waits"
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
	Waits   []waits.Wait
	Running []*skerryv1.Execution
}

func queuePage(v *visit) (any, error) {
	state := v.Query("state")
	list, err := call(v, v.api.executions.ListExecutions, &skerryv1.ListExecutionsRequest{
		Everybody: true, State: state, Runner: v.Query("runner"), Limit: rowsPerPage, PageToken: v.Query("page")})
	if err != nil {
		return nil, err
	}
	d := queueData{ListExecutionsResponse: list}
	for _, e := range list.Executions {
		if e.State == skerryv1.StateRunning {
			d.Running = append(d.Running, e)
		}
	}
	var starts []*skerryv1.WaitingStart
	var instances []*skerryv1.Instance
	showsWaits := state == "" || state == skerryv1.StateQueued
	if showsWaits && v.Query("page") == "" {
		starts, instances, err = waitingInstances(v)
	}
	d.Waits = waits.List(list.Executions, starts, instances)
	return d, err
}

// waitingInstances returns at most a page of each list. A runner's page has no starts, because those are on no runner yet.
func waitingInstances(v *visit) ([]*skerryv1.WaitingStart, []*skerryv1.Instance, error) {
	runner := v.Query("runner")
	// The page is useful without these, and a storage runner or an old one has none.
	starting, _ := call(v, v.api.instances.ListInstances, &skerryv1.ListInstancesRequest{Everybody: true, State: skerryv1.InstanceStarting, Runner: runner, Limit: rowsPerPage})
	if runner != "" {
		return nil, starting.GetInstances(), nil
	}
	waiting, err := call(v, v.api.placement.ListWaitingStarts, &skerryv1.ListWaitingStartsRequest{Everybody: true})
	starts := waiting.GetStarts()
	return starts[:min(len(starts), rowsPerPage)], starting.GetInstances(), err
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
