package depfile

import (
	"fmt"
	"strings"
	"testing"
)

func TestPixiNamesWhatItDoesNotApply(t *testing.T) {
	const workspace = "[workspace]\nchannels = ['c']\n"
	const rest = "\n[dependencies]\nzlib = '*'\n[feature.a.dependencies]\nx = '*'\n[feature.b.dependencies]\ny = '*'\n[environments.default]\nfeatures = ['a']\n"
	// Each text follows the first keys of [workspace], or with %s before it, ends the file.
	// want is "!" and a part of the error, or a part of the only warning.
	for text, want := range map[string]string{
		"[dev]\nown = {path = '.'}":                         `!d/f:4: "own" is in [dev]`,
		"[feature.a.dev]\nown = {git = 'u'}":                `!"own" is in [dev]`,
		"[target.linux.dev]\nown = {path = '.'}":            `!"own" is in [dev]`,
		"[target.cluster.dev]\nown = {path = '.'}":          `!the target "cluster"`,
		"[target.cluster.constraints]\nx = '<2'":            `!the target "cluster"`,
		"%s[environments.default.dev]\nown = {path = '.'}":  `!has the unsupported key "dev"`,
		"[feature.a.host-dependencies]\nz.workspace = true": `!"z" is not in [workspace.dependencies]`,

		"channel-priority = 'disabled'":                              `"workspace.channel-priority"`,
		"solve-strategy = 'lowest'":                                  `"workspace.solve-strategy"`,
		"exclude-newer = '2025-01-01'":                               `"workspace.exclude-newer"`,
		"conda-pypi-map = false":                                     `"workspace.conda-pypi-map"`,
		"platforms = [{platform = 'HERE', cuda = '12'}]":             `"workspace.platforms.cuda"`,
		"[exclude-newer]\nzlib = '7d'":                               `"exclude-newer"`,
		"[pypi-exclude-newer]\nsix = '7d'":                           `"pypi-exclude-newer"`,
		"[system-requirements]\ncuda = '12'":                         `"system-requirements"`,
		"[constraints]\nx = '<2'":                                    `"constraints"`,
		"[pypi_dependencies]\nsix = '*'":                             `"pypi_dependencies"`,
		"[target.unix.run-dependencies]\nx = '*'":                    `"target.unix.run-dependencies"`,
		"[feature.a]\nsolve-strategy = 'lowest'":                     `"feature.a.solve-strategy"`,
		"[feature.a.system-requirements]\nlibc = '2.17'":             `"feature.a.system-requirements"`,
		"[feature.a]\nchannels = [{channel = 'd', exclude-newer=1}]": `"feature.a.channels.exclude-newer"`,

		"%ssolve-group = 'g'\n[environments.other]\nfeatures = ['b']\nsolve-group = 'g'": `the solve-group "g"`,

		"channel-priority = 'strict'\nsolve-strategy = 'highest'\nlicense = 'MIT'\npreview = ['pixi-build']": "",
		"platforms = ['HERE', {platform = 'osx-64', macos = '14'}]":                                          "",
		"[tasks]\na = 'b'\n[tool.x]\na = 1\n[package]\nname = 'a'\n[dev]\n[system-requirements]":             "",
		"[feature.b]\nsolve-strategy = 'lowest'\ndev.own.path = '.'\n[target.win.dev]\nown.path = '.'":       "",
		"%ssolve-group = 'g'\ntasks.a = 'b'":                                                                 "",
	} {
		whole := workspace + text + rest
		if after, ok := strings.CutPrefix(text, "%s"); ok {
			whole = workspace + rest + after
		}
		f, err := parseBeside(forHost.Replace(whole), "", "--pixi-environment default")
		if part, refused := strings.CutPrefix(want, "!"); refused || err != nil {
			if !refused || !strings.Contains(fmt.Sprint(err), part) {
				t.Errorf("%q: error %v, want %s", text, err, want)
			}
		} else if len(f.Warnings) != min(len(want), 1) || !strings.Contains(fmt.Sprint(f.Warnings), want) {
			t.Errorf("%q: warnings %q, want %s", text, f.Warnings, want)
		}
	}
}
