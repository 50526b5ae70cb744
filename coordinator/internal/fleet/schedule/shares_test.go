package schedule

import (
	"cmp"
	"math"
	"slices"
	"testing"
	"time"
)

// demand is a party that always has jobs waiting.
type demand struct {
	party        string
	familyWeight float64
	sizes        []int
	length       time.Duration
}

//skerry:test slow
func TestSharesFollowWeights(t *testing.T) {
	const short, long = 5 * time.Minute, 30 * time.Minute
	one, mixed, large := []int{1}, []int{1, 2, 4, 8}, []int{8}
	for name, c := range map[string]struct {
		projects map[string]float64
		demands  []demand
		// want has the share of each demand's family.
		want []float64
	}{
		"projects":             {map[string]float64{"p": 3}, []demand{{"p/f/ann", 1, one, short}, {"q/g/bob", 1, one, short}}, []float64{.75, .25}},
		"families":             {nil, []demand{{"ann", 1, one, short}, {"bob", 2, one, short}, {"cy", 5, one, short}}, []float64{.125, .25, .625}},
		"families in projects": {nil, []demand{{"p/f/ann", 3, one, short}, {"p/g/bob", 1, one, short}, {"q/h/cy", 1, one, short}}, []float64{.375, .125, .5}},
		"a family of many":     {nil, []demand{{"p/f/ann", 1, one, short}, {"p/f/kid", 1, one, short}, {"p/g/bob", 1, one, short}}, []float64{.5, .5, .5}},
		"mixed sizes":          {map[string]float64{"p": 2}, []demand{{"p/f/ann", 1, mixed, short}, {"q/g/bob", 1, mixed, short}}, []float64{2. / 3, 1. / 3}},
		"small against large":  {nil, []demand{{"ann", 1, one, short}, {"bob", 1, large, short}}, []float64{.5, .5}},
		"heavy large requests": {nil, []demand{{"ann", 1, one, short}, {"bob", 3, large, short}}, []float64{.25, .75}},
		"short against long":   {nil, []demand{{"ann", 1, one, short}, {"bob", 1, one, long}}, []float64{.5, .5}},
		"long backfill":        {nil, []demand{{"ann", 3, large, short}, {"bob", 1, []int{1, 2}, long}}, []float64{.75, .25}},
		"sizes and lengths":    {nil, []demand{{"ann", 2, large, short}, {"bob", 1, one, long}, {"cy", 1, mixed, short}}, []float64{.5, .25, .25}},
	} {
		t.Run(name, func(t *testing.T) {
			eachSeed(t, 1, 10, func(t *testing.T, seed uint64) {
				k := newCluster(t, seed, 8, 8)
				k.state.SetWeights(c.projects)
				k.saturate(c.demands)
				// Nothing is preempted, so a party can be ahead by one lease of each chip. That must be small against the whole.
				longest := slices.MaxFunc(c.demands, func(a, b demand) int { return cmp.Compare(a.length, b.length) }).length
				for k.now.Sub(epoch) < 48*longest {
					if k.changed {
						k.saturate(c.demands)
					}
					k.tick()
				}
				k.wantShares(c.demands, c.want)
			})
		})
	}
}

func (c *cluster) saturate(demands []demand) {
	for _, d := range demands {
		for party := partyOf(d.party); c.waitsOf(party) < 8; {
			c.submit(party, d.sizes[c.random.IntN(len(d.sizes))], d.length/2+c.upTo(d.length)).FamilyWeight = d.familyWeight
		}
	}
}

func (c *cluster) wantShares(demands []demand, want []float64) {
	total := c.used[accountKey{projects, "p"}] + c.used[accountKey{projects, "q"}]
	for i, d := range demands {
		got := c.used[partyOf(d.party).keys()[families]] / total
		c.t.Logf("%s has %.3f of the chip time, and should have %.3f", d.party, got, want[i])
		if math.Abs(got/want[i]-1) > 0.1 {
			c.t.Fail()
		}
	}
}
