package runnerd

import (
	"maps"
	"net/netip"
	"os"
	"path/filepath"
	"reflect"
	"strings"
	"testing"

	"google.golang.org/protobuf/proto"

	"skerry.internal/internal/api/visit"
	"skerry.internal/npu/manifest"
	skerryv1 "skerry.internal/proto/skerry/v1"
	"skerry.internal/sandbox"
)

// classOf returns the class of a key and the entry of keyClasses that gives it, or zero values.
func classOf(key string) (keyClass, string) {
	for entry, class := range keyClasses {
		isSection := strings.HasSuffix(entry, ".")
		if entry == key || isSection && strings.HasPrefix(key, entry) {
			return class, entry
		}
	}
	return 0, ""
}

// eachSetting calls fn for each key of a configuration, including those of an entry NAME in each map of sections.
// store writes a changed value back to its map.
func eachSetting(prefix string, section reflect.Value, store func(), fn func(key string, value reflect.Value, store func())) {
	eachKey(prefix, section, func(key string, value reflect.Value) {
		if value.Kind() != reflect.Map || value.Type().Elem().Kind() != reflect.Struct {
			fn(key, value, store)
			return
		}
		entry := reflect.New(value.Type().Elem()).Elem()
		value.Set(reflect.MakeMap(value.Type()))
		storeEntry := func() { value.SetMapIndex(reflect.ValueOf("NAME"), entry); store() }
		storeEntry()
		eachSetting(key+".NAME.", entry, storeEntry, fn)
	})
}

func TestEveryKeyHasAClassForVisits(t *testing.T) {
	c, unused := DefaultConfig(), maps.Clone(keyClasses)
	eachSetting("", reflect.ValueOf(&c).Elem(), func() {}, func(key string, _ reflect.Value, _ func()) {
		class, entry := classOf(key)
		if class == 0 {
			t.Errorf("%s has no class in keyClasses: can a visiting command observe it?", key)
		}
		delete(unused, entry)
	})
	if len(unused) > 0 {
		t.Errorf("these entries of keyClasses are no keys: %v", unused)
	}
}

// changeValue gives a key another value.
func changeValue(t *testing.T, v reflect.Value) {
	switch {
	case v.Type() == reflect.TypeFor[netip.Prefix]():
		v.Set(reflect.ValueOf(netip.MustParsePrefix("192.0.2.0/24")))
	case v.Kind() == reflect.String:
		v.SetString(v.String() + "other")
	case v.Kind() == reflect.Bool:
		v.SetBool(!v.Bool())
	case v.CanInt():
		v.SetInt(v.Int()/2 + 7)
	case v.CanUint():
		v.SetUint(v.Uint()%64 + 7)
	case v.CanFloat():
		v.SetFloat(v.Float() + 1)
	case v.Kind() == reflect.Slice:
		item := reflect.New(v.Type().Elem()).Elem()
		changeValue(t, item)
		v.Set(reflect.Append(v, item))
	case v.Kind() == reflect.Map:
		v.Set(reflect.MakeMap(v.Type()))
		v.SetMapIndex(reflect.ValueOf("other").Convert(v.Type().Key()), reflect.Zero(v.Type().Elem()))
	case v.Kind() == reflect.Struct:
		changeValue(t, v.Field(0))
	default:
		t.Fatalf("cannot change a %s", v.Type())
	}
}

func TestTheReportFollowsTheClassOfEachKey(t *testing.T) {
	// The daemon resolves these at its start, and reports the results in hostFacts.
	resolved := []string{"sandbox.backends", "network.without_namespaces", "projects.", "npu.workloads", "npu.assets"}
	if os.Geteuid() != 0 {
		resolved = append(resolved, "agent_uids.")
	}
	c := DefaultConfig()
	report := func(key string) *skerryv1.SettingsReport {
		reported := c
		if key == "volumes.NAME.writable" { // only a shared volume is compared
			reported.Volumes = map[string]Volume{"NAME": {SharedID: "shared", Writable: c.Volumes["NAME"].Writable}}
		}
		host := hostFacts{backend: sandbox.Containerd}
		if key == "npu.shared_id" { // it is compared only for such a workload
			host.workloads = []*manifest.Workload{{ID: "w", Assets: []manifest.Asset{{Host: "/unpinned"}}}}
		}
		return reported.settingsReport(host)
	}
	eachSetting("", reflect.ValueOf(&c).Elem(), func() {}, func(key string, value reflect.Value, store func()) {
		for _, prefix := range resolved {
			if strings.HasPrefix(key, prefix) {
				return
			}
		}
		before := report(key)
		changeValue(t, value)
		store()
		after := report(key)
		class, _ := classOf(key)
		travelled := !proto.Equal(before.Command, after.Command) || !proto.Equal(before.Workspace, after.Workspace)
		if travelled != (class == travels || class == atLeast) {
			t.Errorf("%s has the class %d, and its change travels: %t", key, class, travelled)
		}
		if compared := !maps.Equal(before.Content, after.Content); compared != (class == mustEqual || class == mustEqualToChange) {
			t.Errorf("%s has the class %d, and its change is compared: %t", key, class, compared)
		}
	})
}

