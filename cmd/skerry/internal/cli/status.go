package cli

import (
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"slices"
	"time"

	"connectrpc.com/connect"
	"github.com/spf13/cobra"

	"skerry.internal/client"
	"skerry.internal/cmd/skerry/internal/display"
	"skerry.internal/cmd/skerry/internal/personal"
	"skerry.internal/cmd/skerry/internal/remote"
	"skerry.internal/proto/problem"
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
	// Problems are sentences about runners, disk space, provisioners and jobs.
	Problems []string `json:"problems,omitempty"`

	pools   []*skerryv1.Pool
	runners []*skerryv1.Runner
	// now is the coordinator's time when it listed the pools.
	now time.Time
	// unreachable is set if the coordinator was asked, and did not respond.
	unreachable bool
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
			return personal.Inspect(cmd.Context(), c)
		})
		if err != nil {
			return err
		}
	}
	if f.hops > 0 {
		return remote.Respond(a.stdout, s.Processes)
	}
	stopped := slices.IndexFunc(s.Processes, isHalted)
	if f.ssh != "" && a.place(f) != a.savedPlace() {
		fmt.Fprintln(a.stderr, "skerry: to see this cluster's work too, select it with skerry up and the same flags")
	} else if stopped != 0 {
		if err = a.connected(func(cmd *cobra.Command, c *client.Client, _ []string) error { return s.fetch(cmd.Context(), c) })(cmd, nil); err != nil && s.Processes == nil && s.pools == nil {
			return err
		}
	}
	if stopped >= 0 {
		err = notRunning(s.Processes[stopped])
	}
	s.Problems = s.problems()
	return cmp.Or(a.print(s, func() error { return a.printStatus(&s) }), err)
}

func notRunning(p personal.Process) error {
	state := "not running"
	if p.Suspended {
		state = "suspended"
	}
	return &exitError{code: exitNotRunning, err: fmt.Errorf("the %s process is %s; resume the cluster with: skerry up", p.Name, state)}
}

// fetch asks for the work last, because that also depends on the runners.
func (s *statusReport) fetch(ctx context.Context, c *client.Client) error {
	own, err := c.Tokens.GetOwnToken(ctx, connect.NewRequest(&skerryv1.GetOwnTokenRequest{}))
	if err != nil {
		s.unreachable = problem.Of(err) == nil
		return err
	}
	admin := own.Msg.GetToken().GetRole() == skerryv1.RoleAdmin
	if admin {
		if err := s.fetchPools(ctx, c); err != nil {
			return err
		}
	}
	runners, err := c.Runners.ListRunners(ctx, connect.NewRequest(&skerryv1.ListRunnersRequest{}))
	if err != nil {
		return err
	}
	s.runners = runners.Msg.Runners
	s.Work, err = fetchWork(ctx, c, admin)
	return err
}

func (s *statusReport) fetchPools(ctx context.Context, c *client.Client) error {
	res, err := pools(c).ListPools(ctx, connect.NewRequest(&skerryv1.ListPoolsRequest{}))
	if err != nil {
		return err
	}
	s.pools, s.now = res.Msg.Pools, time.Now()
	if date, err := time.Parse(time.RFC1123, res.Header().Get("Date")); err == nil {
		s.now = date
	}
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
	tables := [][][]string{s.processRows(), poolRows(s.pools), pilotRows(s.datedPools()), s.queueRows()}
	for i, rows := range slices.DeleteFunc(tables, func(rows [][]string) bool { return len(rows) == 1 }) {
		if i > 0 {
			_ = a.println()
		}
		if err := a.table(rows); err != nil {
			return err
		}
	}
	for i, line := range s.notes() {
		if i == 0 {
			_ = a.println()
		}
		_ = a.println(display.OneLine(line))
	}
	if s.Work == nil {
		return nil
	}
	s.dateWaits()
	return a.printWork(s.Work)
}
