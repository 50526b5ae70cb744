package slurm

import (
	"cmp"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"sync/atomic"
	"time"

	"skerry.internal/config"
	"skerry.internal/internal/adapter/provision"
	"skerry.internal/internal/base/lazyre"
	"skerry.internal/internal/format/slurm"
	skerryv1 "skerry.internal/proto/skerry/v1"
)

// Pool describes the jobs of one pool.
type Pool struct {
	name string
	// end is set if the pool has only one job, which already runs.
	end time.Time
	// measured is the memory of that job's pilots, once it is known.
	measured atomic.Uint64

	provision.Keys `yaml:",inline"`

	Partition     string       `yaml:"partition"`
	Account       string       `yaml:"account"`
	QOS           string       `yaml:"qos"`
	GRES          string       `yaml:"gres"`
	CPUs          uint32       `yaml:"cpus"`
	Memory        config.Bytes `yaml:"memory"`
	TimeLimit     timeLimit    `yaml:"time_limit"`
	SbatchOptions []string     `yaml:"sbatch_options"`
	MaxNodes      uint32       `yaml:"max_nodes"`
	Scratch       string       `yaml:"scratch"`
	Setup         string       `yaml:"setup"`
	Runnerd       string       `yaml:"runnerd"`
	RunnerdConfig string       `yaml:"runnerd_config"`
}

// timeLimit is a duration in one of Slurm's formats, rounded up to minutes as Slurm does.
type timeLimit time.Duration

// UnmarshalText implements encoding.TextUnmarshaler.
func (t *timeLimit) UnmarshalText(text []byte) error {
	d, err := slurm.ParseTime(string(text))
	if err == nil && d > 365*24*time.Hour {
		err = fmt.Errorf("%s is more than a year", text)
	}
	*t = timeLimit((d + time.Minute - 1).Truncate(time.Minute))
	return err
}

var (
	deviceGRES   = lazyre.New(`(?i)^(?:gres[:/])?(?:gpu|npu|ascend\w*)(?::[^:]+?)??(?::(\d{1,4}))?$`)
	sbatchOption = lazyre.New(`^--([a-z][a-z-]*)(=.*)?$`)
)

// ownOptions are set from other keys, or would break the rule of one job per pilot.
var ownOptions = strings.Fields("account array chdir clusters cpus-per-task error gres help job-name mem nodes ntasks output partition qos quiet requeue signal test-only time usage version wait wrap")

// complete applies the defaults and checks the result. An error's field is relative to the pool.
func (p *Pool) complete(name string) *config.FieldError {
	p.name, p.CPUs = name, cmp.Or(p.CPUs, 1)
	p.Max, p.Devices = cmp.Or(p.Max, new(max(1, p.Min, p.MaxNodes))), cmp.Or(p.Devices, new(countDevices(p.GRES)))
	if err := p.Complete(name, time.Duration(p.TimeLimit)); err != nil {
		return err
	}
	switch {
	case p.MaxNodes > skerryv1.MaxNodes:
		return provision.Invalid("max_nodes", "lower it", "is more than %d", skerryv1.MaxNodes)
	case p.MaxNodes > *p.Max && *p.Max > 0:
		return provision.Invalid("max_nodes", "raise max, which counts every node of a job", "is more than max")
	case p.Memory != 0 && p.Memory < 64<<20:
		return provision.Invalid("memory", "add a unit, as in 8G", "is %d bytes, less than 64MiB", uint64(p.Memory))
	case p.Scratch != "" && !strings.ContainsAny(p.Scratch[:1], "/$"):
		return provision.Invalid("scratch", "write for example /local or $TMPDIR", "is not an absolute path")
	}
	return p.checkTexts()
}

func (p *Pool) checkTexts() *config.FieldError {
	for field, text := range map[string]string{"partition": p.Partition, "account": p.Account, "qos": p.QOS, "gres": p.GRES, "scratch": p.Scratch,
		"runnerd": p.Runnerd, "runnerd_config": p.RunnerdConfig, "sbatch_options": strings.Join(p.SbatchOptions, "")} {
		if hasControl(text) {
			return provision.Invalid(field, "write it on one line", "has a control character")
		}
	}
	for i, option := range p.SbatchOptions {
		field, m := fmt.Sprintf("sbatch_options[%d]", i), sbatchOption.FindStringSubmatch(option)
		if m == nil {
			return provision.Invalid(field, "write for example --constraint=ib", "%q is not one long option", option)
		}
		// sbatch accepts abbreviations.
		if slices.ContainsFunc(ownOptions, func(own string) bool { return strings.HasPrefix(own, m[1]) }) {
			return provision.Invalid(field, "remove it, and use the pool's own key if there is one", "--%s cannot be set here", m[1])
		}
	}
	return nil
}

// countDevices counts the accelerators in a list such as npu:2 or gpu:a100:4,tmp:100G.
func countDevices(gres string) (total uint32) {
	for entry := range strings.SplitSeq(gres, ",") {
		if m := deviceGRES.FindStringSubmatch(entry); m != nil {
			n, _ := strconv.ParseUint(cmp.Or(m[1], "1"), 10, 32)
			total += uint32(n)
		}
	}
	return total
}

func (p *Pool) maxTimeout() time.Duration {
	if !p.end.IsZero() { // a longer limit would make the coordinator replace the pilots
		return max(time.Second, (time.Until(p.end)-p.Handover.D()).Truncate(provision.StartAllowance/2)-provision.StartAllowance/2)
	}
	return p.MaxTimeout(time.Duration(p.TimeLimit))
}

// mebibytes is the memory in the unit of sbatch --mem.
func (p *Pool) mebibytes() int64 { return int64((p.Memory + 1<<20 - 1) >> 20) }

func (p *Pool) spec() *skerryv1.PoolSpec {
	spec := p.Spec(p.name, p.CPUs, p.mebibytes()<<20, p.maxTimeout())
	spec.Memory = cmp.Or(p.measured.Load(), spec.Memory)
	spec.MaxNodes = p.MaxNodes
	return spec
}

func (p *Pool) common() provision.Pool {
	return provision.Pool{Name: p.name, Keys: p.Keys, Spec: p.spec}
}
