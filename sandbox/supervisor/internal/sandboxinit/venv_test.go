package sandboxinit

import (
	"errors"
	"os"
	"path/filepath"
	"testing"
)

func TestVenvNeedsItsOwnPython(t *testing.T) {
	for name, c := range map[string]struct {
		// programs are the image's, and python3 is the target of usr/bin/python3.
		programs []string
		python3  string
		refused  bool
	}{
		"the same version":      {[]string{"usr/bin/python3.11"}, "python3.11", false},
		"another version":       {[]string{"usr/bin/python3.9", "usr/bin/python3.11"}, "python3.9", true},
		"a longer version":      {[]string{"usr/bin/python3.110"}, "python3.110", true},
		"at another path":       {[]string{"usr/local/bin/python"}, "", true},
		"no Python":             {nil, "", false},
		"a copy of the same":    {[]string{"usr/bin/python3", "usr/lib/python3.11/os.py"}, "", false},
		"a copy of another one": {[]string{"usr/bin/python3", "usr/lib/python3.12/os.py"}, "", true},
	} {
		root := t.TempDir()
		write := func(path, text string) error {
			return errors.Join(os.MkdirAll(filepath.Dir(root+"/"+path), 0o755), os.WriteFile(root+"/"+path, []byte(text), 0o755))
		}
		err := errors.Join(write("env/pyvenv.cfg", "home = /usr/bin\nversion = 3.11.2\n"), write("env/bin/tool", ""), os.Symlink(root+"/usr/bin/python3", root+"/env/bin/python"))
		for _, program := range c.programs {
			err = errors.Join(err, write(program, ""))
		}
		if c.python3 != "" {
			err = errors.Join(err, os.Symlink(c.python3, root+"/usr/bin/python3"))
		}
		if err != nil {
			t.Fatal(err)
		}
		search := root + "/env/bin:" + root + "/usr/local/bin:" + root + "/usr/bin"
		if err := checkVenv(root+"/env", search); (err != nil) != c.refused {
			t.Errorf("%s: %v", name, err)
		}
		if err := checkVenv(root+"/usr", search); err != nil {
			t.Errorf("%s: a prefix that is no virtual environment: %v", name, err)
		}
	}
}
