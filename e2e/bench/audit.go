package main

import (
	"os"
	"path/filepath"
)

// audit compares d with a second skerry dev that keeps no audit log.
func (d *dev) audit(bin string, n int) error {
	dir := filepath.Join(d.dir, "unaudited")
	if err := os.Mkdir(dir, 0o711); err != nil {
		return err
	}
	other, err := startDev(bin, dir, "SKERRY_COORDINATOR_AUDIT_DISABLED=true")
	if err != nil {
		return err
	}
	defer other.stop()
	return compare("RunShell true with the audit log against without", "1.03", n, d.command(d.Ready.Token, "none"), other.command(other.Ready.Token, "none"))
}
