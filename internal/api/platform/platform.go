// Package platform has the rules for an image's CPU architecture that the daemons and clients share.
// Architectures have Go's names, such as "amd64". A variant is a registry's image for one of them.
package platform

import (
	"cmp"
	"slices"
	"strings"

	"skerry.internal/proto/problem"
	skerryv1 "skerry.internal/proto/skerry/v1"
)

var aliases = map[string]string{"x86_64": "amd64", "x86-64": "amd64", "aarch64": "arm64", "i386": "386"}

// known are the architectures that registries have Linux images for.
var known = []string{"amd64", "arm64", "386", "arm", "loong64", "mips64le", "ppc64le", "riscv64", "s390x"}

// Known returns the architectures that Parse accepts.
func Known() []string { return slices.Clone(known) }

// OfRunners returns the architectures that a runner can have or emulate.
func OfRunners() []string { return []string{"amd64", "arm64"} }

// Parse returns the architecture of [linux/]ARCH[/LEVEL]. It returns "" for "" and for "linux".
// A level, such as v8, is ignored, because runners take the image that every CPU runs.
func Parse(field, text string) (string, error) {
	parts := strings.SplitN(strings.ToLower(text), "/", 4)
	if parts[0] == "linux" {
		parts = parts[1:]
	}
	if text == "" || len(parts) == 0 {
		return "", nil
	}
	architecture := cmp.Or(aliases[parts[0]], parts[0])
	if len(parts) > 2 || len(text) > 64 || !IsKnown(architecture) {
		return "", problem.Invalid(field, "use linux/amd64 or linux/arm64", "%.64q is not a Linux platform", text)
	}
	return architecture, nil
}

// IsKnown reports whether Parse can return an architecture.
func IsKnown(architecture string) bool { return slices.Contains(known, architecture) }

// Name returns the platform of an architecture, or "" for "".
func Name(architecture string) string {
	if architecture == "" {
		return ""
	}
	return "linux/" + architecture
}

// RunBy returns a runner's own architecture, followed by those that it emulates. It is empty without a report.
func RunBy(runner *skerryv1.RunnerInstances) []string {
	if runner.GetArchitecture() == "" {
		return nil
	}
	return append([]string{runner.GetArchitecture()}, runner.GetEmulates()...)
}

// Choose returns the first of the wanted architectures that is among a tag's variants. If none is
// known to be, it returns the first one, for which the registry must be asked.
func Choose(wanted, variants []string) string {
	for _, architecture := range wanted {
		if slices.Contains(variants, architecture) {
			return architecture
		}
	}
	return cmp.Or(wanted...)
}
