package wants

import "testing"

func TestOf(t *testing.T) {
	for _, c := range []struct {
		chips, nodes uint32
		cpus         float64
		memory       uint64
		want         string
	}{
		{want: "1 slot"},
		{nodes: 1, chips: 1, cpus: 1, want: "1 chip, 1 CPU"},
		{nodes: 2, want: "1 slot on each of 2 runners"},
		{cpus: 0.5, memory: 512 << 20, want: "1 slot, 0.5 CPUs, 512MiB of memory"},
		{chips: 2, nodes: 4, cpus: 8, memory: 32 << 30, want: "2 chips on each of 4 runners, 8 CPUs, 32GiB of memory"},
	} {
		t.Run(c.want, func(t *testing.T) {
			if got := Of(c.chips, c.nodes, c.cpus, c.memory); got != c.want {
				t.Errorf("got %q", got)
			}
		})
	}
}
