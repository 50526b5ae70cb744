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

	Partition     string            `yaml:"partition"`
	Account       string            `yaml:"account"`
	Projects      []string          `yaml:"projects"`
	QOS           string            `yaml:"qos"`
	GRES          string            `yaml:"gres"`
	Devices       *uint32           `yaml:"devices"`
	CPUs          uint32            `yaml:"cpus"`
	Memory        config.Bytes      `yaml:"memory"`
	TimeLimit     timeLimit         `yaml:"time_limit"`
	SbatchOptions []string          `yaml:"sbatch_options"`
	Labels        map[string]string `yaml:"labels"`
	Volumes       []string          `yaml:"volumes"`
	Slots         uint32            `yaml:"slots"`
	Min           uint32            `yaml:"min"`
	Max           *uint32           `yaml:"max"`
	MaxNodes      uint32            `yaml:"max_nodes"`
	IdleTimeout   config.Duration   `yaml:"idle_timeout"`
	StartTimeout  config.Duration   `yaml:"start_timeout"`
	Handover      config.Duration   `yaml:"handover"`
	Scratch       string            `yaml:"scratch"`
	Setup         string            `yaml:"setup"`
	Runnerd       string            `yaml:"runnerd"`
	RunnerdConfig string            `yaml:"runnerd_config"`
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

// startAllowance is the part of an allocation that a pilot may need to start.
const startAllowance = time.Minute

var (
	poolName     = lazyre.New(`^[a-z0-9][a-z0-9._-]{0,39}$`)
	deviceGRES   = lazyre.New(`(?i)^(?:gres[:/])?(?:gpu|npu|ascend\w*)(?::[^:]+?)??(?::(\d{1,4}))?$`)
	sbatchOption = lazyre.New(`^--([a-z][a-z-]*)(=.*)?$`)
)

// ownOptions are set from other keys, or would break the rule of one job per pilot.
var ownOptions = strings.Fields("account array chdir clusters cpus-per-task error gres help job-name mem nodes ntasks output partition qos quiet requeue signal test-only time usage version wait wrap")

// complete applies the defaults and checks the result. An error's field is relative to the pool.
func (p *Pool) complete(name string) *config.FieldError {
	limit := time.Duration(p.TimeLimit)
	p.name, p.CPUs = name, cmp.Or(p.CPUs, 1)
	p.Max, p.Devices = cmp.Or(p.Max, new(max(1, p.Min, p.MaxNodes))), cmp.Or(p.Devices, new(countDevices(p.GRES)))
	p.IdleTimeout = cmp.Or(p.IdleTimeout, config.Duration(10*time.Minute))
	p.StartTimeout = cmp.Or(p.StartTimeout, config.Duration(10*time.Minute))
	p.Handover = cmp.Or(p.Handover, config.Duration(min(5*time.Minute, limit/4)))
	_, hasPoolLabel := p.Labels[skerryv1.LabelPool]
	switch {
	case !poolName.MatchString(name):
		return invalid("", "use 1 to 40 of a-z 0-9 . _ -, starting with a letter or digit", "is not a pool name")
	case limit < 2*time.Minute:
		return invalid("time_limit", "write for example 4:00:00 or 4h", "is missing or less than 2 minutes")
	case p.Handover.D() < time.Second || p.Handover.D() > 12*time.Hour || p.maxTimeout() < time.Second:
		return invalid("handover", "leave it out for the default", "must be from 1s to 12h, and over a minute less than time_limit")
	case p.Min > *p.Max:
		return invalid("min", "raise max", "is more than max")
	case p.MaxNodes > skerryv1.MaxNodes:
		return invalid("max_nodes", "lower it", "is more than %d", skerryv1.MaxNodes)
	case p.MaxNodes > *p.Max && *p.Max > 0:
		return invalid("max_nodes", "raise max, which counts every node of a job", "is more than max")
	case p.Memory != 0 && p.Memory < 64<<20:
		return invalid("memory", "add a unit, as in 8G", "is %d bytes, less than 64MiB", uint64(p.Memory))
	case p.Scratch != "" && !strings.ContainsAny(p.Scratch[:1], "/$"):
		return invalid("scratch", "write for example /local or $TMPDIR", "is not an absolute path")
	case hasPoolLabel:
		return invalid("labels.pool", "remove it", "is always the pool's name")
	}
	return cmp.Or(p.checkTexts(), p.checkProjects())
}

func (p *Pool) checkTexts() *config.FieldError {
	for field, text := range map[string]string{"partition": p.Partition, "account": p.Account, "qos": p.QOS, "gres": p.GRES, "scratch": p.Scratch,
		"runnerd": p.Runnerd, "runnerd_config": p.RunnerdConfig, "sbatch_options": strings.Join(p.SbatchOptions, ""), "labels": fmt.Sprint(p.Labels)} {
		if hasControl(text) {
			return invalid(field, "write it on one line", "has a control character")
		}
	}
	for key := range p.Labels {
		if key == "" || strings.Contains(key, "=") {
			return invalid("labels", "write for example {rack: r4}", "%q is not a label name", key)
		}
	}
	for i, option := range p.SbatchOptions {
		field, m := fmt.Sprintf("sbatch_options[%d]", i), sbatchOption.FindStringSubmatch(option)
		if m == nil {
			return invalid(field, "write for example --constraint=ib", "%q is not one long option", option)
		}
		// sbatch accepts abbreviations.
		if slices.ContainsFunc(ownOptions, func(own string) bool { return strings.HasPrefix(own, m[1]) }) {
			return invalid(field, "remove it, and use the pool's own key if there is one", "--%s cannot be set here", m[1])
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
		return max(time.Second, (time.Until(p.end)-p.Handover.D()).Truncate(startAllowance/2)-startAllowance/2)
	}
	return time.Duration(p.TimeLimit) - p.Handover.D() - startAllowance
}

// mebibytes is the memory in the unit of sbatch --mem.
func (p *Pool) mebibytes() int64 { return int64((p.Memory + 1<<20 - 1) >> 20) }

func (p *Pool) spec() *skerryv1.PoolSpec {
	return &skerryv1.PoolSpec{Name: p.name, Labels: p.Labels, Cpus: float64(p.CPUs), Memory: cmp.Or(p.measured.Load(), uint64(slurm.SandboxMemory(p.mebibytes()<<20))),
		Npus: *p.Devices, Volumes: p.Volumes, Slots: cmp.Or(p.Slots, max(8, 4*p.CPUs)), MaxTimeoutS: uint32(p.maxTimeout() / time.Second),
		MinPilots: p.Min, MaxPilots: *p.Max, MaxNodes: p.MaxNodes, Projects: p.Projects}
}
