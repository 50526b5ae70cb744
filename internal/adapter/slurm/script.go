package slurm

import (
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"skerry.internal/internal/base/lazyre"
	"skerry.internal/internal/base/loginshell"
	"skerry.internal/internal/base/shellword"
	"skerry.internal/internal/format/slurm"
	skerryv1 "skerry.internal/proto/skerry/v1"
)

// Script returns the batch script of a pilot, and of the others in its job. It has the paths of join tokens, but no secret.
// Outside its environment blocks, it depends only on the configuration, so a different script marks an outdated job.
func (c *Config) Script(pool, pilot string, others ...string) string {
	p, files := c.Pools[pool], c.files(pool)
	var b strings.Builder
	b.WriteString(p.header(pilot, files, 1+len(others)) + environmentBlock(dropDefaultPath+c.extendPath()+loginVariables))
	if len(others) == 0 && !c.inJob {
		return b.String() + c.login(p, loginshell.ForFile) + c.start(p, "exec ", shellword.Quote("--name="+pilot), shellword.Quote("--token-file="+files.path(pilot, tokenFile)))
	}
	// The options override a site's defaults, by which the end of one pilot could kill the others before their handover.
	b.WriteString("unset SLURM_CPUS_PER_TASK SLURM_TRES_PER_TASK\n") // they would override --whole
	b.WriteString("exec srun ")
	if c.inJob { // the job has its own task count, and may already run a step
		fmt.Fprintf(&b, "--nodes=%[1]d --ntasks=%[1]d --overlap --job-name=%s ", 1+len(others), shellword.Quote(pilot))
	}
	fmt.Fprintf(&b, "--ntasks-per-node=1 --whole --cpu-bind=none --mpi=none --kill-on-bad-exit=0 --wait=0 --export=ALL \\\n  /bin/bash -c %s",
		shellword.Quote(c.login(p, loginshell.ForCommand)+taskPrologue+c.start(p, "", `--name="${skerry_files##*/}"`, `--token-file="$skerry_files`+tokenFile+`"`)))
	for _, arg := range slices.Concat([]string{"pilot", string(files), pilot}, slices.Sorted(slices.Values(others))) {
		b.WriteString(" \\\n  " + shellword.Quote(arg))
	}
	return b.String() + "\n"
}

// taskPrologue runs on each node of a job, with the pool's directory and the pilots' names as
// arguments. Its shell outlives SIGTERM, because Slurm kills what a task leaves behind.
// SLURM_JOB_GPUS would list the devices of the first node.
const taskPrologue = `
skerry_files=$1/${@:SLURM_PROCID+2:1}
export ` + slurm.JobLogVariable + `=$1/$2` + logFile + `
set --
exec >>"$skerry_files` + logFile + `" 2>&1
trap : TERM
trap ": >\"\$skerry_files` + exitFile + `\"" EXIT
export SLURM_JOB_GPUS=$SLURM_STEP_GPUS
`

// EmptyScript returns a batch script that requests the job of a pilot, and does nothing.
func (c *Config) EmptyScript(pool, name string) string {
	return c.Pools[pool].header(name, c.files(pool), 1) + "exit 0\n"
}

func (p *Pool) header(pilot string, files files, nodes int) string {
	text := "#!/bin/bash\n"
	for _, option := range p.options(pilot, files, nodes) {
		text += "#SBATCH " + directiveWord(option) + "\n"
	}
	return text
}

// login returns the commands that define module and the like, if the pool has a setup that may use them.
func (c *Config) login(p *Pool, enter string) string {
	if p.Setup == "" {
		return ""
	}
	return environmentBlock(enter + c.extendPath()) // a profile can replace PATH
}

// start returns the commands that run a pilot. Its identity is in shell words.
func (c *Config) start(p *Pool, exec string, identity ...string) string {
	text := "set -e\n"
	if p.Setup != "" {
		text += strings.TrimSpace(p.Setup) + "\n" + environmentBlock(c.extendPath())
	}
	words := []string{"unset SKERRY_TOKEN\n" + exec + shellword.Quote(p.Runnerd) + " pilot"}
	for _, endpoint := range slices.Sorted(slices.Values(c.Coordinators)) {
		words = append(words, shellword.Quote(endpoint))
	}
	words = append(words, identity...)
	for _, flag := range p.flags() {
		words = append(words, shellword.Quote(flag))
	}
	return text + strings.Join(words, " \\\n  ") + "\n"
}

func (p *Pool) options(pilot string, files files, nodes int) []string {
	signal := "--signal=B:USR1@"
	if nodes > 1 {
		// Slurm can signal a step only as a whole, agents' commands included. They ignore SIGWINCH, for which sbatch has no name.
		signal = "--signal=28@"
	}
	return slices.Concat([]string{"--job-name=" + pilot}, given(
		"--partition=", p.Partition, "--account=", p.Account, "--qos=", p.QOS, "--gres=", p.GRES,
		"--nodes=", nodes, "--ntasks=", nodes, "--cpus-per-task=", p.CPUs, "--mem=", p.mebibytes(),
		"--time=", int64(time.Duration(p.TimeLimit)/time.Minute), signal, int64(p.Handover.D()/time.Second),
		"--chdir=", string(files), "--output=", files.path(pilot, logFile), "--open-mode=", "append", "--export=", "NONE",
	), []string{"--no-requeue"}, p.SbatchOptions)
}

func (p *Pool) flags() []string {
	flags := given("--config=", p.RunnerdConfig, "--scratch=", p.Scratch,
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

// directiveWord quotes for sbatch, which expands nothing and honors backslashes inside quotes.
func directiveWord(word string) string {
	if plainWord.MatchString(word) {
		return word
	}
	return `"` + strings.NewReplacer(`\`, `\\`, `"`, `\"`).Replace(word) + `"`
}
