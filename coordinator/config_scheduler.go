package coordinator

import (
	"fmt"
	"math"
	"strings"

	"skerry.internal/config"
	"skerry.internal/coordinator/internal/base/input"
	"skerry.internal/coordinator/internal/fleet/fit"
	"skerry.internal/coordinator/internal/fleet/scheduler"
)

// Scheduler says how the leader shares chips, and where commands may run.
type Scheduler struct {
	// Whether a workspace may visit another runner for a command: on or off. Empty means on for a new cluster, and off for one
	// that was created before release 0.7.
	Visits string `yaml:"visits"`
	// Maximum size of the files of a workspace that visits. A larger one stays on its runner. 0 means unlimited.
	MaxVisitSize config.Bytes `yaml:"max_visit_size"`
	// Labels in which a runner must equal a workspace's own runner to be visited, such as one for the host's programs.
	InterchangeableBy []string `yaml:"interchangeable_by"`
	// Weights of projects, by name; the default is 1. While both wait, a project of weight 2 gets twice the chip time of another.
	ProjectWeights map[string]float64 `yaml:"project_weights"`
}

func defaultScheduler() Scheduler {
	return Scheduler{MaxVisitSize: 50 << 30, InterchangeableBy: []string{}, ProjectWeights: map[string]float64{}}
}

// visitValues also has the words with which YAML files turn something on or off.
var visitValues = map[string]string{"": "", "on": "on", "true": "on", "off": "off", "false": "off"}

func (s Scheduler) validate() error {
	if _, known := visitValues[s.Visits]; !known {
		return bad("scheduler.visits", "has an unknown value", "use on or off")
	}
	for _, key := range s.InterchangeableBy {
		if _, err := fit.ParseCondition(key + "=x"); err != nil || strings.ContainsAny(key, "! ") {
			return bad("scheduler.interchangeable_by", fmt.Sprintf("%.64q is not the key of a label", key), "list only keys, such as [os, cann]")
		}
	}
	for project, weight := range s.ProjectWeights {
		if !input.NamePattern.MatchString(project) {
			return bad("scheduler.project_weights", fmt.Sprintf("%.64q is not the name of a project", project), input.NameRemedy)
		}
		if weight <= 0 || math.IsNaN(weight) || math.IsInf(weight, 0) {
			return bad("scheduler.project_weights."+project, "is not a positive number", "use a weight such as 2 or 0.5")
		}
	}
	return nil
}

func (s Scheduler) settings() scheduler.Settings {
	return scheduler.Settings{Visits: visitValues[s.Visits], MaxVisitSize: uint64(s.MaxVisitSize), InterchangeableBy: s.InterchangeableBy, ProjectWeights: s.ProjectWeights}
}
