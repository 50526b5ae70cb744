package pip

import (
	"regexp"
	"slices"
	"strings"

	"skerry.internal/envmgr"
)

const hashOption = " --hash=sha256:"

var (
	hashSeparator = regexp.MustCompile(`\s+--hash[= ]`)
	exactVersion  = regexp.MustCompile(`^[^;]*==[^*,; ]+(?:$|[, ])`)
)

// checkEntry checks a requirement with optional hashes, or a git URL, and returns its normal form.
func (m *Manager) checkEntry(field, text string) (string, error) {
	if git := gitEntry.FindStringSubmatch(text); git != nil {
		return m.gitRequirement(field, git[1], git[2], git[3])
	}
	parts := hashSeparator.Split(text, -1)
	normal, err := Requirement(field, parts[0])
	if err != nil || len(parts) == 1 {
		return normal, err
	}
	if !exactVersion.MatchString(normal) {
		return "", envmgr.Refuse(envmgr.Invalid, field, "pin its version with ==", "%.80q has hashes but no exact version", normal)
	}
	var digests []string
	for _, hash := range parts[1:] {
		digest, ok := strings.CutPrefix(strings.ToLower(hash), "sha256:")
		if !ok || !digestPattern.MatchString(digest) {
			return "", envmgr.Refuse(envmgr.Invalid, field, "write --hash=sha256: and 64 hexadecimal digits", "%.80q is not a SHA-256 hash", hash)
		}
		digests = append(digests, digest)
	}
	slices.Sort(digests)
	return normal + hashOption + strings.Join(slices.Compact(digests), hashOption), nil
}
