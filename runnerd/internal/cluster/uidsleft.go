package cluster

import (
	"math"
	"sync"

	"github.com/prometheus/client_golang/prometheus"

	skerryv1 "skerry.internal/proto/skerry/v1"
)

// uidsLeft counts the UIDs that the cluster can still assign. It assigns them downward, so the lowest one tells.
type uidsLeft struct {
	// gauge has no labels, and no sample before the first UID.
	gauge *prometheus.GaugeVec

	mu    sync.Mutex
	least uint32
}

func newUIDsLeft() *uidsLeft {
	options := prometheus.GaugeOpts{
		Name: "skerry_runner_cluster_uids_left",
		Help: "UIDs that the cluster can still give to new agents, as of the newest agent on this runner. It is absent until one arrives.",
	}
	return &uidsLeft{gauge: prometheus.NewGaugeVec(options, nil), least: math.MaxUint32}
}

func (u *uidsLeft) observe(res *skerryv1.AssignUIDResponse) {
	if res.GetUid() == 0 || res.GetUid() < res.GetLocalEnd() {
		return
	}
	u.mu.Lock()
	defer u.mu.Unlock()
	u.least = min(u.least, res.GetUid()-res.GetLocalEnd())
	u.gauge.WithLabelValues().Set(float64(u.least))
}
