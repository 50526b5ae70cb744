package envmgr

import (
	"context"
	"errors"
	"os"
	"strings"
	"syscall"
	"testing"
)

func TestUninstallFindsTheLayer(t *testing.T) {
	b := newBed(t, nil)
	head := Revision{ID: "rev_head", State: Ready, Packages: []Package{{Manager: "conda", Name: "six"}, {Manager: "pip", Name: "my-lib"}}}
	if err := b.Save(t.Context(), nil, &head); err != nil {
		t.Fatal(err)
	}
	for names, want := range map[string]string{"My_Lib": "pip", "six": "conda", "my-lib six": "conda", "absent": "conda"} {
		req := ChangeRequest{Operation: OpUninstall, Packages: strings.Fields(names)}
		if got := b.defaultManager(t.Context(), Environment{Manager: "conda", Head: head.ID}, req); got != want {
			t.Errorf("%s: manager %s, want %s", names, got, want)
		}
	}
}

func TestExportNamesProjectsByPath(t *testing.T) {
	installed := Package{Manager: "pip", Name: "mine", Version: "1", Source: "workspace"}
	fetched := installed
	fetched.Project = "-e ./lib"
	rev := Revision{State: Ready, Platform: Platform{Version: "3.11.2"}, Packages: traced([]Package{installed}, []Package{fetched}, nil)}
	for _, format := range []string{FormatRequirements, FormatEnvironment} {
		text, _, err := Export(Environment{Manager: "pip", Language: Python}, rev, format)
		if err != nil || !strings.Contains(string(text), "-e ./lib\n") || strings.Contains(string(text), "mine") {
			t.Errorf("%s: %s %v", format, text, err)
		}
	}
}

type unavailableManager struct {
	plainManager
	err error
}

func (unavailableManager) Name() string                      { return "first" }
func (m unavailableManager) Available(context.Context) error { return m.err }

func TestOnlyAMissingManagerIsPassedOver(t *testing.T) {
	for cause, fallsBack := range map[error]bool{os.ErrNotExist: true, context.DeadlineExceeded: false, syscall.EAGAIN: false} {
		b := newBed(t, func(c *Config) { c.Managers = []Manager{unavailableManager{err: cause}, plainManager{}} })
		m, err := b.manager(t.Context(), "manager", "", Python)
		if (m == plainManager{}) != fallsBack || errors.Is(err, cause) == fallsBack {
			t.Errorf("after %v: %v, %v", cause, m, err)
		}
	}
}
