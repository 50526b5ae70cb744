package setup

import (
	"bytes"
	"context"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"

	"github.com/spf13/cobra"
)

// Service is a daemon, its configuration file and its systemd unit.
type Service struct {
	// Config is the path of the configuration file.
	Config string

	name, unitConfig string
	noStart          bool
}

// Register adds --config and --no-start to cmd. The daemon's unit reads unitConfig.
func (s *Service) Register(cmd *cobra.Command, name, unitConfig string) {
	s.name, s.unitConfig = name, unitConfig
	cmd.Flags().StringVar(&s.Config, "config", unitConfig, "YAML file to create or update; the systemd unit is started only for the default")
	cmd.Flags().BoolVar(&s.noStart, "no-start", false, "do not enable and start the systemd unit")
}

// System reports whether the system-wide daemon of an installation is being configured.
func (s *Service) System() bool {
	return os.Geteuid() == 0 && s.Config == s.unitConfig && s.unitFile() != ""
}

func (s *Service) unitFile() string { return Installed("lib/systemd/system/" + s.name + ".service") }

// Start enables and restarts the unit, or else prints how to start the daemon.
func (s *Service) Start(cmd *cobra.Command) error {
	if _, err := os.Stat("/run/systemd/system"); err != nil || s.noStart || !s.System() {
		cmd.Printf("Start the daemon with its systemd unit, or with: %s --config %q\n", os.Args[0], s.Config)
		return nil //nolint:nilerr // the host has no systemd
	}
	unit := s.name + ".service"
	enable := unit
	if Run(cmd.Context(), "systemctl", "cat", unit) != nil {
		enable = s.unitFile() // a prefix that systemd does not search
	}
	for _, args := range [][]string{{"enable", enable}, {"restart", unit}} {
		if err := Run(cmd.Context(), "systemctl", args...); err != nil {
			return fmt.Errorf("the configuration is complete, but the service did not start (see journalctl -u %s): %w", s.name, err)
		}
	}
	cmd.Printf("Enabled and started %s.\n", unit)
	return nil
}

// Installed returns the path of a file under this program's installation prefix,
// or "" if there is none.
func Installed(name string) string {
	self, err := os.Executable()
	if err != nil {
		return ""
	}
	path := filepath.Join(self, "../..", name)
	if _, err := os.Stat(path); err != nil {
		return ""
	}
	return path
}

// Run runs a program and includes its output in the error.
func Run(ctx context.Context, program string, args ...string) error {
	if out, err := exec.CommandContext(ctx, program, args...).CombinedOutput(); err != nil {
		return fmt.Errorf("%s: %w: %s", program, err, bytes.TrimSpace(out))
	}
	return nil
}
