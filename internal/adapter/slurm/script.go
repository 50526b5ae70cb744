package slurm

import (
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"skerry.internal/internal/lazyre"
	skerryv1 "skerry.internal/proto/skerry/v1"
)

// Script returns a pilot's batch script. It has the path of the join token, but no secret.
// It depends only on the configuration, so a different script marks an outdated job.
func (c *Config) Script(pool, pilot string) string {
	p, files := c.Pools[pool], c.files(pool)
	var b strings.Builder
	if p.Setup == "" {
		b.WriteString("#!/bin/bash\n")
	} else {
		b.WriteString("#!/bin/bash -l\n") // a login shell defines module
	}
	for _, option := range p.options(pilot, files) {
		fmt.Fprintf(&b, "#SBATCH %s\n", directiveWord(option))
	}
	b.WriteString("set -e\n")
	if p.Setup != "" {
		b.WriteString(strings.TrimSpace(p.Setup) + "\n")
	}
	b.WriteString("unset SKERRY_TOKEN\nexec " + shellWord(p.Runnerd) + " pilot")
	for _, arg := range slices.Concat(slices.Sorted(slices.Values(c.Coordinators)), p.flags(pilot, files)) {
		b.WriteString(" \\\n  " + shellWord(arg))
	}
	return b.String() + "\n"
}

func (p *Pool) options(pilot string, files files) []string {
	return slices.Concat([]string{"--job-name=" + pilot}, given(
		"--partition=", p.Partition, "--account=", p.Account, "--qos=", p.QOS, "--gres=", p.GRES,
		"--nodes=", 1, "--ntasks=", 1, "--cpus-per-task=", p.CPUs, "--mem=", p.mebibytes(),
		"--time=", int64(time.Duration(p.TimeLimit)/time.Minute), "--signal=B:USR1@", int64(p.Handover.D()/time.Second),
		"--chdir=", string(files), "--output=", files.path(pilot, logFile), "--open-mode=", "append", "--export=", "NONE",
	), []string{"--no-requeue"}, p.SbatchOptions)
}

func (p *Pool) flags(pilot string, files files) []string {
	flags := given("--name=", pilot, "--token-file=", files.path(pilot, tokenFile), "--config=", p.RunnerdConfig, "--scratch=", p.Scratch,
		"--devices=", *p.Devices, "--slots=", p.Slots, "--time-limit=", time.Duration(p.TimeLimit), "--handover=", p.Handover,
		"--label=", skerryv1.LabelPool+"="+p.name)
	for _, key := range slices.Sorted(maps.Keys(p.Labels)) {
		flags = append(flags, "--label="+key+"="+p.Labels[key])
	}
	return flags
}

// given joins pairs of a prefix and a value, and leaves out empty texts and zeros.
func given(pairs ...any) (words []string) {
	for pair := range slices.Chunk(pairs, 2) {
		_, isText := pair[1].(string)
		if value := fmt.Sprint(pair[1]); value != "" && (isText || value != "0") {
			words = append(words, fmt.Sprint(pair[0])+value)
		}
	}
	return words
}

var plainWord = lazyre.New(`^[\w@+=:,./-]+$`)

func shellWord(word string) string {
	if plainWord.MatchString(word) {
		return word
	}
	return "'" + strings.ReplaceAll(word, "'", `'\''`) + "'"
}

// directiveWord quotes for sbatch, which expands nothing and honors backslashes inside quotes.
func directiveWord(word string) string {
	if plainWord.MatchString(word) {
		return word
	}
	return `"` + strings.NewReplacer(`\`, `\\`, `"`, `\"`).Replace(word) + `"`
}
