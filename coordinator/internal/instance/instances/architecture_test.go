package instances

import (
	"cmp"
	"fmt"
	"slices"
	"testing"

	"pgregory.net/rapid"

	skerryv1 "skerry.internal/proto/skerry/v1"
)

// The model is the rule of docs/operate/emulation.md. It ignores the load, and who has the image.
func TestPlacementEmulatesOnlyWithoutANativeRunner(t *testing.T) {
	lists := rapid.SampledFrom([][]string{{"amd64"}, {"arm64"}, {"amd64", "arm64"}, {"arm64", "amd64"}})
	rapid.Check(t, func(t *rapid.T) {
		usable := lists.Draw(t, "variants")
		stored := usable[0]
		n := need{image: Location{Image: &skerryv1.Image{Architecture: stored}, Holders: map[string]string{}}}
		switch rapid.SampledFrom([]string{"tag", "tag with a platform", "own image"}).Draw(t, "request") {
		case "tag":
			n.image.Pullable, n.image.Variants = true, usable
		case "tag with a platform":
			n.image.Pullable, n.image.Variants, n.Architecture = true, usable, usable[len(usable)-1]
			usable = []string{n.Architecture}
		default:
			usable = usable[:1]
		}
		var hosts, ready, native, emulating, others []host
		for i := range rapid.IntRange(1, 6).Draw(t, "runners") {
			runs := lists.Draw(t, "runs")
			h := host{live: rapid.Uint32Range(0, 2).Draw(t, "live")}
			h.Name, h.Up = fmt.Sprint(i), rapid.Bool().Draw(t, "up")
			h.Instances = &skerryv1.InstanceReport{Summary: &skerryv1.RunnerInstances{Architecture: runs[0], Emulates: runs[1:], Max: 2}}
			if rapid.Bool().Draw(t, "holds") {
				n.image.Holders[h.Name] = stored
			}
			hosts = append(hosts, h)
			switch {
			case !h.Up:
			case slices.Contains(usable, runs[0]) && runs[0] == stored:
				ready = append(ready, h)
			case slices.Contains(usable, runs[0]):
				native = append(native, h)
			case len(runs) > 1:
				emulating = append(emulating, h)
			case n.image.Pullable && n.Architecture == "": // it asks the registry again
				others = append(others, h)
			}
		}
		able := place(hosts, n).able
		slices.SortFunc(able, func(a, b host) int { return cmp.Compare(a.Name, b.Name) })
		if got, want := names(able), cmp.Or(names(ready), names(native), names(emulating), names(others)); got != want {
			t.Fatalf("got %q, want %q", got, want)
		}
	})
}
