package evolve

import (
	"cmp"
	"math"

	"skerry.internal/internal/api/toolspec"
)

const neutralPromise = 5.5 // of a node that the model did not rate

// puct selects parents from the whole tree, by rank and by how little a node was explored.
type puct toolspec.EvolveSearch

func (p puct) choose(nodes []node, count int) (choices []choice) {
	visits := make([]float64, len(nodes))
	visit := func(i int) {
		for ; i >= 0; i = nodes[i].Parent {
			visits[i]++
		}
	}
	for _, n := range nodes {
		visit(n.Parent)
	}
	ranks, priors := ranks(nodes), p.priors(nodes)
	for range count {
		total := 0.0
		for _, v := range visits {
			total += v
		}
		chosen, highest := 0, -1.0
		for i := range nodes {
			if value := ranks[i] + p.CPuct*priors[i]*math.Sqrt(total)/(1+visits[i]); value > highest {
				chosen, highest = i, value
			}
		}
		visit(chosen) // immediately, so that concurrent workers spread out
		choices = append(choices, choice{chosen, chosen})
	}
	return choices
}

// ranks returns, for each node, the share of the others that it beats.
func ranks(nodes []node) []float64 {
	out := make([]float64, len(nodes))
	for i, n := range nodes {
		for _, other := range nodes {
			if n.fitness() > other.fitness() {
				out[i] += 1 / float64(len(nodes)-1)
			}
		}
	}
	return out
}

func (p puct) priors(nodes []node) []float64 {
	out, sum := make([]float64, len(nodes)), 0.0
	for i, n := range nodes {
		out[i] = math.Pow(cmp.Or(n.Promise, neutralPromise), p.PriorExponent)
		sum += out[i]
	}
	for i := range out {
		out[i] /= sum
	}
	return out
}
