package links

import raftlogv1 "skerry.internal/proto/skerry/raftlog/v1"

// Chips returns how many chips the runner has reported, including those that are out of service.
// It returns nil if the runner has not reported its capacity, or has not found its chips yet.
func (l *Link) Chips() *uint32 {
	inventory := l.Inventory()
	if inventory.Capacity == nil || inventory.Scheduling.GetScanning() {
		return nil
	}
	var offered, installed uint32
	for _, devices := range inventory.Devices {
		offered += devices.GetCount()
	}
	for _, group := range inventory.Scheduling.GetChips() { // an older runner reports none
		installed += group.GetCount()
	}
	return new(max(offered, installed))
}

// LacksChips reports whether a runner is known to have fewer chips than count.
// l is nil if the runner is not connected. Its record then has what it last reported.
func LacksChips(r *raftlogv1.Runner, l *Link, count uint32) bool {
	var chips *uint32
	switch {
	case l != nil:
		chips = l.Chips()
	case r != nil:
		chips = r.Chips
	}
	return chips != nil && *chips < count
}
