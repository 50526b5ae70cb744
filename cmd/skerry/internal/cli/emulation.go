package cli

import (
	"fmt"

	"skerry.internal/internal/api/platform"
	skerryv1 "skerry.internal/proto/skerry/v1"
)

const platformUsage = "platform of the image, such as linux/amd64 (default: a native one, or else one that a runner emulates)"

// checkVariant fails if a coordinator has ignored --platform.
func checkVariant(asked string, image *skerryv1.Image) error {
	architecture, err := platform.Parse("--platform", asked)
	if architecture != "" && architecture != image.GetArchitecture() {
		return fmt.Errorf("--platform: got an image for linux/%s; ask an admin to upgrade the cluster", image.GetArchitecture())
	}
	return err
}

// emulationCount returns "" if no instance was emulated.
func emulationCount(res *skerryv1.ListInstanceHistoryResponse) string {
	if res.Emulated == 0 {
		return ""
	}
	text := fmt.Sprintf("%d ran under emulation, which is many times slower; %d of those had a timeout", res.Emulated, res.EmulatedTimeouts)
	if res.EmulatedKills > 0 {
		text += fmt.Sprintf(", and %d more had a command killed, possibly by a client's timeout", res.EmulatedKills)
	}
	return text
}
