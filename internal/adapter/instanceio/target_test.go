package instanceio

import (
	"fmt"
	"strings"
	"testing"

	skerryv1 "skerry.internal/proto/skerry/v1"
)

func TestOnlyATargetThatCannotWorkIsRefused(t *testing.T) {
	up := &skerryv1.RunnerInstances{}
	a, b := &skerryv1.Runner{Name: "a", Instances: up}, &skerryv1.Runner{Name: "b", Instances: up, InstanceNetworks: []string{"mirror"}}
	fixed := &skerryv1.ListRunnersResponse{Runners: []*skerryv1.Runner{a, b}}
	partlyDown := &skerryv1.ListRunnersResponse{Runners: []*skerryv1.Runner{a, {Name: "b"}}}
	pooled := &skerryv1.ListRunnersResponse{Runners: []*skerryv1.Runner{a, {Name: "store", Instances: up, StorageOnly: true}}, Pools: []string{"cpu"}}
	stored := &skerryv1.ListRunnersResponse{Runners: []*skerryv1.Runner{a, {Name: "store", StorageOnly: true}}}
	const accepted = "<nil>"
	for _, c := range []struct {
		list                  *skerryv1.ListRunnersResponse
		runner, network, want string
	}{
		{fixed, "", "mirror", accepted}, {fixed, "a", "none", accepted}, {fixed, "a", "mirror", "of: none"}, {fixed, "", "wrong", "of: mirror, none"},
		{partlyDown, "", "mirror", accepted}, {partlyDown, "b", "mirror", accepted},
		{pooled, "", "mirror", accepted}, {pooled, "cpu", "mirror", accepted}, {pooled, "store", "mirror", accepted},
		{pooled, "a", "mirror", "of: none"}, {pooled, "gpu", "", "of: cpu, a, store"},
		{stored, "store", "", "of: a"}, {stored, "", "mirror", "of: none"},
	} {
		if err := CheckTarget(c.list, c.runner, c.network); !strings.HasSuffix(fmt.Sprint(err), c.want) {
			t.Errorf("%v: got %v", c, err)
		}
	}
}
