package slurm

import (
	"os/exec"
	"path/filepath"
	"slices"
	"strings"

	"skerry.internal/internal/base/lazyre"
	"skerry.internal/internal/base/shellword"
)

var systemDirs = []string{"/usr/local/bin", "/usr/bin", "/bin", "/usr/local/sbin", "/usr/sbin", "/sbin"}

// programDirs returns where this host has Slurm and bubblewrap, unless those are systemDirs.
func programDirs() (dirs []string) {
	for _, program := range []string{"srun", "bwrap"} {
		path, err := exec.LookPath(program)
		if dir := filepath.Dir(path); err == nil && !slices.Contains(systemDirs, dir) {
			dirs = append(dirs, dir)
		}
	}
	return dirs
}

// dropDefaultPath removes the PATH that bash uses if it inherits none, which can have the current directory.
const dropDefaultPath = "[[ $(declare -p PATH) == 'declare -x'* ]] || unset PATH\n"

// loginVariables supplies what is missing if Slurm could not get the variables of a login.
const loginVariables = `[ -n "$HOME" ] || { unset HOME; export HOME=~; }
export USER=${USER:-${SLURM_JOB_USER:-$(id -un)}}
export LOGNAME=${LOGNAME:-$USER}
`

// extendPath returns the command that adds a pilot's programs to the end of PATH.
func (c *Config) extendPath() string {
	return "export PATH=${PATH:+$PATH:}" + shellword.Quote(strings.Join(slices.Concat(c.programDirs, systemDirs), ":")) + "\n"
}

const blockStart, blockEnd = "# Begin Skerry environment\n", "# End Skerry environment\n"

// environmentBlock marks commands that depend on the release and the provisioner's PATH, and not on the configuration.
func environmentBlock(commands string) string { return blockStart + commands + blockEnd }

// environmentParts also matches bash's -l, which earlier releases used instead of the blocks.
var environmentParts = lazyre.New(`(?s)` + blockStart + `.*?` + blockEnd + `|(^#!/bin/bash|\\\n  /bin/bash) -l`)

// configured returns the parts of a script whose change is worth a job's place in the queue.
func configured(script string) string { return environmentParts.ReplaceAllString(script, "$1") }
