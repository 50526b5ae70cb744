//go:build long

package slurm

import (
	"strings"
	"testing"

	skerryv1 "skerry.internal/proto/skerry/v1"
)

func newTwoNodeSite(t *testing.T, moreConf string) (s *site, subnet string) {
	c, subnet := newNodeCluster(t, 2, moreConf)
	s = siteOf(c)
	s.topKeys = "coordinators: [" + strings.Replace(s.api.Endpoint, "127.0.0.1", c.address, 1) + "]\n"
	s.write(s.home+"/pilot.yaml", "npu: {drivers: [fake], fake: 2}\nenvironments: {offline: true}\nnetwork: {policies: {fabric: {host: true, public: true}}}\n")
	return s, subnet
}

// group waits until the pool has one job whose two pilots are up. The first is on node1.
func (s *site) group() (first, second *skerryv1.Pilot) {
	s.t.Helper()
	pilots := s.untilPool("two pilots that are up", func(pool *skerryv1.Pool) bool {
		up := 0
		for _, p := range pool.Pilots {
			if p.State == skerryv1.PilotUp && p.Job.GetState() == "RUNNING" {
				up++
			}
		}
		return up == 2
	}).Pilots
	if first, second = pilots[0], pilots[1]; first.Name != first.Group {
		first, second = second, first
	}
	if len(pilots) != 2 || second.Group != first.Name || second.Job.Id != first.Job.Id {
		s.t.Fatalf("the pilots are %v", pilots)
	}
	return first, second
}
