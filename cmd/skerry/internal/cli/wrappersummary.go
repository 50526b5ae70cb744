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
	skerryv1 "skerry.internal/proto/skerry/v1"
)

// exitClusterFault is EX_TEMPFAIL.
const exitClusterFault = 75

func (w *wrapper) summaryFlag(c *cobra.Command) {
	c.Flags().BoolVar(&w.failOnFault, "fail-on-fault", false, "exit with 75 if the command succeeds, but a fault of the cluster may have hit a "+w.singular)
	c.PreRunE = func(_ *cobra.Command, args []string) error {
		if w.failOnFault && len(args) == 0 {
			return errors.New("--fail-on-fault needs a command; without one, use: skerry instance history --faults")
		}
		return nil
	}
}

// summarize lists the instances that the cluster has hit, and reports whether there certainly were none.
func (w *wrapper) summarize(ctx context.Context, a *app, api *client.Client) (clean bool) {
	later := "skerry instance history --faults --run " + w.run
	res, err := instanceio.Call(ctx, wholeHistory(api), &skerryv1.ListInstanceHistoryRequest{OnlyFaults: true, Labels: map[string]string{ending.LabelRun: w.run}})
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
	table := tabwriter.NewWriter(a.stderr, 0, 0, 2, ' ', 0)
	for _, r := range slices.Backward(res.Records) {
		name := cmp.Or(r.Name, pairsText(instancerecord.UserLabels(r.Labels)), r.Id)
		fmt.Fprintf(table, "  %s\t%s\n", display.Clip(display.OneLine(name), 200), display.OneLine(instancerecord.FaultText(r.Fault)))
	}
	_ = table.Flush() // there is no other place to report it
	if text := emulationCount(res); text != "" {
		fmt.Fprintf(a.stderr, "skerry: %s\nskerry: to list the emulated ones: skerry instance history --emulated --run %s\n", text, w.run)
	}
	a.warnIncompleteHistory(res)
	clean = res.Faults == 0 && len(res.UnreachableRunners) == 0 && !w.unreported
	if !clean {
		fmt.Fprintf(a.stderr, "skerry: to list them again: %s\n", later)
	}
	return clean
}
