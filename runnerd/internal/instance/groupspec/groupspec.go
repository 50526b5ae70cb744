// Package groupspec parses the fields of an instance's spec that relate it to other instances.
package groupspec

import (
	"cmp"
	"fmt"
	"net/netip"
	"slices"
	"strings"

	"skerry.internal/internal/base/lazyre"
	"skerry.internal/internal/linux/sandboxnet"
	"skerry.internal/proto/problem"
	skerryv1 "skerry.internal/proto/skerry/v1"
)

const (
	// maxName is the limit of DNS, and maxHostname that of the kernel.
	maxName, maxHostname = 253, 64
	// maxNames limits the aliases, and the entries for /etc/hosts.
	maxNames = 64
)

// namePattern is Compose's for a service, which allows more than DNS does.
var namePattern = lazyre.New(`^[a-zA-Z0-9_.-]+$`)

// Parsed has the fields whose form changes.
type Parsed struct {
	// Hosts are lines of /etc/hosts.
	Hosts []string
	// Scratch has the scratch volumes, followed by spec.mounts.
	Scratch []Scratch
}

// Parse checks the group, aliases, hostname, hosts, scratch and mounts.
func Parse(spec *skerryv1.InstanceSpec) (p Parsed, err error) {
	if err := checkNames(spec); err != nil {
		return p, err
	}
	if p.Hosts, err = parseHosts(spec); err != nil {
		return p, err
	}
	if p.Scratch, err = parseScratch(spec); err != nil {
		return p, err
	}
	p.Scratch, err = appendMounts(p.Scratch, spec)
	return p, err
}

func checkNames(spec *skerryv1.InstanceSpec) (err error) {
	switch {
	case len(spec.Aliases) > maxNames:
		return problem.Limit("spec.aliases", fmt.Sprintf("%d aliases", maxNames), "use fewer")
	case spec.Group != "":
		err = checkName("spec.group", spec.Group, maxName)
	case len(spec.Aliases) > 0:
		return problem.Invalid("spec.aliases", "set a group too", "only the members of a group have aliases")
	}
	if spec.Hostname != "" {
		err = cmp.Or(err, checkHostName("spec.hostname", spec.Hostname, maxHostname))
	}
	for _, alias := range spec.Aliases {
		err = cmp.Or(err, checkHostName("spec.aliases", alias, maxName))
	}
	return err
}

func checkName(field, name string, most int) error {
	if len(name) > most || !namePattern.MatchString(name) || strings.Trim(name, ".") == "" {
		return problem.Invalid(field, fmt.Sprintf("use 1 to %d letters, digits, underscores, dots and hyphens", most), "%.64q is not a name", name)
	}
	return nil
}

func checkHostName(field, name string, most int) error {
	if _, err := netip.ParseAddr(name); err == nil {
		return problem.Invalid(field, "use a name, such as db", "%.64q is an address", name)
	}
	return checkName(field, name, most)
}

func parseHosts(spec *skerryv1.InstanceSpec) (lines []string, _ error) {
	const field = "spec.hosts"
	switch {
	case len(spec.Hosts) > maxNames:
		return nil, problem.Limit(field, fmt.Sprintf("%d entries", maxNames), "use fewer")
	case len(spec.Hosts) > 0 && spec.Image == "":
		return nil, NeedsImage(field)
	}
	for _, entry := range spec.Hosts {
		name, text, _ := strings.Cut(entry, "=")
		address, err := netip.ParseAddr(strings.Trim(text, "[]"))
		if err != nil || address.Zone() != "" {
			return nil, problem.Invalid(field, "use NAME=ADDRESS, such as api.test=127.0.0.1", "%.64q has no IP address", entry)
		}
		if err := checkHostName(field, name, maxName); err != nil {
			return nil, err
		}
		lines = append(lines, address.String()+"\t"+name)
	}
	namesHost := func(entry string) bool { return strings.HasPrefix(entry, sandboxnet.HostName+"=") }
	if len(spec.HostPorts) > 0 && !slices.ContainsFunc(spec.Hosts, namesHost) {
		lines = append(lines, sandboxnet.HostLine)
	}
	return lines, nil
}

// NeedsImage refuses a field to an instance that has the host's system.
func NeedsImage(field string) error {
	return problem.Invalid(field, "start the instance from an image", "cannot be used without an image, because the instance's root is read-only")
}

// Join completes spec with what it takes from the spec of the instance that it joins.
func Join(spec, target *skerryv1.InstanceSpec) error {
	for _, option := range []struct {
		field   string
		differs bool
	}{
		{"network", spec.Network != "" && spec.Network != target.Network}, {"networkFilter", spec.NetworkFilter != nil},
		{"group", spec.Group != "" && spec.Group != target.Group}, {"aliases", len(spec.Aliases) > 0}, {"hostname", spec.Hostname != ""},
	} {
		if option.differs {
			return problem.Invalid("spec."+option.field, "leave it out, and set it on that instance", "comes from the instance that this one joins")
		}
	}
	spec.Network, spec.Group, spec.Join = target.Network, target.Group, cmp.Or(target.Join, spec.Join)
	return nil
}