func TestAPolicyIsComparedByContent(t *testing.T) {
	digest := func(runner, secret string, allow ...string) string {
		file := filepath.Join(t.TempDir(), "key")
		if secret != "" {
			if err := os.WriteFile(file, []byte(secret), 0o600); err != nil {
				t.Fatal(err)
			}
		}
		return Config{Name: runner}.policyDigest(NetworkPolicy{Allow: allow, Secrets: []GivenSecret{{Env: "KEY", ValueFile: file}}})
	}
	home := digest("r1", "one", "a.example", "b.example")
	if digest("r2", "one\n", "b.example", "a.example") != home {
		t.Error("the order of the rules, or a secret's path, makes a difference")
	}
	if digest("r2", "two", "a.example", "b.example") == home {
		t.Error("a secret's value makes no difference")
	}
	if digest("r2", " one\n\n", "a.example", "b.example") == home {
		t.Error("the spaces that a command receives make no difference")
	}
	if digest("r1", "") == digest("r2", "") {
		t.Error("two secrets that cannot be read count as equal")
	}
}

func TestWhatEachHostHasItsOwnOfPreventsAVisit(t *testing.T) {
	const bridge, server = "172.17.0.1", "10.0.0.1"
	report := func(runner, address, sharedID string, p NetworkPolicy, w manifest.Workload) *skerryv1.SettingsReport {
		c := DefaultConfig()
		c.Name = runner
		c.NPU.SharedID = sharedID
		p.SharedID = sharedID
		c.Network.Policies = map[string]NetworkPolicy{"p": p}
		w.ID = "w"
		return c.settingsReport(hostFacts{workloads: []*manifest.Workload{&w}, addresses: []netip.Addr{netip.MustParseAddr(bridge), netip.MustParseAddr(address)}})
	}
	command, job := visit.Command{Network: "p"}, visit.Command{Workload: "w"}
	for name, c := range map[string]struct {
		command  visit.Command
		policy   NetworkPolicy
		workload manifest.Workload
		want     string
	}{
		"a name":                   {command, NetworkPolicy{Allow: []string{"a.example"}}, manifest.Workload{}, ""},
		"only the home's address":  {command, NetworkPolicy{Allow: []string{server + ":80"}}, manifest.Workload{}, "network.policies.p.shared_id"},
		"only the other's address": {command, NetworkPolicy{Allow: []string{"10.0.0.2:80"}}, manifest.Workload{}, "network.policies.p.shared_id"},
		"a third host's address":   {command, NetworkPolicy{Allow: []string{"10.0.0.3:80"}}, manifest.Workload{}, ""},
		"an address of both":       {command, NetworkPolicy{Allow: []string{server + ":80", bridge + ":80"}}, manifest.Workload{}, "network.policies.p.shared_id"},
		"a policy that is unused":  {job, NetworkPolicy{Host: true}, manifest.Workload{}, ""},
		"a job's loopback":         {job, NetworkPolicy{}, manifest.Workload{Network: manifest.Network{Allow: []string{"127.0.0.1:80"}}}, "npu.shared_id"},
		"a job's host policy":      {job, NetworkPolicy{Host: true}, manifest.Workload{Nodes: manifest.Nodes{Network: "p"}}, "npu.shared_id"},
		"a gang's host policy":     {visit.Command{Network: "p", Gang: true}, NetworkPolicy{Host: true}, manifest.Workload{}, ""},
		"an asset that is pinned":  {job, NetworkPolicy{}, manifest.Workload{Assets: []manifest.Asset{{Host: "/a", SHA256: "00"}}}, ""},
	} {
		for sharedID, want := range map[string]string{"": c.want, "same": ""} {
			home, there := report("r1", server, sharedID, c.policy, c.workload), report("r2", "10.0.0.2", sharedID, c.policy, c.workload)
			got := c.command.Obstacle(c.command.Terms("r1", home.Command, home.Content), there)
			if (got == "") != (want == "") || !strings.Contains(got, want) {
				t.Errorf("%s, shared_id %q: got %q, want %q", name, sharedID, got, want)
			}
		}
	}
}
