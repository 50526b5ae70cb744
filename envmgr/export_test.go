package envmgr

import (
	"regexp"
	"strings"
	"testing"

	"skerry.internal/internal/format/depfile"
)

func TestExportsKeepOptionsInComments(t *testing.T) {
	const options = "--config-settings='mode=a #b: c' --no-deps"
	rev := Revision{State: Ready, Platform: Platform{Version: "3.11.2"}, Packages: []Package{
		{Manager: "pip", Name: "mine", Source: "workspace", Project: "-e .", Options: "--no-build-isolation"},
		{Manager: "pip", Name: "ops", Version: "1", Options: options},
		{Manager: "pip", Name: "six", Version: "2"},
	}}
	for _, format := range []string{FormatRequirements, FormatEnvironment} {
		text, name, err := Export(Environment{Name: "lab", Language: Python, Manager: "pip"}, rev, format)
		if err != nil {
			t.Fatal(err)
		}
		if forPip := regexp.MustCompile(` #.*`).ReplaceAllString(string(text), ""); strings.Contains(forPip, "--") {
			t.Errorf("pip would see an option in:\n%s", text)
		}
		f, err := depfile.Parse(name, func(string) ([]byte, error) { return text, nil })
		if err != nil {
			t.Fatal(err)
		}
		if len(f.Local) != 1 || f.Local[0].Text != "-e . --no-build-isolation" || len(f.Pip) != 2 || f.Pip[0].Text != "ops==1 "+options || f.Pip[1].Text != "six==2" {
			t.Errorf("read %v and %v from:\n%s", f.Local, f.Pip, text)
		}
	}
}
