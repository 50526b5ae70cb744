// Package resources parses the CPUs and memory that a request asks for, so that
// coordinators and runners accept the same values.
package resources

import (
	"cmp"
	"fmt"
	"math"

	"skerry.internal/internal/format/units"
	"skerry.internal/proto/problem"
	skerryv1 "skerry.internal/proto/skerry/v1"
)

const (
	minCPUs = 0.01 // the kernel's smallest quota
	minSize = 1 << 20
	maxText = 64
)

// Options is a message with resource fields.
type Options interface {
	GetCpus() float64
	GetMemory() string
	GetShm() string
}

// Request has sizes in bytes. Zero means the runner's default.
type Request struct {
	CPUs        float64
	Memory, Shm int64
}

// Parse validates o. prefix precedes field names in errors.
func Parse(prefix string, o Options) (r Request, err error) {
	if r.CPUs = o.GetCpus(); r.CPUs != 0 && r.CPUs < minCPUs || math.IsNaN(r.CPUs) || math.IsInf(r.CPUs, 0) {
		return r, problem.Invalid(prefix+"cpus", "use a number such as 0.5 or 4", "is %v, but must be a finite number of at least %v", r.CPUs, minCPUs)
	}
	if r.Memory, err = parseSize(prefix+"memory", o.GetMemory()); err != nil {
		return r, err
	}
	r.Shm, err = parseSize(prefix+"shm", o.GetShm())
	return r, err
}

func parseSize(field, text string) (int64, error) {
	const remedy = "use a size such as 512M or 32G"
	if len(text) > maxText {
		return 0, problem.Invalid(field, remedy, "is longer than %d bytes", maxText)
	}
	n, err := units.ParseSize(cmp.Or(text, "0"))
	if err != nil {
		return 0, problem.Invalid(field, remedy, "%v", err)
	}
	if n != 0 && n < minSize {
		return 0, problem.Invalid(field, remedy, "is %d bytes, below the minimum of %s", n, Size(minSize))
	}
	return n, nil
}

// Check returns an error if r exceeds a runner's maximums. A maximum of zero is unknown.
func (r Request) Check(prefix string, c *skerryv1.Capacity) error {
	const remedy = "request less, use another runner, or ask an admin about resources."
	switch {
	case c.GetMaxCpus() > 0 && r.CPUs > c.GetMaxCpus():
		return problem.Limit(prefix+"cpus", fmt.Sprintf("%v CPUs", c.GetMaxCpus()), remedy+"max_cpus")
	case c.GetMaxMemory() > 0 && uint64(r.Memory) > c.GetMaxMemory():
		return problem.Limit(prefix+"memory", Size(int64(c.GetMaxMemory())), remedy+"max_memory")
	case c.GetMaxShm() > 0 && uint64(r.Shm) > c.GetMaxShm():
		return problem.Limit(prefix+"shm", Size(int64(c.GetMaxShm())), remedy+"max_shm")
	}
	return nil
}

// Size formats bytes. It rounds down, so a limit can be requested as printed.
func Size(n int64) string {
	unit, name := float64(1<<20), "MiB"
	if n >= 1<<30 {
		unit, name = 1<<30, "GiB"
	}
	return fmt.Sprintf("%v%s", math.Floor(float64(n)/unit*100)/100, name)
}
