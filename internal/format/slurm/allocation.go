package slurm

import (
	"cmp"
	"context"
	"errors"
	"slices"
	"strconv"
	"strings"
	"time"
)

// ErrNoJob means that the process is not part of a job on a compute node.
var ErrNoJob = errors.New("this is not a Slurm job on a compute node")

// Allocation is what a job has on its node.
type Allocation struct {
	Job  int
	CPUs int
	// Memory is in bytes. It is 0 if Slurm does not allocate memory, or gave all of it.
	Memory int64
	// End is zero if Slurm reported none.
	End time.Time
}

// Allocation describes the job whose environment the client has.
func (c Client) Allocation(ctx context.Context) (Allocation, error) {
	number := func(name string) int64 {
		n, _ := strconv.ParseUint(c.getenv(name), 10, 40)
		return int64(n)
	}
	a := Allocation{Job: int(number("SLURM_JOB_ID")), CPUs: int(number("SLURM_CPUS_ON_NODE"))}
	// The shell of salloc has a job id on the login node. Only slurmd sets the node name.
	if a.Job == 0 || a.CPUs == 0 || c.getenv("SLURMD_NODENAME") == "" {
		return a, ErrNoJob
	}
	a.Memory = cmp.Or(number("SLURM_MEM_PER_NODE"), number("SLURM_MEM_PER_CPU")*int64(a.CPUs), number("SLURM_MEM_PER_GPU")*number("SLURM_GPUS_ON_NODE")) << 20
	if end := number("SLURM_JOB_END_TIME"); end > 0 { // since Slurm 23.02
		a.End = time.Unix(end, 0)
	} else if term, err := c.Term(ctx, a.Job); err == nil {
		a.End = term.End
	}
	return a, nil
}

func (c Client) getenv(name string) string {
	for _, entry := range slices.Backward(c.Environ) {
		if value, ok := strings.CutPrefix(entry, name+"="); ok {
			return value
		}
	}
	return ""
}
