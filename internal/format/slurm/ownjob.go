package slurm

import (
	"cmp"
	"context"
	"strconv"
	"strings"
	"time"
)

// Shape is what a job has on each of its nodes.
type Shape struct {
	Job, Nodes, CPUs, Mebibytes int
	GRES                        string
	End                         time.Time
}

// OwnJob describes the job whose environment the client has. Unlike Allocation, it also works in the shell of salloc.
func (c Client) OwnJob(ctx context.Context) (Shape, error) {
	number := func(text string) int {
		n, _ := strconv.ParseUint(text, 10, 31)
		return int(n)
	}
	s := Shape{Job: number(c.getenv("SLURM_JOB_ID")), Nodes: max(1, number(c.getenv("SLURM_JOB_NUM_NODES")))}
	if s.Job == 0 {
		return s, ErrNoJob
	}
	for entry := range strings.SplitSeq(c.getenv("SLURM_JOB_CPUS_PER_NODE"), ",") { // as in 72(x2),36
		cpus, _, _ := strings.Cut(entry, "(")
		s.CPUs = min(cmp.Or(s.CPUs, number(cpus)), number(cpus))
	}
	s.Mebibytes = cmp.Or(number(c.getenv("SLURM_MEM_PER_NODE")), number(c.getenv("SLURM_MEM_PER_CPU"))*s.CPUs)
	term, err := c.Term(ctx, s.Job)
	if err != nil {
		return s, err
	}
	out, err := c.run(ctx, "squeue", c.onlyJob(s.Job), "--noheader", "--Format=tres-per-node:|")
	s.End = term.End
	total := ParseGRES("gpu:" + cmp.Or(c.getenv("SLURM_GPUS"), "0"))["gpu"]
	if gres, _, _ := strings.Cut(out, "|"); len(ParseGRES(gres)) > 0 {
		s.GRES = strings.ReplaceAll(strings.TrimSpace(gres), "=", ":")
	} else if gpus := cmp.Or(number(c.getenv("SLURM_GPUS_ON_NODE")), total/s.Nodes); gpus > 0 { // requested for the job or for each task
		s.GRES = "gpu:" + strconv.Itoa(gpus)
	}
	return s, err
}
