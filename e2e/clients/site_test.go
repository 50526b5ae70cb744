package clients

import (
	"path/filepath"
	"testing"

	"skerry.internal/e2e/internal/devtest"
	"skerry.internal/internal/testkit/tooltest"
)

// TestManualSite builds the site of make site, and checks its links and its search in a browser that has no network.
//
//skerry:test alone needs=chromium,clients,mkdocs
func TestManualSite(t *testing.T) {
	t.Parallel()
	tooltest.Require(t, "chromium", "clients", "mkdocs")
	devtest.RequireOffline(t)
	o := &devtest.Others{T: t, Dir: t.TempDir()}
	site := filepath.Join(o.Dir, "site")
	// CI selects this test if a file below one of these paths changes.
	const builder, manual = "../../deploy/site", "../../docs"
	script, err := filepath.Abs(filepath.Join(builder, "build.py"))
	if err != nil {
		t.Fatal(err)
	}
	o.Run(t, filepath.Dir(manual), nil, "/usr/bin/python3", script, tooltest.Dir+"/mkdocs", site)
	o.Run(t, devtest.NodeScript(t, "site.mjs"), nil, "node", "site.mjs", tooltest.Find("chromium")[0], site)
}
