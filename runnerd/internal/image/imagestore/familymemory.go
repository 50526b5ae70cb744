package imagestore

import (
	"cmp"
	"context"

	"google.golang.org/protobuf/proto"

	"skerry.internal/internal/api/action"
	"skerry.internal/internal/format/decodelimit"
	"skerry.internal/internal/format/units"
	"skerry.internal/proto/problem"
	skerryv1 "skerry.internal/proto/skerry/v1"
)

const (
	// maxFamilyMemory limits what the catalog keeps for one family's images. An image that differs from another only
	// in its configuration takes almost no disk space, and needs no name, so no other limit applies to it.
	maxFamilyMemory = 512 << 20
	// imageMemory and blobMemory estimate the live heap of an image and of each of its blobs. The process grows by about twice that.
	imageMemory, blobMemory = 2 << 10, 512
	// entryMemory is what a label or an item of a list in a configuration takes, apart from its text.
	entryMemory = 64
)

// familyMemory estimates the memory that each agent's images take. The catalog's mu guards it.
type familyMemory struct {
	limit   int64
	byAgent map[string]int64
	// familyOf has the agents that have added an image since the daemon started. Stored images do not name their family.
	familyOf map[string]string
}

func newFamilyMemory() familyMemory {
	return familyMemory{limit: maxFamilyMemory, byAgent: map[string]int64{}, familyOf: map[string]string{}}
}

// count adds an image if change is 1, and removes it if change is -1.
func (m familyMemory) count(img *image, change int64) {
	size := imageMemory + blobMemory*len(img.blobs) + proto.Size(img.fixed) + entryMemory*countEntries(img.fixed.GetConfig())
	m.byAgent[img.Agent] += change * int64(size)
	if m.byAgent[img.Agent] == 0 {
		delete(m.byAgent, img.Agent)
	}
}

func countEntries(c *skerryv1.ImageConfig) int {
	count := len(c.GetLabels())
	for _, list := range [][]string{c.GetEnv(), c.GetEntrypoint(), c.GetCmd(), c.GetShell(), c.GetOnBuild(),
		c.GetHealthCheck().GetTest(), c.GetExposedPorts(), c.GetVolumes()} {
		count += len(list)
	}
	return count
}

// of returns the sum for the family of an agent, and remembers that the agent belongs to it.
func (m familyMemory) of(agent, family string) (sum int64) {
	m.familyOf[agent] = family
	for member, memberFamily := range m.familyOf {
		if memberFamily == family {
			sum += m.byAgent[member]
		}
	}
	return sum
}

// AdmitImage returns an error if the caller's family may add no image. The images that
// move an instance or a volume are not checked, because a refusal could lose its files.
func (s *Store) AdmitImage(ctx context.Context, agent string) error {
	c := s.catalog
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.memory.of(agent, cmp.Or(decodelimit.Caller(ctx), agent)) < c.memory.limit {
		return nil
	}
	return problem.Limit("", units.FormatSize(uint64(c.memory.limit))+" of images' descriptions per top-level agent and its descendants on one runner", "").
		Suggest("delete unnamed images with %s, or named ones with %s", action.PruneImages, action.DeleteImage)
}
