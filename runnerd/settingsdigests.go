package runnerd

import (
	"bytes"
	"crypto/sha256"
	"encoding/hex"
	"encoding/json"
	"os"
	"reflect"
	"slices"
	"strings"

	"skerry.internal/internal/api/visit"
	"skerry.internal/npu/manifest"
	"skerry.internal/sandbox"
)

// contentDigests returns the digests of the keys that must be equal, without those that have their defaults.
func (c Config) contentDigests(host hostFacts) map[string]string {
	digests := c.effective(host).plainDigests()
	for key, digest := range DefaultConfig().effective(hostFacts{backend: sandbox.Bubblewrap}).plainDigests() {
		if digests[key] == digest {
			delete(digests, key)
		}
	}
	if os.Geteuid() == 0 {
		digests[visit.OwnersKey] = digestOf(c.agents())
	}
	for name, policy := range c.Network.Policies {
		digests[visit.PolicyPrefix+name] = c.policyDigest(policy)
	}
	// The commands of a daemon that is not root have its user and groups.
	groups, _ := os.Getgroups() // it cannot fail on Linux
	if os.Geteuid() == 0 {
		groups = nil
	}
	daemon := digestOf([]any{os.Geteuid(), os.Getegid(), sorted(groups)})
	for name, v := range c.Volumes {
		reported := visit.Volume{Storage: c.placeDigest(v.SharedID), Daemon: daemon, Shared: v.SharedID != "", Writable: v.Writable}
		digests[visit.VolumePrefix+name] = reported.Content()
	}
	for name, account := range host.accounts {
		account.Groups = sorted(account.Groups)
		digests[visit.ProjectPrefix+name] = digestOf(account)
	}
	for _, w := range host.workloads {
		digests[visit.WorkloadPrefix+w.ID] = c.workloadDigest(*w)
	}
	if host.hasInvalidManifest {
		digests[visit.InvalidManifestKey] = digestOf(true)
	}
	c.addOwnParts(digests, host)
	c.addOwnProxy(digests, host)
	c.addPackageSources(digests, host)
	c.addImageDigests(digests, host)
	for setting, value := range host.inherited {
		digests[visit.InheritedPrefix+setting] = value
	}
	return digests
}

// effective replaces each value that a daemon only chooses from, or resolves, with its result.
func (c Config) effective(host hostFacts) Config {
	c.Sandbox.Backends = []string{host.backend}
	if host.backend != sandbox.Containerd {
		c.Sandbox.Containerd = Containerd{}
	}
	c.Sandbox.ReadOnly = c.Sandbox.readOnly()
	c.Network.WithoutNamespaces = host.networkFallback
	// contentDigests compares the range as a whole, and each workload with its assets.
	c.AgentUIDs = UIDs{}
	c.NPU.Workloads = ""
	c.NPU.Assets = nil
	c.NPU.SharedID = ""
	return c
}

// orderedLists are the lists whose order changes a result.
var orderedLists = []string{"npu.ascend.set_env", "npu.nvidia.libraries", "environments.find_links"}

// plainDigests returns the digests of the keys that must be equal, apart from those below a name.
func (c Config) plainDigests() map[string]string {
	digests := map[string]string{}
	eachKey("", reflect.ValueOf(c), func(key string, value reflect.Value) {
		reported := key
		switch keyClasses[key] {
		case mustEqual:
		case mustEqualToChange:
			reported = visit.ChangePrefix + key
		default:
			return
		}
		if value.Kind() != reflect.Slice {
			digests[reported] = digestOf(value.Interface())
			return
		}
		var items []string
		for _, item := range value.Seq2() {
			items = append(items, digestOf(item.Interface()))
		}
		if !slices.Contains(orderedLists, key) {
			slices.Sort(items)
		}
		digests[reported] = digestOf(items)
	})
	return digests
}

// eachKey calls fn for each field of a section and its subsections that is no section itself.
func eachKey(prefix string, section reflect.Value, fn func(key string, value reflect.Value)) {
	for field, value := range section.Fields() {
		name, option, _ := strings.Cut(field.Tag.Get("yaml"), ",")
		switch {
		case option == "inline":
			eachKey(prefix, value, fn)
		case name == "" || name == "-":
		case value.Kind() == reflect.Struct:
			eachKey(prefix+name+".", value, fn)
		default:
			fn(prefix+name, value)
		}
	}
}

// policyDigest takes the content of each file that the policy names, instead of its path.
func (c Config) policyDigest(p NetworkPolicy) string {
	p.Interface = ""
	p.SharedID = ""
	p.Allow = sorted(p.Allow)
	p.Headers = append([]AddedHeader(nil), p.Headers...)
	for i := range p.Headers {
		h := &p.Headers[i]
		h.ValueFile = c.fileDigest(h.ValueFile, bytes.TrimSpace)
		h.CAFile = c.fileDigest(h.CAFile, bytes.TrimSpace)
	}
	p.Secrets = append([]GivenSecret(nil), p.Secrets...)
	for i, s := range p.Secrets {
		p.Secrets[i].ValueFile = c.fileDigest(s.ValueFile, s.received)
	}
	return digestOf(p)
}

// received returns the bytes that a command gets. A variable lacks the file's last line ending.
func (s GivenSecret) received(data []byte) []byte {
	if s.Env == "" {
		return data
	}
	return bytes.TrimSuffix(bytes.TrimSuffix(data, []byte("\n")), []byte("\r"))
}

// fileDigest covers the part of a file that is used. It gives a file that it cannot read a digest that no other runner has.
func (c Config) fileDigest(path string, used func([]byte) []byte) string {
	if path == "" {
		return ""
	}
	data, err := os.ReadFile(path)
	if err != nil {
		return "unreadable on " + c.Name
	}
	return digestOf(used(data))
}

// workloadDigest covers an asset's pinned digest, or else its path.
func (c Config) workloadDigest(w manifest.Workload) string {
	w.Source = ""
	w.Assets = slices.Clone(w.Assets)
	for i, asset := range w.Assets {
		if asset.SHA256 != "" && asset.Host != "" {
			w.Assets[i].Host = "pinned"
		}
	}
	return digestOf([]any{w, c.policyDigest(c.Network.Policies[w.Nodes.Network])})
}

func digestOf(value any) string {
	const length = 16
	data, _ := json.Marshal(value) // the configuration has only plain values
	sum := sha256.Sum256(data)
	return hex.EncodeToString(sum[:length])
}

// sorted returns a sorted copy, which is nil for an empty list.
func sorted[T int | string](list []T) []T { return slices.Sorted(slices.Values(list)) }
