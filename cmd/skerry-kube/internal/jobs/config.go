package jobs

import (
	"cmp"
	"maps"
	"slices"
	"strings"

	batchv1 "k8s.io/api/batch/v1"
	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/util/validation"
	"sigs.k8s.io/yaml"

	"skerry.internal/config"
	"skerry.internal/internal/adapter/provision"
	skerryv1 "skerry.internal/proto/skerry/v1"
)

// Config is the file that the chart renders from its pools.
type Config struct {
	// Owner is the name of the ConfigMap with this file.
	Owner string `yaml:"owner"`
	// Coordinator is the endpoint that the provisioner and the pilots call.
	Coordinator string           `yaml:"coordinator"`
	Pools       map[string]*Pool `yaml:"pools"`
}

// Pool describes the Jobs of one pool.
type Pool struct {
	provision.Keys `yaml:",inline"`
	TimeLimit      config.Duration `yaml:"time_limit"`
	// Job is a manifest, whose first container runs runnerd pilot.
	Job string `yaml:"job"`

	name     string
	template batchv1.Job
}

// Validate implements config.Validator. It also completes the pools.
func (c *Config) Validate() error {
	for _, name := range slices.Sorted(maps.Keys(c.Pools)) {
		c.Pools[name] = cmp.Or(c.Pools[name], &Pool{})
		if err := c.Pools[name].complete(name); err != nil {
			err.Field = strings.TrimSuffix("pools."+name+"."+err.Field, ".")
			return err
		}
	}
	return nil
}

func (p *Pool) complete(name string) *config.FieldError {
	p.name = name
	if len(validation.IsDNS1123Label(name)) > 0 {
		return provision.Invalid("", "use only a-z, 0-9 and inner hyphens", "cannot be part of a Job's name")
	}
	if err := yaml.UnmarshalStrict([]byte(p.Job), &p.template); err != nil {
		return provision.Invalid("job", "correct that setting of the pool", "is not a Job: %v", err)
	}
	if len(p.template.Spec.Template.Spec.Containers) == 0 {
		return provision.Invalid("job", "add one", "has no container")
	}
	return p.Complete(name, p.TimeLimit.D())
}

// amount returns a pilot's limit, or else its request, rounded up.
func (p *Pool) amount(name corev1.ResourceName) int64 {
	resources := p.template.Spec.Template.Spec.Containers[0].Resources
	limit, request := resources.Limits[name], resources.Requests[name]
	return cmp.Or(limit.Value(), request.Value())
}

func (p *Pool) cpus() uint32 { return uint32(max(1, p.amount(corev1.ResourceCPU))) }

func (p *Pool) spec() *skerryv1.PoolSpec {
	return p.Spec(p.name, p.cpus(), p.amount(corev1.ResourceMemory), p.MaxTimeout(p.TimeLimit.D()))
}
