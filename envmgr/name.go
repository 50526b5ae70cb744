package envmgr

import (
	"fmt"
	"strings"
	"unicode"

	"skerry.internal/internal/base/lazyre"
)

// Limits of a request.
const (
	MaxName     = 80
	MaxPackages = 128
	MaxSpec     = 1024
	MaxChannels = 16
	MaxURL      = 2048
)

var namePattern = lazyre.New(`^[A-Za-z0-9][A-Za-z0-9 ._-]{0,79}$`)

// CheckName checks an environment's name.
func CheckName(name string) error {
	switch {
	case name == "":
		return Refuse(Invalid, "name", "give a name", "is empty")
	case len(name) > MaxName:
		return limit("name", fmt.Sprintf("%d characters", MaxName), "use a shorter name")
	case !namePattern.MatchString(name):
		return Refuse(Invalid, "name", "use letters, digits, space, dot, _ and -, starting with a letter or digit", "%.80q is not a name of an environment", name)
	case strings.TrimRight(name, " .") != name:
		return Refuse(Invalid, "name", "remove it", "%.80q ends with a space or a dot", name)
	}
	return nil
}

// FoldName is what no two environments of an agent may share.
func FoldName(name string) string { return strings.ToLower(name) }

// checkList bounds a list of packages or channels and each of its texts.
func checkList(field string, list []string, most int) error {
	if len(list) > most {
		return limit(field, fmt.Sprintf("%d entries", most), "use several calls")
	}
	for i, s := range list {
		at := fmt.Sprintf("%s[%d]", field, i)
		if err := CheckText(at, s, MaxSpec); err != nil {
			return err
		}
		if strings.HasPrefix(s, "-") {
			return Refuse(Invalid, at, "name a package, not an option", "%.80q starts with -", s)
		}
	}
	return nil
}

// CheckText refuses what no name, specification or URL has: nothing at all,
// control characters, bytes that are not UTF-8, white space at its ends.
func CheckText(field, s string, most int) error {
	switch {
	case s == "":
		return Refuse(Invalid, field, "leave it out, or fill it in", "is empty")
	case len(s) > most:
		return limit(field, fmt.Sprintf("%d bytes", most), "use a shorter one")
	case strings.TrimSpace(s) != s:
		return Refuse(Invalid, field, "remove it", "%.80q begins or ends with white space", s)
	}
	for _, r := range s {
		if unicode.IsControl(r) || r == unicode.ReplacementChar || unicode.Is(unicode.Cf, r) {
			return Refuse(Invalid, field, "remove it", "%.80q has a control character or a byte that is not UTF-8", s)
		}
	}
	return nil
}
