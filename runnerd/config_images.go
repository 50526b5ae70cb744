package runnerd

import (
	"cmp"
	"fmt"
	"math"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"time"

	"skerry.internal/config"
	"skerry.internal/internal/api/platform"
	"skerry.internal/internal/linux/binfmt"
	"skerry.internal/internal/linux/layer"
	"skerry.internal/internal/linux/userns"
	"skerry.internal/runnerd/internal/image/images"
	"skerry.internal/runnerd/internal/image/imagestore"
)

// Images configures the images of instances and commands; see docs/guides/images.md#allow-registries-admins.
type Images struct {
	// Images that agents may pull, as HOST/REPOSITORY with an optional :TAG. A * matches any text in the repository or tag, and
	// *.DOMAIN matches subdomains. Uploads need no entry.
	Allow []string `yaml:"allow"`
	// File with registry credentials, in the format of Docker's config.json. It is read for each pull.
	CredentialsFile string `yaml:"credentials_file"`
	// Settings of registries and mirrors, by HOST or HOST:PORT.
	Registries map[string]Registry `yaml:"registries"`
	// How long a pull retries while its registry refuses connections, fails or limits the rate, and how long a read waits for a file of an incomplete image. 0 gives up after a few seconds.
	RetryFor config.Duration `yaml:"retry_for"`
	// Maximum size of an image, compressed or unpacked, and of a snapshot's changes. 0 means the default.
	MaxBytes config.Bytes `yaml:"max_bytes"`
	// Maximum number of files and directories in one layer. 0 means the default.
	MaxEntries uint32 `yaml:"max_entries"`
	// Maximum size of unused images and unpacked layers. The least recently used are evicted. 0 means unlimited.
	CacheBytes config.Bytes `yaml:"cache_bytes"`
	// Evict what was unused for this long. Images that agents have named stay. 0 never evicts by age.
	EvictAfter config.Duration `yaml:"evict_after"`
	// Start sandboxes before a large image has arrived from another runner, and fetch its files when they are read. It needs /dev/fuse.
	OnDemand bool `yaml:"on_demand"`
	// Copy an image whole if the layers that the runner lacks are smaller than this, as archives. 0 loads every image on demand.
	OnDemandMinBytes config.Bytes `yaml:"on_demand_min_bytes"`
	// Copy and unpack the rest of such an image in the background. Without it, sandboxes depend on another runner for as long as they run.
	BackgroundCopy bool `yaml:"background_copy"`
	// How an instance's root is made writable: overlay, fuse-overlayfs or copy. With auto, the first that works.
	Layer string `yaml:"layer"`
	// How unpacked layers share equal files: metacopy, reflink or none. With auto, the first that works.
	Sharing string `yaml:"sharing"`
	// With auto, instances get a range of user and group IDs if the daemon is root or has a subuid range. With single, they get one.
	IDs string `yaml:"ids"`
	// First of the host UIDs and GIDs that a root daemon gives to instances. Nothing else on the host may use them. 0 means
	// 2100000000, or the range next to agent_uids if that overlaps.
	FirstID uint32 `yaml:"first_id"`
	// Number of those IDs, at least 65536. 0 means 16777216 if first_id is 0 and that many are free from 2100000000, and otherwise 65536.
	IDCount uint32 `yaml:"id_count"`
	// Other architectures whose images this runner runs with QEMU, many times slower: amd64 or arm64. Its own is ignored. See docs/operate/emulation.md.
	Emulate []string `yaml:"emulate"`
	// Path of a statically linked QEMU, by architecture, which each sandbox registers for itself. That needs Linux 6.7. Without
	// an entry, the runner uses the host's binfmt_misc registration, or else a qemu-*-static in its PATH.
	Emulators map[string]string `yaml:"emulators"`
}

// Registry is how a runner reaches one registry or mirror.
type Registry struct {
	// Mirrors to try first, in order, as HOST or HOST/PREFIX.
	Mirrors []string `yaml:"mirrors"`
	// Use HTTP without TLS.
	PlainHTTP bool `yaml:"plain_http"`
	// PEM file of CAs to trust, besides the system's.
	CAFile string `yaml:"ca_file"`
	// Other hosts with a private address that may issue this registry's tokens, as HOST or HOST:PORT. They receive its credentials.
	TokenHosts []string `yaml:"token_hosts"`
}

const (
	imagesAuto   = "auto"
	imagesSingle = "single"
	// defaultFirstID is above the ranges of useradd and systemd-nspawn, and below 2^31.
	defaultFirstID = 2_100_000_000
	// defaultIDCount includes the owners in archives from Windows, such as 197609 and 1049089.
	defaultIDCount = 1 << 24
)

