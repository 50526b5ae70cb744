package runnerd

import (
	"net/netip"
	"net/url"
	"path/filepath"
	"slices"
	"strings"

	"skerry.internal/envmgr/pip"
	"skerry.internal/internal/api/visit"
	"skerry.internal/internal/base/lazyre"
	"skerry.internal/runnerd/internal/image/images"
	"skerry.internal/sandbox"
)

var versionedPython = lazyre.New(`^python\d+\.\d+`)

// toolHistory has the URLs that the host's tools have been configured with since the daemon's start.
// A package manager reads its configuration once, so it may still use an earlier one.
type toolHistory struct {
	current, all []string
}

// add takes the current URLs, and returns those followed by the ones that they have replaced.
func (h *toolHistory) add(urls []string) []string {
	if !slices.Equal(urls, h.current) {
		replaced := slices.DeleteFunc(slices.Clone(h.all), func(old string) bool { return slices.Contains(urls, old) })
		h.current = urls
		h.all = slices.Concat(urls, replaced)
	}
	return h.all
}

// addPackageSources adds what decides an environment's packages besides the values of the keys.
func (c Config) addPackageSources(digests map[string]string, host hostFacts) {
	e := c.Environments
	interpreter, _ := filepath.EvalSymlinks(e.Python) // a change reports a missing one
	if name := versionedPython().FindString(filepath.Base(interpreter)); name != "" {
		digests[visit.PythonKey] = name
	}
	if e.SharedID != "" {
		return
	}
	var ofHost []string
	if e.Preset == pip.Official {
		ofHost = slices.Clone(host.toolURLs)
	}
	if proxy := c.Network.UpstreamProxy; proxy.URL != "" {
		ofHost = append(ofHost, proxy.URL)
	}
	configured := slices.Concat(e.FindLinks, e.AllowChannels, e.AllowIndexes, e.AllowGitHosts, e.ExtraHosts, []string{e.CRAN, e.Bioconductor})
	if e.Offline {
		isServer := func(source string) bool { return !isDirectory(source) }
		ofHost = slices.DeleteFunc(ofHost, isServer)
		configured = slices.DeleteFunc(configured, isServer)
	}
	if len(ofHost) > 0 {
		digests[visit.SourcesKey] = digestOf(ofHost)
	}
	for _, source := range slices.Concat(configured, ofHost) {
		if part := ownPart(source, host.addresses); part != "" {
			digests[visit.OwnKey(visit.SourcesKey, part)] = c.placeDigest("")
		}
	}
}

// addOwnProxy treats an upstream proxy on the host as one of its own servers, for each policy and workload that allows traffic.
// That proxy decides what a name leads to.
func (c Config) addOwnProxy(digests map[string]string, host hostFacts) {
	proxy := c.Network.UpstreamProxy.URL
	if proxy == "" {
		return
	}
	isOwn := ownPart(proxy, host.addresses) != ""
	add := func(user, sharedID string) {
		if isOwn || sharedID != "" { // the declaration also covers an address that only the other runner has
			digests[visit.OwnKey(user, "proxy")] = c.placeDigest(sharedID)
		}
	}
	for name, policy := range c.Network.Policies {
		if len(policy.Allow) > 0 {
			add(visit.PolicyPrefix+name, policy.SharedID)
		}
	}
	for _, w := range host.workloads {
		if len(w.Network.Allow) > 0 {
			add(visit.WorkloadPrefix+w.ID, c.NPU.SharedID)
		}
	}
}

// addImageDigests adds what the tags of containerd's images mean on this host, which pulls them itself.
func (c Config) addImageDigests(digests map[string]string, host hostFacts) {
	if host.backend != sandbox.Containerd || host.imageDigest == nil {
		return
	}
	if digest := host.imageDigest(c.Sandbox.Containerd.Image); digest != "" {
		digests[visit.DefaultImageKey] = digest
	}
	for _, listed := range c.Sandbox.Images {
		name, _ := images.FullName(listed) // the configuration is valid
		if strings.Contains(name, "@") {
			continue
		}
		if digest := host.imageDigest(name); digest != "" {
			digests[visit.ListedImagePrefix+name] = digest
		} else if ownPart(name, host.addresses) != "" {
			digests[visit.ListedImagePrefix+name] = c.placeDigest("")
		}
	}
}

func isDirectory(source string) bool {
	return strings.HasPrefix(source, "/") || strings.HasPrefix(source, "file:")
}

// ownPart returns the part of a host with the given addresses that a source is on: "files", or a name or address.
// It returns "" for a source elsewhere. A source is a path, a URL or HOST[:PORT][/PATH].
func ownPart(source string, own []netip.Addr) string {
	if isDirectory(source) {
		return "files"
	}
	if !strings.Contains(source, "://") {
		source = "//" + source
	}
	u, err := url.Parse(source)
	if err != nil {
		return ""
	}
	name := strings.TrimSuffix(strings.ToLower(u.Hostname()), ".")
	if name == "localhost" || strings.HasSuffix(name, ".localhost") {
		return name
	}
	address, err := netip.ParseAddr(name)
	if err != nil {
		return ""
	}
	address = address.Unmap()
	if address.IsLoopback() || address.IsUnspecified() || address.IsLinkLocalUnicast() || slices.Contains(own, address) {
		return address.String()
	}
	return ""
}
