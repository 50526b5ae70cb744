package devices

import (
	"cmp"
	"context"
	"slices"
	"strconv"
	"strings"

	"skerry.internal/internal/api/ending"
	"skerry.internal/internal/api/outcome"
	"skerry.internal/npu"
	skerryv1 "skerry.internal/proto/skerry/v1"
)

// Examine returns the chips that an execution or instance holds, with what happened to them, as npu.Keeper.Conclude
// finds it. If that spoils the result, it also returns the cluster's cause and a detail (I12). If it only may have, the cause is that of a suspicion.
// Agents may see all of these. While the lease continues, it lists only chips with an incident, without their kind.
func (d *Devices) Examine(ctx context.Context, holder string, how npu.Outcome) (chips []*skerryv1.DeviceUse, cause, detail string, err error) {
	lease := d.leaseOf(holder)
	incidents, err := d.Conclude(ctx, lease, how)
	if how.Final() {
		chips = d.Held(lease)
	}
	var broken, warned []*skerryv1.DeviceUse
	for _, in := range incidents {
		i := slices.IndexFunc(chips, func(c *skerryv1.DeviceUse) bool { return c.Id == string(in.Device) })
		if i < 0 { // also if an earlier daemon has released it
			i, chips = len(chips), append(chips, &skerryv1.DeviceUse{Id: string(in.Device)})
		}
		describe(chips[i], in)
		switch {
		case in.Fault.Spoils(npu.Succeeded):
			broken = append(broken, chips[i])
		case in.Fault.Spoils(npu.Failed): // work can succeed despite this fault, so a failure can be its own
			warned = append(warned, chips[i])
		}
	}
	switch outsiders := outcome.Outsiders(chips); {
	case len(broken) > 0:
		cause, detail = ending.DeviceFault, outcome.DeviceFaults(broken)
	case len(warned) > 0:
		cause, detail = ending.DeviceWarning, outcome.DeviceFaults(warned)
	case outsiders != "" && !d.shared:
		cause, detail = ending.DeviceShared, outsiders
	}
	return chips, cause, detail, err
}

// leaseOf also finds an instance's lease, whose id has a suffix for the run.
func (d *Devices) leaseOf(holder string) string {
	for _, s := range d.Devices() {
		if s.Holder != nil && strings.HasPrefix(s.Holder.ID, holder+"/") {
			return s.Holder.ID
		}
	}
	return holder
}

func describe(chip *skerryv1.DeviceUse, in npu.Incident) {
	chip.OutsideProcess = in.Outsider
	f := in.Fault
	if f == nil {
		return
	}
	chip.Fault, chip.FaultCode = cmp.Or(f.Detail, string(f.Reason)), f.Event
	if f.Event == "" && f.Code != 0 {
		chip.FaultCode = strconv.Itoa(f.Code)
	}
	if f.ByProgram {
		chip.Fault += ", which points to an error in the program"
	}
}