var registryPattern = regexp.MustCompile(`^([a-zA-Z0-9][a-zA-Z0-9.-]*|\[[0-9a-fA-F:]+\])(:[0-9]+)?(/[a-z0-9][a-z0-9._-]*)*$`)

func defaultImages() Images {
	return Images{Allow: []string{}, Registries: map[string]Registry{}, MaxBytes: 128 << 30, MaxEntries: 5_000_000, CacheBytes: 200 << 30,
		RetryFor: config.Duration(5 * time.Minute), EvictAfter: config.Duration(7 * 24 * time.Hour), Layer: imagesAuto, Sharing: imagesAuto, IDs: imagesAuto,
		OnDemand: true, OnDemandMinBytes: 32 << 20, BackgroundCopy: true, Emulate: []string{}, Emulators: map[string]string{}}
}

func (c Config) validateImages() error {
	i, first := c.Images, uint64(c.firstImageID())
	switch {
	case !slices.Contains([]layer.Method{"", imagesAuto, layer.Overlay, layer.FUSE, layer.Copy}, layer.Method(i.Layer)):
		return &config.FieldError{Field: "images.layer", Problem: "is not auto, overlay, fuse-overlayfs or copy", Remedy: "use the default, auto"}
	case !slices.Contains([]layer.Sharing{"", imagesAuto, layer.Metacopy, layer.Reflink, layer.Unshared}, layer.Sharing(i.Sharing)):
		return &config.FieldError{Field: "images.sharing", Problem: "is not auto, metacopy, reflink or none", Remedy: "use the default, auto"}
	case !slices.Contains([]string{"", imagesAuto, imagesSingle}, i.IDs):
		return &config.FieldError{Field: "images.ids", Problem: "is neither auto nor single", Remedy: "use the default, auto"}
	case i.RetryFor < 0:
		return &config.FieldError{Field: "images.retry_for", Problem: "is negative", Remedy: "use the default, 5m"}
	case i.EvictAfter < 0:
		return &config.FieldError{Field: "images.evict_after", Problem: "is negative", Remedy: "use 0 to never evict by age"}
	case i.CredentialsFile != "" && !filepath.IsAbs(i.CredentialsFile):
		return &config.FieldError{Field: "images.credentials_file", Problem: "is not an absolute path", Remedy: "give one, such as /etc/skerry/registries.json"}
	case i.FirstID != 0 && !c.idsAreFree(first, userns.Size):
		return &config.FieldError{Field: "images.first_id", Problem: "must start 65,536 IDs between 65536 and 4294967294, outside agent_uids, /etc/subuid and /etc/subgid", Remedy: "use the default, 0"}
	case i.IDCount != 0 && (i.IDCount < userns.Size || !c.idsAreFree(first, uint64(i.IDCount))):
		return &config.FieldError{Field: "images.id_count", Problem: "must be at least 65536, and the IDs must be below 4294967294 and outside agent_uids, /etc/subuid and /etc/subgid", Remedy: "use the default, 0"}
	}
	for host, r := range i.Registries {
		field := "images.registries." + host
		if !registryPattern.MatchString(host) || strings.Contains(host, "/") {
			return &config.FieldError{Field: field, Problem: "is not a host", Remedy: "use HOST or HOST:PORT, without a scheme"}
		}
		if n := slices.IndexFunc(r.TokenHosts, func(h string) bool { return !registryPattern.MatchString(h) || strings.Contains(h, "/") }); n >= 0 {
			return &config.FieldError{Field: fmt.Sprintf("%s.token_hosts[%d]", field, n), Problem: "is not a host", Remedy: "use HOST or HOST:PORT, without a scheme"}
		}
		if n := slices.IndexFunc(r.Mirrors, func(m string) bool { return !registryPattern.MatchString(m) }); n >= 0 {
			return &config.FieldError{Field: fmt.Sprintf("%s.mirrors[%d]", field, n), Problem: "is not a mirror", Remedy: "use HOST, HOST:PORT or HOST/PREFIX, without a scheme"}
		}
	}
	_, err := c.imageSettings()
	return cmp.Or(err, i.validateEmulation())
}

