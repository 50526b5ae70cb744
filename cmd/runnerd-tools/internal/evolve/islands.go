package evolve

import (
	"cmp"
	"maps"
	"math/rand/v2"
	"slices"
	"strings"
)

const (
	islandCount       = 3
	gridSize          = 4
	exploitation      = 0.7
	migrationInterval = 4
	archiveSize       = 20
)

// islands is OpenEvolve's selection: MAP-Elites grids with migration in a ring.
// Node i is generation i and belongs to island (i-1) mod 3.
type islands struct{ seed uint64 }

// grid has the best node of each cell of length and diversity.
type grid map[[2]int]int

func (s islands) choose(nodes []node, count int) (choices []choice) {
	grids := populate(nodes)
	for next := len(nodes); next < len(nodes)+count; next++ {
		members, random := grids[(next-1)%islandCount].members(nodes), rand.New(rand.NewPCG(s.seed, uint64(next)))
		parent := members[0]
		if random.Float64() >= exploitation {
			parent = members[random.IntN(len(members))]
		}
		top := ranking(nodes)
		inspiration := slices.MaxFunc(top[:min(archiveSize, len(top))], func(a, b int) int {
			return cmp.Compare(distance(nodes[parent].Source, nodes[a].Source), distance(nodes[parent].Source, nodes[b].Source))
		})
		choices = append(choices, choice{parent, inspiration})
	}
	return choices
}

// populate replays the run, so the nodes are the only state that a restart needs.
func populate(nodes []node) (grids [islandCount]grid) {
	for i := range grids {
		grids[i] = grid{}
		grids[i].insert(nodes, 0)
	}
	for i := 1; i < len(nodes); i++ {
		grids[(i-1)%islandCount].insert(nodes, i)
		if i%migrationInterval != 0 {
			continue
		}
		var migrants []int
		for _, g := range grids {
			migrants = append(migrants, g.members(nodes)[0])
		}
		for from, migrant := range migrants {
			grids[(from+1)%islandCount].insert(nodes, migrant)
		}
	}
	return grids
}

// insert measures both features against the starting point.
func (g grid) insert(nodes []node, i int) {
	start, source := nodes[0].Source, nodes[i].Source
	cell := [2]int{gridSize * len(source) / (len(source) + 2*len(start) + 1), min(gridSize-1, int(gridSize*distance(start, source)))}
	if holder, taken := g[cell]; nodes[i].Valid && (!taken || nodes[i].Value > nodes[holder].Value) {
		g[cell] = i
	}
}

// members returns the island's nodes, best first.
func (g grid) members(nodes []node) []int {
	held := slices.Collect(maps.Values(g))
	return slices.DeleteFunc(ranking(nodes), func(i int) bool { return !slices.Contains(held, i) })
}

// distance is the Jaccard distance between the words of two texts.
func distance(a, b string) float64 {
	const inA, inB = 1, 2
	words, different := map[string]int{}, 0
	for word := range strings.FieldsSeq(a) {
		words[word] |= inA
	}
	for word := range strings.FieldsSeq(b) {
		words[word] |= inB
	}
	for _, in := range words {
		if in != inA|inB {
			different++
		}
	}
	return float64(different) / float64(max(1, len(words)))
}
