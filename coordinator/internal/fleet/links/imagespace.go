package links

import (
	"context"

	skerryv1 "skerry.internal/proto/skerry/v1"
)

// reclaimLevel is the API level from which DeleteImage needs no image.
const reclaimLevel = 7

// ReclaimsImages reports whether the runner's version has release and reclaim in DeleteImage.
func (l *Link) ReclaimsImages() bool { return l.APILevel >= reclaimLevel }

// joinLevel is the API level from which a runner exports and copies images without the layers of their base.
const joinLevel = 8

// JoinsLayers reports whether the runner's version does that.
func (l *Link) JoinsLayers() bool { return l.APILevel >= joinLevel }

// DropBuildSteps removes some of an agent's cached steps that no build needs. A further call may remove more.
func (l *Link) DropBuildSteps(ctx context.Context, agent string) error {
	if !l.ReclaimsImages() {
		return nil
	}
	ctx, cancel := context.WithTimeout(ctx, AskTimeout)
	defer cancel()
	_, err := l.Images.DeleteImage(ctx, onBehalf(agent, &skerryv1.DeleteImageRequest{Release: true}))
	return err
}
