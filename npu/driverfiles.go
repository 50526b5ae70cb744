package npu

import (
	"cmp"
	"maps"
	"os"
	"slices"
	"strings"
)

// AscendDevices is the variable in which Ascend's container runtime lists a container's chips.
// Frameworks read it to learn which chips they have. It hides none.
const AscendDevices = "ASCEND_VISIBLE_DEVICES"

// SelectsDevices reports whether a variable chooses among the devices that a process has.
func SelectsDevices(variable string) bool { return strings.HasSuffix(variable, "_VISIBLE_DEVICES") }

// DriverFiles returns the files and variables that every lease of a kind has, or of each kind if it is "".
// They give no access to a device. It fails only if no kind has any.
func (k *Keeper) DriverFiles(kind string) (Needs, error) {
	var host, image Needs
	var failure error = Faultf(ReasonNoDevice, "the runner has no such devices")
	found := false
	for _, of := range k.knownKinds(kind) {
		samples, err := of.sample()
		if len(samples) == 0 {
			failure = err
			continue
		}
		first, last := samples[0], samples[len(samples)-1]
		addCommonFiles(&host, first, last)
		addCommonFiles(&image, *cmp.Or(first.InImage, &first), *cmp.Or(last.InImage, &last))
		found = true
	}
	if !found {
		return Needs{}, failure
	}
	host.InImage = &image
	return host, nil
}

// deviceKind is the known devices of one kind.
type deviceKind struct {
	driver  Driver
	devices []Device
}

// knownKinds includes devices that are held or faulty, because they have the same files.
func (k *Keeper) knownKinds(only string) (kinds []deviceKind) {
	k.mu.Lock()
	defer k.mu.Unlock()
	byName := map[string]deviceKind{}
	for _, id := range slices.Sorted(maps.Keys(k.chips)) {
		c := k.chips[id]
		driver, name := k.drivers[c.driver], c.device.Kind
		if driver != nil && (only == "" || only == name) {
			byName[name] = deviceKind{driver, append(byName[name].devices, c.device)}
		}
	}
	for _, name := range slices.Sorted(maps.Keys(byName)) {
		kinds = append(kinds, byName[name])
	}
	return kinds
}

// sample returns the needs of up to two devices. What differs between them is not the driver's.
func (of deviceKind) sample() (samples []Needs, failure error) {
	for _, device := range of.devices {
		needs, err := of.driver.Needs([]Device{device})
		if err != nil {
			failure = err
			continue
		}
		samples = append(samples, needs)
		if len(samples) == 2 {
			break
		}
	}
	return samples, failure
}

// addCommonFiles adds what a and b both have. It leaves out sockets, by which a vendor's daemon could give access.
func addCommonFiles(to *Needs, a, b Needs) {
	for _, m := range a.Mounts {
		taken := slices.ContainsFunc(to.Mounts, func(other Mount) bool { return other.Sandbox == m.Sandbox })
		if !taken && slices.Contains(b.Mounts, m) && isFileOrDirectory(m.Host) {
			to.Mounts = append(to.Mounts, m)
		}
	}
	to.Env = withCommonVariables(to.Env, a.Env, b.Env)
	to.Defaults = withCommonVariables(to.Defaults, a.Defaults, b.Defaults)
	if to.Paths == nil {
		to.Paths = map[string][]string{}
	}
	for name, dirs := range a.Paths {
		for _, dir := range dirs {
			if slices.Contains(b.Paths[name], dir) && !slices.Contains(to.Paths[name], dir) {
				to.Paths[name] = append(to.Paths[name], dir)
			}
		}
	}
}

func withCommonVariables(earlier, a, b map[string]string) map[string]string {
	all := map[string]string{}
	for name, value := range a {
		if b[name] == value && !SelectsDevices(name) {
			all[name] = value
		}
	}
	maps.Copy(all, earlier)
	return all
}

func isFileOrDirectory(path string) bool {
	info, err := os.Stat(path)
	return err == nil && (info.IsDir() || info.Mode().IsRegular())
}
