package instanceio

import (
	"fmt"
	"slices"
	"strings"

	skerryv1 "skerry.internal/proto/skerry/v1"
)

// CheckTarget refuses a runner or policy with which no container could start. A harness would count each as a failed task.
func CheckTarget(list *skerryv1.ListRunnersResponse, runner, network string) error {
	names := slices.Clone(list.Pools)
	for _, r := range targets(list) {
		names = append(names, r.Name)
	}
	if runner != "" && !slices.Contains(names, runner) {
		return fmt.Errorf("--runner: no runner or pool %q for your token; omit it, or use one of: %s", runner, examples(names))
	}
	policies, known := policiesOf(list, runner)
	if network != "" && known && !slices.Contains(policies, network) {
		return fmt.Errorf("--network: no policy %q for your token; ask an admin for it, or use one of: %s", network, examples(policies))
	}
	return nil
}

// targets returns the runners that a container can name. A storage runner executes nothing, but passes work on to pools.
func targets(list *skerryv1.ListRunnersResponse) []*skerryv1.Runner {
	return slices.DeleteFunc(slices.Clone(list.Runners), func(r *skerryv1.Runner) bool { return r.StorageOnly && len(list.Pools) == 0 })
}

// policiesOf cannot know those of a runner that is down, or of a future pilot.
func policiesOf(list *skerryv1.ListRunnersResponse, runner string) (policies []string, known bool) {
	policies = []string{skerryv1.NetworkNone}
	for _, r := range targets(list) {
		if runner != "" && runner != r.Name {
			continue
		}
		if r.Instances == nil || len(list.Pools) > 0 && (runner == "" || r.StorageOnly) {
			return nil, false
		}
		policies, known = append(policies, r.InstanceNetworks...), true
	}
	slices.Sort(policies)
	return slices.Compact(policies), known
}

func examples(names []string) string {
	const most = 20
	if len(names) > most {
		names = append(names[:most:most], "...")
	}
	return strings.Join(names, ", ")
}
