package cli

import (
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"slices"
	"strings"

	"connectrpc.com/connect"
	"github.com/spf13/cobra"

	"skerry.internal/client"
	"skerry.internal/cmd/skerry/internal/personal"
	"skerry.internal/cmd/skerry/internal/remote"
	skerryv1 "skerry.internal/proto/skerry/v1"
	"skerry.internal/proto/wire"
)

// exitNotRunning is the code of skerry status if a personal cluster lacks a daemon, as with systemctl.
const exitNotRunning = 3

// statusReport is the result of skerry status.
type statusReport struct {
	// Processes are those of a personal cluster.
	Processes []personal.Process `json:"processes,omitempty"`
	// Pools are visible to an admin.
	Pools []json.RawMessage `json:"pools,omitempty"`
	// Work is nil if the coordinator was not asked.
	Work *workStatus `json:"work,omitempty"`

	pools []*skerryv1.Pool
}

func statusCommand(a *app) *cobra.Command {
	var f placeFlags
	c := &cobra.Command{
		Use: "status", Short: "Show what runs, what waits and why", Example: "  skerry status", Args: cobra.NoArgs,
		Long: "Show running and waiting work: everybody's for an admin, and otherwise your own. An admin also sees pools and their jobs.\n" +
			"For a cluster from skerry up, also show its daemons, and exit with 3 if one is not running.",
		RunE: func(cmd *cobra.Command, _ []string) error { return a.status(cmd, &f) },
	}
	f.register(c)
	return c
}

func (a *app) status(cmd *cobra.Command, f *placeFlags) (err error) {
	var s statusReport
	if cfg, _, _ := client.Resolve(a.config); f.given() || cfg.ClusterDir != "" || cfg.Endpoint == "" {
		s.Processes, err = onCluster(cmd, a, f, func(c *personal.Cluster) ([]personal.Process, error) {
			if f.given() || cfg.Endpoint == "" {
				a.config.ContextFile = c.AdminContext()
			}
			return c.Processes()
		})
		if err != nil {
			return err
		}
	}
	if f.hops > 0 {
		return remote.Respond(a.stdout, s.Processes)
	}
	stopped := slices.IndexFunc(s.Processes, func(p personal.Process) bool { return p.PID == 0 })
	if f.ssh != "" && a.place(f) != a.savedPlace() {
		fmt.Fprintln(a.stderr, "skerry: to see this cluster's work too, select it with skerry up and the same flags")
	} else if stopped != 0 {
		if err = a.connected(func(cmd *cobra.Command, c *client.Client, _ []string) error { return s.fetch(cmd.Context(), c) })(cmd, nil); err != nil && s.Processes == nil {
			return err
		}
	}
	if stopped >= 0 {
		err = &exitError{code: exitNotRunning, err: fmt.Errorf("the %s process is not running; resume the cluster with: skerry up", s.Processes[stopped].Name)}
	}
	return cmp.Or(a.print(s, func() error { return a.printStatus(&s) }), err)
}

func (s *statusReport) fetch(ctx context.Context, c *client.Client) (err error) {
	if s.Work, err = fetchWork(ctx, c); err != nil {
		return err
	}
	own, err := c.Tokens.GetOwnToken(ctx, connect.NewRequest(&skerryv1.GetOwnTokenRequest{}))
	if err != nil || own.Msg.GetToken().GetRole() != skerryv1.RoleAdmin {
		return err
	}
	res, err := pools(c).ListPools(ctx, connect.NewRequest(&skerryv1.ListPoolsRequest{}))
	if err != nil {
		return err
	}
	s.pools = res.Msg.Pools
	for _, pool := range s.pools {
		text, err := wire.MarshalJSON(pool)
		if err != nil {
			return err
		}
		s.Pools = append(s.Pools, text)
	}
	return nil
}

func (a *app) printStatus(s *statusReport) error {
	processes := [][]string{{"PROCESS", "STATE", "HOST", "PID", "LOG"}}
	for _, p := range s.Processes {
		row := []string{p.Name, "running", p.Host, fmt.Sprint(p.PID), p.Log}
		if p.PID == 0 {
			row = []string{p.Name, "stopped", "-", "-", p.Log}
		}
		processes = append(processes, row)
	}
	tables := [][][]string{processes, poolRows(s.pools), pilotRows(s.pools)}
	for i, rows := range slices.DeleteFunc(tables, func(rows [][]string) bool { return len(rows) == 1 }) {
		if i > 0 {
			_ = a.println()
		}
		if err := a.table(rows); err != nil {
			return err
		}
	}
	for _, pool := range s.pools {
		if s.Processes != nil && strings.Contains(pool.Problem.GetMessage(), "network.without_namespaces") {
			_ = a.printf("\nThe nodes of pool %s forbid network namespaces. Run skerry up --without-net-namespaces with deny-sockets or host.\n", pool.Spec.GetName())
		}
	}
	if s.Work == nil {
		return nil
	}
	return a.printWork(s.Work)
}