func (i Images) validateEmulation() error {
	for n, architecture := range i.Emulate {
		if !slices.Contains(platform.OfRunners(), architecture) {
			return &config.FieldError{Field: fmt.Sprintf("images.emulate[%d]", n), Problem: "is not an architecture that can be emulated", Remedy: "use amd64 or arm64"}
		}
	}
	for architecture, program := range i.Emulators {
		field := "images.emulators." + architecture
		if !slices.Contains(platform.OfRunners(), architecture) {
			return &config.FieldError{Field: field, Problem: "is not an architecture that can be emulated", Remedy: "use amd64 or arm64"}
		}
		if !filepath.IsAbs(program) || strings.ContainsAny(program, ":\n") {
			return &config.FieldError{Field: field, Problem: "is not an absolute path without a colon", Remedy: "give one, such as /opt/qemu/" + binfmt.QEMU(architecture)}
		}
	}
	return nil
}

// idsAreFree reports whether instances may have count ids from first on.
func (c Config) idsAreFree(first, count uint64) bool {
	return first >= userns.Size && first+count < math.MaxUint32 && !c.AgentUIDs.overlaps(first, count) && !inSubordinateRange(first, count)
}

// overlaps reports whether the range shares an id with another.
func (u UIDs) overlaps(first, count uint64) bool {
	return u.Count > 0 && first < uint64(u.First)+uint64(u.Count) && uint64(u.First) < first+count
}

func inSubordinateRange(first, count uint64) bool {
	uids, _ := os.ReadFile("/etc/subuid") // most hosts have neither
	gids, _ := os.ReadFile("/etc/subgid")
	for line := range strings.Lines(string(uids) + "\n" + string(gids)) {
		var r UIDs
		_, numbers, _ := strings.Cut(line, ":")
		if _, err := fmt.Sscanf(numbers, "%d:%d", &r.First, &r.Count); err == nil && r.overlaps(first, count) {
			return true
		}
	}
	return false
}

func (c Config) firstImageID() int {
	switch agents := c.AgentUIDs; {
	case c.Images.FirstID != 0:
		return int(c.Images.FirstID)
	case !agents.overlaps(defaultFirstID, userns.Size):
		return defaultFirstID
	case agents.First > defaultFirstID/2:
		return int(agents.First) - userns.Size
	default:
		return int(agents.First) + int(agents.Count)
	}
}

func (c Config) imageSettings() (imagestore.Settings, error) {
	i, defaults := c.Images, defaultImages()
	s := imagestore.Settings{CredentialsFile: i.CredentialsFile, Registries: map[string]imagestore.Registry{}, EvictAfter: i.EvictAfter.D(),
		MaxBytes: int64(min(cmp.Or(i.MaxBytes, defaults.MaxBytes), math.MaxInt64)), MaxEntries: int64(cmp.Or(i.MaxEntries, defaults.MaxEntries)),
		RetryFor: i.RetryFor.D(), CacheBytes: int64(min(i.CacheBytes, math.MaxInt64)), BackgroundCopy: i.BackgroundCopy}
	if i.OnDemand {
		s.BorrowFrom = int64(min(max(i.OnDemandMinBytes, 1), math.MaxInt64))
	}
	for host, r := range i.Registries {
		s.Registries[host] = imagestore.Registry(r)
	}
	for n, pattern := range i.Allow {
		if err := s.Allow.Add(pattern); err != nil {
			return s, &config.FieldError{Field: fmt.Sprintf("images.allow[%d]", n), Problem: fmt.Sprintf("%q %v", pattern, err),
				Remedy: "write for example registry.example/team/* or registry.example/debian:12"}
		}
	}
	for _, name := range c.Sandbox.Images {
		if full, err := images.FullName(name); err == nil { // Sandbox.validate reports the others
			_ = s.Allow.Add(full)
		}
	}
	return s, nil
}

// fileServer returns the program that serves incomplete images. It may not be installed.
func fileServer(shim string) string { return filepath.Join(filepath.Dir(shim), "runnerd-tools") }

// layerOptions are the options for probing in dir.
func (c Config) layerOptions(shim, dir string) layer.Options {
	o := layer.Options{Shim: shim, Dir: dir, Single: c.Images.IDs == imagesSingle, FirstID: c.firstImageID(), IDCount: int(c.Images.IDCount)}
	if c.Images.IDCount == 0 && c.Images.FirstID == 0 && c.idsAreFree(defaultFirstID, defaultIDCount) {
		o.IDCount = defaultIDCount
	}
	if c.Images.Layer != imagesAuto {
		o.Method = layer.Method(c.Images.Layer)
	}
	if c.Images.Sharing != imagesAuto {
		o.Sharing = layer.Sharing(c.Images.Sharing)
	}
	return o
}
