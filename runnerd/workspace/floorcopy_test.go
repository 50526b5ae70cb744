package workspace

import (
	"strings"
	"testing"
)

func TestCopiesKeepSensitiveNames(t *testing.T) {
	for mapping, allowed := range map[string]bool{
		"a:b": true, "r/.git/config:in/c/.git/config": true, ".git:c/.git": true, ".env:sub/.env": true, "h/.bashrc:.bashrc": true,
		"a.git/config:b.git/config": true, ".ssh/id:old/.ssh/id": true, ".git/HEAD:head.txt": true,
		".env:env.txt": false, ".git/config:git/config": false, "a.git/config:a/config": false, ".config/git/credentials:c/git/credentials": false,
		".ssh/.bashrc:.bashrc": false, "x:.git/hooks/x": false, ".git/COMMIT_EDITMSG:.git/config": false, "a/config:b.git/config": false,
		"a.git/hooks/x:.git/hooks/x": false, ".git/x/hooks/y:.git/hooks/y": false, ".bashrc:.ssh/.bashrc": false, "a:.bashrc": false, ":.env": false,
	} {
		source, target, _ := strings.Cut(mapping, ":")
		if err := (Floor{}).checkCopy(source, target); (err == nil) != allowed {
			t.Errorf("%s: %v", mapping, err)
		}
	}
}
