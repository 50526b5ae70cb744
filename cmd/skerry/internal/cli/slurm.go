package cli

import (
	"fmt"
	"log/slog"
	"os"
	"strings"

	"github.com/spf13/cobra"

	"skerry.internal/client"
	provisioner "skerry.internal/internal/adapter/slurm"
	"skerry.internal/internal/format/slurm"
	"skerry.internal/proto/problem"
)

func slurmCommand(a *app) *cobra.Command {
	c := &cobra.Command{Use: "slurm", Short: "Start runners as Slurm jobs when agents need them", Example: "  skerry slurm run --config pools.yaml\n  skerry slurm status"}
	return group(c, slurmRun(a), poolStatus(a, c.Use), slurmScript(a), poolStop(a, c.Use), poolDelete(a, c.Use))
}

func poolsFlag(c *cobra.Command) *string {
	return c.Flags().String("config", "pools.yaml", "YAML file that describes the pools")
}

// loadPools reads pools.yaml. Unless it lists coordinators, pilots join those of this client.
func (a *app) loadPools(path string) (provisioner.Config, error) {
	cfg, err := provisioner.Load(path)
	if err != nil || len(cfg.Coordinators) > 0 {
		return cfg, err
	}
	own, err := a.loadConfig()
	if err != nil {
		return cfg, err
	}
	return cfg, cfg.UseCoordinators(strings.Split(own.Endpoint, ","))
}

func (a *app) provisioner(cfg provisioner.Config, c *client.Client) *provisioner.Provisioner {
	var handler slog.Handler = slog.NewTextHandler(a.stderr, nil)
	if a.json {
		handler = slog.NewJSONHandler(a.stderr, nil)
	}
	return provisioner.New(cfg, pools(c), slurm.Client{Environ: os.Environ(), Timeout: cfg.CommandTimeout.D()}, slog.New(handler))
}

func slurmRun(a *app) *cobra.Command {
	c := &cobra.Command{
		Use: "run", Short: "Submit and retire pilots until interrupted", Example: "  skerry slurm run --config pools.yaml", Args: cobra.NoArgs,
		Long: "Keep each pool at the size that its demand needs. Run it on a login node as an ordinary user, with an admin token.\n" +
			"Pilots continue when it stops, and it finds them again when it starts.",
	}
	path := poolsFlag(c)
	c.RunE = a.connected(func(cmd *cobra.Command, c *client.Client, _ []string) error {
		cfg, err := a.loadPools(*path)
		if err != nil {
			return err
		}
		return a.provisioner(cfg, c).Run(cmd.Context())
	})
	return c
}

func slurmScript(a *app) *cobra.Command {
	c := &cobra.Command{
		Use: "script [POOL]", Short: "Create a pilot and print its batch script", Args: cobra.MaximumNArgs(1),
		Long:    "Create a pilot and print the script that starts it. The script works once. POOL is optional if the file has one pool.",
		Example: "  skerry slurm script npu | sbatch\n  skerry slurm script npu --dry-run",
	}
	path, dryRun := poolsFlag(c), c.Flags().Bool("dry-run", false, "check the file and print an example script, without creating a pilot")
	nodes := c.Flags().Uint32("nodes", 1, "create a job with a pilot on each of this many nodes")
	c.RunE = func(cmd *cobra.Command, args []string) error {
		cfg, err := a.loadPools(*path)
		if err != nil {
			return err
		}
		if len(args) == 0 {
			args = cfg.Names()
		}
		if len(args) != 1 || cfg.Pools[args[0]] == nil {
			return problem.Invalid("POOL", "name one of "+strings.Join(cfg.Names(), ", "), "is not one pool of %s", *path)
		}
		if most := max(cfg.Pools[args[0]].MaxNodes, 1); *nodes < 1 || *nodes > most {
			return problem.Invalid("--nodes", "use another number, or raise the pool's max_nodes", "is not from 1 to %d", most)
		}
		if *dryRun {
			pilot, others := args[0]+"-pilot-example", make([]string, *nodes-1)
			for i := range others {
				others[i] = fmt.Sprint(pilot, i+2)
			}
			return a.printScript(pilot, cfg.Script(args[0], pilot, others...))
		}
		return a.connected(func(cmd *cobra.Command, c *client.Client, args []string) error {
			pilot, script, err := a.provisioner(cfg, c).Prepare(cmd.Context(), args[0], *nodes)
			if err != nil {
				return err
			}
			return a.printScript(pilot, script)
		})(cmd, args)
	}
	return c
}

func (a *app) printScript(pilot, script string) error {
	return a.report(map[string]string{"pilot": pilot, "script": script}, "%s", script)
}
