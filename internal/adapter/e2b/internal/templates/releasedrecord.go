package templates

import (
	"cmp"
	"time"

	"google.golang.org/protobuf/types/known/timestamppb"

	skerryv1 "skerry.internal/proto/skerry/v1"
)

// releasedRecord is a build as a listener of 5a26d2f stored it, in the label of a cached image.
// It is read until that image is evicted, and never written.
type releasedRecord struct {
	settings
	Status  string    `json:"status"`
	Updated time.Time `json:"updated"`
	Reason  reason    `json:"reason"`
	Log     []entry   `json:"log"`
}

func (n name) releasedRecord(build string) string { return n.cached() + "record." + build }

func releasedRecordOf(image *skerryv1.Image) releasedRecord {
	return label[releasedRecord](image, "skerry.e2b.build")
}

// state counts an unfinished build as failed, because no current listener continues it.
func (r releasedRecord) state() string {
	if r.Status == ready {
		return skerryv1.StateCompleted
	}
	return skerryv1.StateFailed
}

func (r releasedRecord) info() buildInfo {
	return buildInfo{r.Build, statuses[r.state()], r.Created, r.Updated, r.CPUs, r.MemoryMB, []string{}}
}

// response is that of GetBuild.
func (r releasedRecord) response(id string, position *uint32) *skerryv1.GetBuildResponse {
	res := &skerryv1.GetBuildResponse{Build: &skerryv1.Build{Id: id, State: r.state()}}
	if r.Status != ready {
		res.Build.Result = &skerryv1.BuildResult{Error: cmp.Or(r.Reason.Message, "the listener was upgraded during the build"), Step: r.Reason.Step}
	}
	if position == nil {
		return res
	}
	for _, e := range r.Log[min(int(*position), len(r.Log)):] {
		res.Lines = append(res.Lines, &skerryv1.BuildLine{Time: timestamppb.New(e.Timestamp), Kind: e.Level, Text: e.Message})
	}
	return res
}
