package scrape

import (
	"encoding/json"
	"net/http"
)

// relayLabel marks a target that is read at the address where it was discovered. Only
// Prometheus knows that address, which may be a load balancer's, so its configuration fills it in.
const relayLabel = "__meta_skerry_relayed"

// The leader adds its own name and address to the runners' targets. Each coordinator then
// returns the same list, so Prometheus can ask all of them and still scrape a runner once.
const (
	leaderLabel        = "__meta_skerry_leader"
	leaderAddressLabel = "__meta_skerry_leader_address"
)

// target is an entry of Prometheus' HTTP service discovery.
type target struct {
	Targets []string          `json:"targets"`
	Labels  map[string]string `json:"labels"`
}

// newTarget returns a relayed target. Its address is reserved, so that a configuration
// that does not replace it sends the token nowhere.
func newTarget(instance, path string) target {
	return target{Targets: []string{"relabel-the-address.invalid"}, Labels: map[string]string{"instance": instance, "__metrics_path__": path, relayLabel: "true"}}
}

func writeTargets(w http.ResponseWriter, targets []target) {
	w.Header().Set("Content-Type", "application/json")
	_ = json.NewEncoder(w).Encode(targets) // the caller may have left
}
