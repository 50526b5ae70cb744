package containers

import (
	"fmt"
	"strings"
	"testing"

	"github.com/moby/moby/api/types/container"
)

func TestUpdateChecksItsOptions(t *testing.T) {
	h := container.HostConfig{AutoRemove: true, Resources: container.Resources{NanoCPUs: 1e9}}
	for want, q := range map[string]container.UpdateConfig{
		"<nil>":                  {RestartPolicy: container.RestartPolicy{Name: "no"}},
		"without --rm":           {RestartPolicy: container.RestartPolicy{Name: "always"}},
		"invalid restart policy": {RestartPolicy: container.RestartPolicy{Name: "often"}},
		"at least 6MB":           {Resources: container.Resources{Memory: -1}},
		"negative":               {Resources: container.Resources{CPUShares: -1}},
		"Conflicting options":    {Resources: container.Resources{CPUQuota: 5000}},
	} {
		if _, err := updated(h, q); !strings.Contains(fmt.Sprint(err), want) {
			t.Errorf("got %v, want %s", err, want)
		}
	}
}

func TestUpdateSendsOnlyTheGivenLimits(t *testing.T) {
	q := container.UpdateConfig{Resources: container.Resources{CPUPeriod: 10_000, PidsLimit: new(int64(-1))}}
	h, err := updated(container.HostConfig{Resources: container.Resources{CPUQuota: 5000, Memory: 1 << 30}}, q)
	got := limitsOf(&h, q.Resources)
	if err != nil || h.Memory != 1<<30 || got.GetCpus() != 0.5 || *got.MaxProcesses != 0 || got.Memory != nil || got.CpuShares != nil {
		t.Errorf("got %v, %v", got, err)
	}
}
