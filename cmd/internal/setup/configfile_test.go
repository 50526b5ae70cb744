package setup

import (
	"testing"

	"skerry.internal/cmd/internal/yamlkeys"
)

func TestEditingKeepsTheRestOfTheFile(t *testing.T) {
	const added = "name: \"007\"\ntls:\n  cluster: true\n"
	for before, want := range map[string]string{
		"":                added,
		"---\n":           added,
		"# site\n":        "# site\n\n" + added,
		"name: a\ntls:\n": added,
		"# site\nslots: 010\nname: a # why\ntls: {names: [b]}\n": "# site\nslots: 010\nname: \"007\" # why\ntls: {names: [b], cluster: true}\n",
	} {
		if got, err := yamlkeys.Set([]byte(before), Keys{"name": "007", "tls.cluster": true}); err != nil || string(got) != want {
			t.Errorf("%q became %q (%v), want %q", before, got, err, want)
		}
	}
}
