package cli

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"text/tabwriter"

	"connectrpc.com/connect"
	"github.com/spf13/cobra"

	"skerry.internal/client"
	"skerry.internal/cmd/skerry/internal/display"
	"skerry.internal/internal/adapter/instanceio"
	"skerry.internal/internal/api/ending"
	"skerry.internal/internal/api/instancerecord"
	"skerry.internal/internal/api/outcome"
	skerryv1 "skerry.internal/proto/skerry/v1"
)

// exitClusterFault is EX_TEMPFAIL.
const exitClusterFault = 75

// maxSuspectedShown keeps a cold cluster's many harmless waits from pushing the faults off the screen.
const maxSuspectedShown = 20

func (w *wrapper) summaryFlag(c *cobra.Command) {
	c.Flags().BoolVar(&w.failOnFault, "fail-on-fault", false, "exit with 75 if the command succeeds, but a fault of the cluster may have hit a "+w.singular+", or a suspected one may have missed a deadline")
	c.PreRunE = func(_ *cobra.Command, args []string) error {
		if w.failOnFault && len(args) == 0 {
			return errors.New("--fail-on-fault needs a command; without one, use: skerry instance history --faults")
		}
		return nil
	}
}

// summarize lists the instances that the cluster has hit, and then the suspected ones.
// It reports whether there certainly was no fault, and no suspicion with a deadline.
func (w *wrapper) summarize(ctx context.Context, a *app, api *client.Client) (clean bool) {
	later := "skerry instance history --faults --run " + w.run
	res, err := instanceio.Call(ctx, wholeHistory(api), &skerryv1.ListInstanceHistoryRequest{OnlyFaults: true, OnlySuspected: true, Labels: map[string]string{ending.LabelRun: w.run}})
	switch {
	case connect.CodeOf(err) == connect.CodeUnimplemented:
		fmt.Fprintf(a.stderr, "skerry: the coordinator is too old to list the %s that the cluster has hit\n", w.noun)
		return false
	case err != nil:
		fmt.Fprintf(a.stderr, "skerry: cannot list the %s that the cluster has hit: %s\nskerry: to try again: %s\n", w.noun, cleanUpFailure(err), later)
		return false
	case res.Total > 0:
		fmt.Fprintf(a.stderr, "skerry: %s\n", faultCount(res, w.singular, w.noun))
	}
	slices.Reverse(res.Records)
	a.listTasks(filtered(res.Records, hasFault), func(r *skerryv1.InstanceRecord) string { return instancerecord.FaultText(r.Fault) })
	w.listSuspected(a, res)
	if text := emulationCount(res); text != "" {
		fmt.Fprintf(a.stderr, "skerry: %s\nskerry: to list the emulated ones: skerry instance history --emulated --run %s\n", text, w.run)
	}
	a.warnIncompleteHistory(res)
	clean = res.Faults == 0 && len(res.UnreachableRunners) == 0 && !w.unreported
	if !clean {
		fmt.Fprintf(a.stderr, "skerry: to list them again: %s\n", later)
	}
	return clean && res.SuspectedDeadlines == 0
}

// listSuspected prints all instances that may have missed a deadline, and the first of the other suspected ones.
func (w *wrapper) listSuspected(a *app, res *skerryv1.ListInstanceHistoryResponse) {
	if res.Suspected == 0 {
		return
	}
	fmt.Fprintf(a.stderr, "skerry: %s\n", suspectedCount(res))
	suspected := filtered(res.Records, isSuspected)
	late := filtered(suspected, hasDeadline)
	others := slices.DeleteFunc(suspected, hasDeadline)
	shown := others[:min(len(others), maxSuspectedShown)]
	a.listTasks(slices.Concat(late, shown), func(r *skerryv1.InstanceRecord) string { return outcome.Suspicions(r.Suspicions) })
	if more := len(others) - len(shown); more > 0 {
		fmt.Fprintf(a.stderr, "  and %d more\n", more)
	}
	fmt.Fprintf(a.stderr, "skerry: to list the suspected ones: skerry instance history --suspected --run %s\n", w.run)
}

func (a *app) listTasks(records []*skerryv1.InstanceRecord, describe func(*skerryv1.InstanceRecord) string) {
	table := tabwriter.NewWriter(a.stderr, 0, 0, 2, ' ', 0)
	for _, r := range records {
		name := cmp.Or(r.Name, pairsText(instancerecord.UserLabels(r.Labels)), r.Id)
		fmt.Fprintf(table, "  %s\t%s\n", display.Clip(display.OneLine(name), 200), display.OneLine(describe(r)))
	}
	_ = table.Flush() // there is no other place to report it
}

func filtered(records []*skerryv1.InstanceRecord, keep func(*skerryv1.InstanceRecord) bool) []*skerryv1.InstanceRecord {
	return slices.DeleteFunc(slices.Clone(records), func(r *skerryv1.InstanceRecord) bool { return !keep(r) })
}

func hasFault(r *skerryv1.InstanceRecord) bool    { return r.Fault != nil }
func isSuspected(r *skerryv1.InstanceRecord) bool { return r.Fault == nil && len(r.Suspicions) > 0 }
func hasDeadline(r *skerryv1.InstanceRecord) bool { return len(ending.Deadlines(r.Suspicions)) > 0 }
