package pip

import (
	"regexp"
	"slices"
	"strings"

	"skerry.internal/envmgr"
	"skerry.internal/internal/base/lazyre"
	"skerry.internal/internal/format/depfile"
)

const hashOption = " --hash=sha256:"

var (
	exactVersion = regexp.MustCompile(`^[^;]*==[^*,; ]+(?:$|[, ])`)
	hashValue    = lazyre.New(`^(?:sha256:[0-9a-f]{64}|sha384:[0-9a-f]{96}|sha512:[0-9a-f]{128})$`)
	// urlEntry captures the name with its extras, the URL and the marker.
	urlEntry = regexp.MustCompile(`^(?:([\w.-]+\s*(?:\[[^\]]*\])?)\s*@\s*)?((?:git\+|https?://)[^\s;]+)\s*(;.*)?$`)
)

// checkEntry checks a requirement or a URL with its options, and returns its normal form.
func (m *Manager) checkEntry(field, text string) (string, error) {
	requirement, options, err := depfile.CutOptions(text)
	if err != nil {
		return "", envmgr.Refuse(envmgr.Invalid, field, depfile.OptionRemedy, "%v", err)
	}
	var normal string
	parts := urlEntry.FindStringSubmatch(requirement)
	if parts != nil {
		normal, err = m.urlRequirement(field, parts[1], parts[2], parts[3])
	} else {
		normal, err = Requirement(field, requirement)
	}
	if err != nil {
		return "", err
	}
	own, hashes, err := checkOptions(field, options)
	switch {
	case err != nil:
		return "", err
	case hashes != "" && parts != nil && strings.HasPrefix(parts[2], "git+"):
		return "", envmgr.Refuse(envmgr.Invalid, field, "remove the hash, and end the URL with @ and a commit id", "a git URL cannot have a hash")
	case hashes != "" && parts == nil && !exactVersion.MatchString(normal):
		return "", envmgr.Refuse(envmgr.Invalid, field, "pin its version with ==", "%.80q has hashes but no exact version", normal)
	}
	return normal + own + hashes, nil
}

// checkOptions returns the options of one package and its sorted hashes, each after a space.
func checkOptions(field string, options []depfile.Option) (own, hashes string, err error) {
	var digests []string
	for _, o := range options {
		switch value := strings.ToLower(o.Value); {
		case o.OfPackage():
			own += " " + o.String()
		case o.Name != "--hash":
			return "", "", envmgr.Refuse(envmgr.Invalid, field, "give it as an entry of its own", "%s is not an option of one package", o.Name)
		case !hashValue.MatchString(value):
			return "", "", envmgr.Refuse(envmgr.Invalid, field, "write --hash=sha256: and 64 hexadecimal digits", "%.80q is not a SHA-256, SHA-384 or SHA-512 hash", o.Value)
		default:
			digests = append(digests, " --hash="+value)
		}
		if len(own) > envmgr.MaxSpec {
			return "", "", envmgr.Refuse(envmgr.OverLimit, field, "move settings to the project's pyproject.toml", "its options are over the limit of %d bytes", envmgr.MaxSpec)
		}
	}
	slices.Sort(digests)
	return own, strings.Join(slices.Compact(digests), ""), nil
}

// lockedEntries requests each pip package of a lock by its commit or digest, if it has one.
func lockedEntries(l envmgr.Lock) (entries []string) {
	for _, layer := range l.Layers {
		for _, p := range layer.Packages {
			if layer.Manager == "pip" {
				entries = append(entries, lockedEntry(p))
			}
		}
	}
	return entries
}

func lockedEntry(p envmgr.Package) string {
	line := p.Name + "==" + p.Version
	if p.Source == gitSource || p.Source == urlSource {
		line = p.Name + " @ " + p.URL
	}
	if p.Options != "" {
		line += " " + p.Options
	}
	if p.SHA256 != "" && p.Source != gitSource {
		line += hashOption + p.SHA256
	}
	return line
}

// checkLockedEntry checks a package's URL and options as if an agent had named them.
func (m *Manager) checkLockedEntry(field string, p envmgr.Package) error {
	entry := lockedEntry(p)
	if err := envmgr.CheckText(field, entry, 2*envmgr.MaxURL); err != nil {
		return err
	}
	normal, err := m.checkEntry(field, entry)
	if err == nil && (normal != entry || p.Options != "" && !strings.HasPrefix(p.Options, "--")) {
		return envmgr.Refuse(envmgr.Invalid, field, "give a file that skerry env export wrote", "the URL or the options of %.80q were edited", p.Name)
	}
	return err
}
