package links

// LacksChips reports whether the runner has reported fewer chips than count, including those that are out of service.
func (l *Link) LacksChips(count uint32) bool {
	inventory := l.Inventory()
	var offered, installed uint32
	for _, devices := range inventory.Devices {
		offered += devices.GetCount()
	}
	for _, group := range inventory.Scheduling.GetChips() { // an older runner reports none
		installed += group.GetCount()
	}
	return inventory.Capacity != nil && max(offered, installed) < count
}
