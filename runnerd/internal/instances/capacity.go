package instances

import (
	"fmt"

	"skerry.internal/proto/problem"
)

// checkCapacity returns an error if a family may have no further live instance. It needs mu.
func (m *Manager) checkCapacity(family string) error {
	live, own := 0, 0
	for _, x := range m.byID {
		r := x.Record()
		if !r.Live() {
			continue
		}
		live++
		if r.Launch.Resources.Family == family {
			own++
		}
	}
	return m.cfg.Limits().admit(live, own)
}

// admit gives the reserve only to a family that has fewer instances than are free. Each family
// therefore leaves about half of what it finds there to the next.
func (l Limits) admit(live, own int) error {
	switch free := l.Max - live; {
	case free <= 0:
		return problem.Limit("", fmt.Sprintf("%d instances on this runner (instances.max)", l.Max), "stop some, or use another runner").Retry()
	case free <= l.Reserve && own >= free:
		return problem.Limit("", fmt.Sprintf("%d instances for your family on this runner, which keeps the last %d of instances.max for agents that have fewer (instances.reserve_percent)", own, l.Reserve),
			"stop some, or use another runner").Retry()
	}
	return nil
}
