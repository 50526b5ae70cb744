package depfile

import (
	"errors"
	"fmt"
	"testing"
)

var renvLocks = map[string]string{
	`{"R": {"Version": "4.2.1"}, "Bioconductor": {"Version": "3.15"}, "Packages": {"aa": {"Source": "Bioconductor", "git_branch": "RELEASE_3_14"}}}`: "4.2.1 3.15 [3.15 3.14] true",
	`{"Packages": {"BiocVersion": {"Version": "3.17.1", "Source": "Bioconductor", "git_branch": "master"}}}`:                                         " 3.17 [3.17] true",
	`{"R": {"Repositories": [{"Name": "BioCsoft", "URL": "https://b.example/packages/3.19/bioc"}]}, "Packages": {"aa": {"Source": "RSPM"}}}`:         " 3.19 [3.19] false",
	`{"Packages": {"aa": {"Source": "Repository", "Repository": "Bioconductor 3.20"}}}`:                                                              " 3.20 [3.20] true",
	`{"R": {"Version": "4.4", "Repositories": {"CRAN": "https://c.example"}}, "Packages": {}}`:                                                       "4.4  [] false",
	`{"R": {"Version": "4.4\nlibrary: /"}, "Packages": {}}`:                                                                                          `f:1: "4.4\nlibrary: /" is not a version of R`,
	"{\n" + `"Bioconductor": {"Version": "devel"}, "Packages": {}}`:                                                                                  `f:2: "devel" is not a release of Bioconductor`,
}

func TestVersionsOfRenvLock(t *testing.T) {
	for text, want := range renvLocks {
		f, err := parseText("f", text)
		got := fmt.Sprint(err)
		if err == nil {
			got = fmt.Sprintf("%s %s %v %v", f.R, f.Variables[BioconductorVariable], f.Bioconductor, f.NeedsBioconductor)
		}
		if got != want {
			t.Errorf("%s: got %q, want %q", text, got, want)
		}
	}
}

func FuzzRenv(f *testing.F) {
	for text := range renvLocks {
		f.Add(text)
	}
	f.Fuzz(func(t *testing.T, text string) {
		var e *Error
		if _, err := parseText("renv.lock", text); err != nil && (!errors.As(err, &e) || e.At == "" || e.Remedy == "") {
			t.Errorf("no position or remedy: %v", err)
		}
	})
}
