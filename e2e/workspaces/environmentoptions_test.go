package workspaces

import (
	"strings"
	"testing"

	"connectrpc.com/connect"

	"skerry.internal/e2e/internal/devtest"
	skerryv1 "skerry.internal/proto/skerry/v1"
)

func TestPipOptionsAndVariablesAreShipped(t *testing.T) {
	t.Parallel()
	ada := devtest.NewApart(t, "", "one", "two").Keeper("ada")
	const wheel = `mkdir -p wheels; cd wheels; python3 - <<'END'
import zipfile
with zipfile.ZipFile("alpha-1-py3-none-any.whl", "w") as z:
    z.writestr("alpha.py", "")
    z.writestr("alpha-1.dist-info/METADATA", "Metadata-Version: 2.1\nName: alpha\nVersion: 1\nRequires-Dist: absent\n")
    z.writestr("alpha-1.dist-info/WHEEL", "Wheel-Version: 1.0\nRoot-Is-Purelib: true\nTag: py3-none-any\n")
    z.writestr("alpha-1.dist-info/RECORD", "")
END`
	ada.Wait(t, ada.Start(t, wheel, &skerryv1.RunOptions{Runner: "one"}).Id)
	made, err := ada.Env.CreateEnvironment(t.Context(), connect.NewRequest(&skerryv1.CreateEnvironmentRequest{Runner: "one", Name: "lab", Manager: "pip", Packages: []string{"--no-deps"},
		File: "e.yml", FileContents: map[string]string{"e.yml": "dependencies:\n- pip: [--no-index, -f wheels, alpha]\nvariables: {MODE: fast, HOME: /x}"}}))
	if err != nil {
		t.Fatal(err)
	}
	if w := made.Msg.Warnings; len(w) != 1 || !strings.Contains(w[0], `"HOME" are ignored`) {
		t.Errorf("warnings: %q", w)
	}
	ada.Ended(made.Msg.Revision)
	shipped, err := ada.Env.ShipEnvironment(t.Context(), connect.NewRequest(&skerryv1.ShipEnvironmentRequest{EnvironmentId: made.Msg.Environment.GetId(), Runner: "two"}))
	if err != nil {
		t.Fatal(err)
	}
	ada.Ended(shipped.Msg.Revision)
	e := ada.Wait(t, ada.Start(t, `python -c 'import alpha'; echo $MODE`, &skerryv1.RunOptions{EnvironmentId: shipped.Msg.Environment.GetId()}).Id)
	if ada.PlacedOn(t, e) != "two" || e.GetStdout().GetText() != "fast\n" {
		t.Errorf("%v", e)
	}
}
