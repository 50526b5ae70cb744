package main

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
)

// cli measures the whole process, as a script that calls skerry sees it.
func (d *dev) cli(bin string, n int) error {
	return compare("skerry sh true against bare bwrap", "3", n, func() error {
		cmd := exec.Command(filepath.Join(bin, "skerry"), "sh", "true")
		cmd.Env, cmd.Stderr = append(os.Environ(), "SKERRY_ENDPOINT="+d.Ready.Endpoint, "SKERRY_TOKEN="+d.Ready.Token), os.Stderr
		if err := cmd.Run(); err != nil {
			return fmt.Errorf("skerry sh true: %w", err)
		}
		return nil
	}, bareBwrap)
}
