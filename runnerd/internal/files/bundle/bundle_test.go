package bundle

import (
	"encoding/json"
	"strings"
	"testing"
	"time"

	"skerry.internal/cas"
	"skerry.internal/envmgr"
	"skerry.internal/proto/ids"
)

// fixture returns valid records of agent ada, and a reader of other records in their place.
func fixture(t testing.TB) (string, func(string) ([]envmgr.Portable, error)) {
	ctx := t.Context()
	store, err := cas.Open(ctx, t.TempDir(), cas.Config{})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { store.Close() })
	tree, _ := put(ctx, store, nil)
	env, rev := ids.New(ids.Environment, 1, time.Now()).String(), ids.New(ids.Revision, 1, time.Now()).String()
	envs := []envmgr.Portable{{Environment: envmgr.Environment{ID: env, Agent: "ada", Name: "science", Head: rev},
		Revisions: []envmgr.Revision{{ID: rev, Environment: env, Agent: "ada", State: envmgr.Ready, Digest: tree.String()}}}}
	revisions, _ := writeRevisions(ctx, store, envs)
	valid, _ := json.Marshal(envs)
	return string(valid), func(text string) ([]envmgr.Portable, error) {
		records, _ := store.PutFile(ctx, strings.NewReader(text))
		records.Name = recordsName
		root, _ := put(ctx, store, []cas.Entry{records, dir(revisionsName, revisions)})
		return Bundle{store, root}.Environments(ctx, "ada")
	}
}

func TestForeignRecordsAreRefused(t *testing.T) {
	valid, read := fixture(t)
	if envs, err := read(valid); err != nil || len(envs) != 1 {
		t.Fatalf("valid records: %v, %v", envs, err)
	}
	for from, to := range map[string]string{`"ada"`: `"eve"`, `"name"`: `"shared":true,"name"`, `"rev_`: `"../rev_`,
		`"ready"`: `"building"`, `"sha256:`: `"sha256:0`, `"head":"`: `"head":"x`, `science`: `a/b`} {
		if _, err := read(strings.ReplaceAll(valid, from, to)); err == nil {
			t.Errorf("accepted %s", to)
		}
	}
}

func FuzzEnvironments(f *testing.F) {
	valid, read := fixture(f)
	f.Add(valid)
	f.Fuzz(func(t *testing.T, text string) {
		envs, _ := read(text)
		for _, p := range envs {
			if p.Environment.Agent != "ada" || p.Environment.Shared {
				t.Errorf("accepted %+v", p.Environment)
			}
		}
	})
}
