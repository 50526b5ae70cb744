package rlang

import (
	"context"
	"errors"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"skerry.internal/envmgr"
	"skerry.internal/envmgr/envmgrtest"
)

func TestNames(t *testing.T) {
	m := New(Config{})
	for _, name := range []string{"data.table", "R6", "ggplot2", "Rcpp", "MASS", "BiocGenerics", "a1"} {
		if _, err := m.Check("packages", []string{name}, envmgr.OpInstall); err != nil {
			t.Errorf("%q: %v", name, err)
		}
	}
	for _, name := range []string{"a", "1a", ".hidden", "ends.", "a-b", "a_b", "a b", "--vanilla", "-e", "a==1", "a@1", "user/repo", "git::x", "https://x", "../x", "x.tar.gz/", "a\"b", "a')", "a;b",
		"x\ny", "naïve", strings.Repeat("a", 101), "", "a:b", "a=b", "a$b", "`id`", "a(b"} {
		_, err := m.Check("packages", []string{"R6", name}, envmgr.OpInstall)
		var refused *envmgr.Error
		if !errors.As(err, &refused) || refused.Field != "packages[1]" || refused.Remedy == "" {
			t.Errorf("%q: %v", name, err)
		}
	}
}

// script stands for an R that answers askSite.
func script(t *testing.T, says string) string {
	t.Helper()
	path := filepath.Join(t.TempDir(), "R")
	if err := os.WriteFile(path, []byte("#!/bin/sh\nprintf '"+says+"'\n"), 0o755); err != nil {
		t.Fatal(err)
	}
	return path
}

func TestConformance(t *testing.T) {
	m := New(Config{Interpreter: script(t, `https://cran.example/\nhttps://bioc.example\n4.2.2\n`), Timeout: time.Minute})
	envmgrtest.RunManager(t, envmgrtest.Subject{Manager: m, Language: envmgr.R, Package: "data.table", Locked: envmgr.Package{Manager: "cran", Name: "R6", Version: "2.5.1"},
		Foreign: []envmgr.Change{{Channels: []string{"conda-forge"}}, {IndexURL: "https://pypi.example/simple"}, {Python: "3.11"}}})
}

func TestSources(t *testing.T) {
	for name, c := range map[string]struct {
		cfg    Config
		says   string
		repos  string // names=URLs, sorted
		hosts  string
		reason envmgr.Reason
		asked  bool // for Bioconductor
	}{
		"official":       {says: `https://cran.example/\nhttps://bioc.example\n4.2.2\n`, repos: "CRAN=https://cran.example/", hosts: "cran.example:443"},
		"bioconductor":   {asked: true, says: `https://cran.example/\nhttps://bioc.example\n4.2.2\n`, repos: "Bioconductor=https://bioc.example CRAN=https://cran.example/", hosts: "bioc.example:443 cran.example:443"},
		"offline, asked": {asked: true, cfg: Config{Offline: true, CRAN: "file:///srv/cran"}, says: `@CRAN@\nhttps://bioc.example\n4.2.2\n`, repos: "CRAN=file:///srv/cran"},
		"none":           {says: `@CRAN@\nhttps://bioc.example\n4.2.2\n`, reason: envmgr.NoManager},
		"no answer":      {says: `oops`, reason: envmgr.NoManager},
		"configured":     {cfg: Config{CRAN: "http://cran.example:8080/x"}, says: `@CRAN@\nhttps://bioc.example\n4.2.2\n`, repos: "CRAN=http://cran.example:8080/x", hosts: "cran.example:8080"},
		"tuna":           {cfg: Config{Preset: "tuna"}, says: `@CRAN@\nhttps://bioc.example\n4.2.2\n`, repos: "Bioconductor=https://mirrors.tuna.tsinghua.edu.cn/bioconductor CRAN=https://mirrors.tuna.tsinghua.edu.cn/CRAN/", hosts: "mirrors.tuna.tsinghua.edu.cn:443"},
		"huawei":         {cfg: Config{Preset: "huawei"}, says: `@CRAN@\nhttps://bioc.example\n4.2.2\n`, repos: "CRAN=https://mirrors.huaweicloud.com/CRAN/", hosts: "mirrors.huaweicloud.com:443"},
		"offline":        {cfg: Config{Offline: true, CRAN: "file:///srv/cran"}, says: `https://cran.example/\nhttps://bioc.example\n4.2.2\n`, repos: "CRAN=file:///srv/cran"},
		"offline, none":  {cfg: Config{Offline: true, ExtraHosts: []string{"x:1"}}, says: `https://cran.example/\nhttps://bioc.example\n4.2.2\n`, reason: envmgr.NoManager},
		"both":           {cfg: Config{CRAN: "file:///srv/cran", Bioconductor: "file:///srv/bioc", ExtraHosts: []string{"cdn.example:443"}}, says: `@CRAN@\nhttps://bioc.example\n4.2.2\n`, repos: "Bioconductor=file:///srv/bioc CRAN=file:///srv/cran", hosts: "cdn.example:443"},
		"credentials":    {says: `https://user:secret@cran.example/\nhttps://bioc.example\n4.2.2\n`, reason: envmgr.NoManager},
		"hostile site":   {says: `https://cran.example/ --x=y\nhttps://bioc.example\n4.2.2\n`, reason: envmgr.NoManager},
	} {
		c.cfg.Interpreter = script(t, c.says)
		s, err := New(c.cfg).Sources(context.Background(), envmgr.Change{Bioconductor: c.asked})
		var refused *envmgr.Error
		if c.reason != "" {
			if !errors.As(err, &refused) || refused.Reason != c.reason || strings.Contains(err.Error(), "secret") {
				t.Errorf("%s: %v", name, err)
			}
			continue
		}
		var repos []string
		if s.Bioconductor != "" {
			repos = append(repos, "Bioconductor="+s.Bioconductor)
		}
		for _, k := range sortedKeys(s.Repositories) {
			repos = append(repos, k+"="+s.Repositories[k])
		}
		if got := strings.Join(repos, " "); err != nil || got != c.repos || strings.Join(s.Hosts, " ") != c.hosts {
			t.Errorf("%s: %s, hosts %v, %v", name, got, s.Hosts, err)
		}
	}
}

func TestLockedPackages(t *testing.T) {
	m := New(Config{})
	for _, p := range []envmgr.Package{{Name: "R6", Version: "1.0; x"}, {Name: "R6", Version: "1"}, {Name: "-R6", Version: "1.0"}, {Name: "R6", Version: "1.0", SHA256: "x"}, {Name: "R6"}} {
		if err := m.CheckLocked("lock.layers[0]", []envmgr.Package{{Name: "MASS", Version: "7.3-58.2"}, p}); err == nil || !strings.Contains(err.Error(), "lock.layers[0].packages[1]") {
			t.Errorf("%+v: %v", p, err)
		}
	}
}

// A conda environment has its own R.
func TestSourcesWithoutHostR(t *testing.T) {
	s, err := New(Config{Interpreter: filepath.Join(t.TempDir(), "R"), CRAN: "https://cran.example"}).Sources(t.Context(), envmgr.Change{})
	if err != nil || s.Repositories["CRAN"] != "https://cran.example" {
		t.Errorf("%+v %v", s, err)
	}
}
