package main

import (
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"os"

	"github.com/spf13/cobra"
	"golang.org/x/sys/unix"

	"skerry.internal/config"
	"skerry.internal/runnerd"
)

func doctor() *cobra.Command {
	var asJSON, all, appArmor bool
	var path string
	var npu npuDoctor
	c := &cobra.Command{
		Use: "doctor", Short: "Check this host's sandbox support and suggest fixes",
		Example: "  runnerd doctor\n  runnerd doctor --all --json", Args: cobra.NoArgs,
		RunE: func(cmd *cobra.Command, _ []string) error {
			cfg, err := doctorConfig(cmd, path)
			if err != nil {
				return err
			}
			if appArmor {
				return printAppArmor(cmd.OutOrStdout(), cfg)
			}
			if npu.requested() {
				return npu.run(cmd, cfg, asJSON)
			}
			probe := runnerd.Doctor
			if all {
				probe = runnerd.DoctorAll
			}
			report, err := probe(cmd.Context(), cfg)
			if err != nil {
				return err
			}
			return errors.Join(printDiagnosis(cmd.OutOrStdout(), report, asJSON), unusable(report, cfg))
		},
	}
	c.Flags().BoolVar(&asJSON, "json", false, "print the report as JSON")
	c.Flags().BoolVar(&all, "all", false, "also probe the backends that are not in sandbox.backends")
	c.Flags().StringVar(&path, "config", defaultConfig, "YAML configuration file; SKERRY_RUNNERD_<KEY> variables override it")
	c.Flags().BoolVar(&appArmor, "apparmor", false, "print an AppArmor profile for the installed programs instead")
	c.MarkFlagsMutuallyExclusive("apparmor", "json")
	npu.register(c)
	return c
}

// doctorConfig loads what the daemon would. A user who cannot read the system's
// file can still check the host.
func doctorConfig(cmd *cobra.Command, path string) (runnerd.Config, error) {
	optional := !cmd.Flags().Changed("config")
	if optional && errors.Is(unix.Access(path, unix.R_OK), os.ErrPermission) {
		cmd.PrintErrf("runnerd: cannot read %s; checking the default settings instead\n", path)
		path = ""
	}
	cfg := runnerd.DefaultConfig()
	err := config.Load(&cfg, config.Source{Path: path, Optional: optional, EnvPrefix: runnerd.EnvPrefix, Environ: os.Environ()})
	return cfg, err
}

func printAppArmor(w io.Writer, cfg runnerd.Config) error {
	self, err := os.Executable()
	if err != nil {
		return err
	}
	profile, err := runnerd.AppArmorProfile(cfg, self)
	if err != nil {
		return err
	}
	_, err = io.WriteString(w, profile)
	return err
}

func printDiagnosis(w io.Writer, d runnerd.Diagnosis, asJSON bool) error {
	if asJSON {
		return json.NewEncoder(w).Encode(d)
	}
	text := d.String()
	if d.Selected != "" {
		text += "\nThis host can run sandboxes with the configured backend, " + d.Selected + ".\n"
	}
	_, err := io.WriteString(w, text)
	return err
}

func unusable(d runnerd.Diagnosis, cfg runnerd.Config) error {
	switch {
	case d.Selected != "":
		return nil
	case cfg.Sandbox.RequireTier != "":
		return fmt.Errorf("sandbox.require_tier: no configured backend provides %s; see the MISSING checks", cfg.Sandbox.RequireTier)
	}
	return errors.New("no sandbox can be made on this host with the configured backends; see the MISSING checks")
}
