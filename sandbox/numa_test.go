package sandbox

import (
	"fmt"
	"math"
	"slices"
	"testing"
	"testing/fstest"

	"pgregory.net/rapid"
)

// numaHost takes the node of each CPU and of each device. A device's node is unknown if it is -1, and its file is missing if -2.
func numaHost(cpuNodes, deviceNodes []int) (p *Processors, addresses []string) {
	sys := fstest.MapFS{}
	p = &Processors{sys: sys, load: map[int]float64{}, held: map[string]share{}}
	for cpu, node := range cpuNodes {
		p.allowed = append(p.allowed, cpu)
		for _, name := range []string{fmt.Sprint("cpu", cpu), "cpulist", "memory3"} {
			sys[fmt.Sprintf("devices/system/node/node%d/%s", node, name)] = &fstest.MapFile{}
		}
	}
	for i, node := range deviceNodes {
		addresses = append(addresses, fmt.Sprintf("0000:C%d:00.0", i))
		if node >= -1 {
			sys[fmt.Sprintf("bus/pci/devices/0000:c%d:00.0/numa_node", i)] = &fstest.MapFile{Data: fmt.Appendln(nil, node)}
		}
	}
	return p, addresses
}

func TestCPUsBesideDevices(t *testing.T) {
	for name, c := range map[string]struct {
		devices, busy []int
		cpus          float64
		want          []int
	}{
		"one device":            {[]int{2}, nil, 1, []int{8}},
		"its free CPUs":         {[]int{2}, []int{8, 10}, 2, []int{9, 11}},
		"free before near":      {[]int{2}, []int{8, 9, 10}, 2, []int{0, 11}},
		"every node gets one":   {[]int{1, 1, 1, 2}, nil, 2, []int{4, 8}},
		"in proportion":         {[]int{1, 1, 2}, nil, 6, []int{4, 5, 6, 7, 8, 9}},
		"another device's node": {[]int{1, 2}, []int{4, 5, 6, 7}, 2, []int{8, 9}},
		"unknown nodes":         {[]int{-1, -2}, nil, 2, []int{0, 1}},
		"one known node":        {[]int{-1, 1}, nil, 2, []int{4, 5}},
		"a node without CPUs":   {[]int{5}, nil, 1, []int{0}},
	} {
		p, addresses := numaHost([]int{0, 0, 0, 0, 1, 1, 1, 1, 2, 2, 2, 2}, c.devices)
		p.Resume("other", c.busy, float64(len(c.busy)))
		if got := p.TakeNear("own", c.cpus, addresses); !slices.Equal(got, c.want) {
			t.Errorf("%s: got %v, want %v", name, got, c.want)
		}
	}
}

// The model keeps its own loads, and checks that no CPU that was left is better than one that was taken.
func TestCPUsBesideDevicesFollowTheModel(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		cpuNodes := rapid.SliceOfN(rapid.IntRange(0, 3), 8, 20).Draw(t, "CPUs")
		deviceNodes := rapid.SliceOfN(rapid.IntRange(-2, 4), 1, 8).Draw(t, "devices")
		p, addresses := numaHost(cpuNodes, deviceNodes)
		p.allowed = slices.Delete(p.allowed, 1, 3) // as in a batch job
		held := map[string]share{}
		for range 30 {
			id := rapid.SampledFrom([]string{"a", "b", "c", "d", "e"}).Draw(t, "execution")
			if _, runs := held[id]; runs {
				p.Release(id)
				delete(held, id)
				continue
			}
			first := rapid.IntRange(0, len(addresses)).Draw(t, "first device")
			cpus := rapid.SampledFrom([]float64{0.5, 1, 1.5, 2, 3, 5}).Draw(t, "limit")
			set := p.TakeNear(id, cpus, addresses[first:])
			outside := slices.ContainsFunc(set, func(cpu int) bool { return !slices.Contains(p.allowed, cpu) })
			if outside || len(slices.Compact(slices.Clone(set))) != int(math.Ceil(cpus)) {
				t.Fatalf("%v for %v CPUs", set, cpus)
			}
			load, devices, taken := map[int]float64{}, map[int]int{}, map[int]int{}
			for _, s := range held {
				for _, cpu := range s.set {
					load[cpu] += s.each
				}
			}
			for _, node := range deviceNodes[first:] {
				devices[node]++
			}
			for _, cpu := range set {
				taken[cpuNodes[cpu]]++
			}
			for _, left := range p.allowed {
				for _, cpu := range set {
					own, other := cpuNodes[cpu], cpuNodes[left]
					switch {
					case slices.Contains(set, left), load[left] > load[cpu]:
					case load[left] < load[cpu]:
						t.Fatalf("%v has CPU %d, but %d is less used", set, cpu, left)
					case devices[other] > 0 && devices[own] == 0:
						t.Fatalf("%v has CPU %d, but %d is beside a device", set, cpu, left)
					case !slices.ContainsFunc(set, func(c int) bool { return cpuNodes[c] == own && load[c] > load[cpu] }) && (taken[own]-1)*devices[other] > taken[other]*devices[own]:
						t.Fatalf("%v favours node %d over node %d", set, own, other)
					}
				}
			}
			held[id] = share{set, cpus / float64(len(set))}
		}
	})
}
