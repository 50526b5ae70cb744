package runners

import (
	"google.golang.org/protobuf/proto"

	"skerry.internal/coordinator/internal/fleet/links"
	"skerry.internal/internal/api/visit"
	raftlogv1 "skerry.internal/proto/skerry/raftlog/v1"
)

// maxRecordedVolumes limits the bytes that a runner's volumes add to the replicated state. Larger reports are not recorded.
const maxRecordedVolumes = 64 << 10

// addEquipment adds the chips and volumes that a runner has reported, if its record has others. They count while it is down.
func addEquipment(op *raftlogv1.SetRunnerState, known *raftlogv1.Runner, l *links.Link) {
	chips := l.Chips()
	if isRecorded := chips != nil && known.Chips != nil && known.GetChips() == *chips; !isRecorded {
		op.Chips = chips
	}
	report := l.Inventory().Scheduling.GetSettings()
	if report == nil || l.IsPilot {
		return
	}
	volumes := &raftlogv1.RunnerVolumes{Content: visit.VolumeContent(report)}
	if !proto.Equal(volumes, known.GetVolumes()) && proto.Size(volumes) <= maxRecordedVolumes {
		op.Volumes = volumes
	}
}
