package cli

import (
	"strconv"

	"github.com/spf13/cobra"

	skerryv1 "skerry.internal/proto/skerry/v1"
)

// overrideFlag adds a boolean flag that leaves *value nil unless it is given, so
// that the agent's default applies.
func overrideFlag(c *cobra.Command, value **bool, name, usage string) {
	c.Flags().VarPF(override{value}, name, "", usage).NoOptDefVal = "true"
}

type override struct{ value **bool }

// Type implements pflag.Value.
func (override) Type() string { return "bool" }

// String implements pflag.Value.
func (o override) String() string { return strconv.FormatBool(*o.value != nil && **o.value) }

// Set implements pflag.Value.
func (o override) Set(text string) error {
	b, err := strconv.ParseBool(text)
	*o.value = &b
	return err
}

func liveFlag(c *cobra.Command, live **bool) {
	overrideFlag(c, live, "live", "read the files as they are now, including uncommitted changes")
}

func concurrentFlag(c *cobra.Command, concurrent **bool) {
	overrideFlag(c, concurrent, "concurrent", "do not wait for running executions, and do not block later calls")
}

// launchFlags adds the options that commands, NPU jobs and agent defaults share.
func launchFlags(c *cobra.Command, o *skerryv1.AgentDefaults) {
	concurrentFlag(c, &o.Concurrent)
	overrideFlag(c, &o.PersistentHome, "persistent-home", "keep HOME on disk between commands; otherwise it is small and wiped after each")
	c.Flags().StringVar(&o.CheckpointEvery, "checkpoint-every", "", "commit stable files at this interval, such as 10m; 0 turns it off")
	c.Flags().Float64Var(&o.Cpus, "cpus", 0, "CPUs to reserve; also the limit")
	c.Flags().StringVar(&o.Memory, "memory", "", "memory to reserve, such as 32G; also the limit")
	c.Flags().StringVar(&o.Shm, "shm", "", "size of /dev/shm, such as 8G")
	c.Flags().StringSliceVar(&o.Volumes, "volume", nil, "volume to mount at /data/NAME (repeatable)")
}

func shellModeFlag(c *cobra.Command, mode *string) {
	c.Flags().StringVar(mode, "shell-mode", "", "strict (bash -euo pipefail) or plain (ordinary bash)")
}
