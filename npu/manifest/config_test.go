package manifest

import (
	"errors"
	"net"
	"os"
	"path/filepath"
	"reflect"
	"strings"
	"testing"

	"golang.org/x/sys/unix"

	"skerry.internal/internal/testkit/suitetest"
)

func TestConfig(t *testing.T) {
	w := load(t, full, nil)
	dir := t.TempDir()
	const text = `{"sequences": "./in/a.fasta", "seeds": [1]}`
	write(t, dir, "conf/c.json", text)
	write(t, dir, "in/a.fasta", ">a")
	write(t, dir, "templates/x", "")
	c, err := w.CheckConfig(root(t, dir), "./conf//c.json")
	if err != nil {
		t.Fatal(err)
	}
	if want := (&Config{Path: "conf/c.json", Data: []byte(text), Inputs: map[string]string{"sequences": "in/a.fasta", "templates": "templates"}}); !reflect.DeepEqual(c, want) {
		t.Errorf("%+v", c)
	}
	// Optional inputs may be missing, and links may lead about within the workspace.
	if err := os.RemoveAll(dir + "/templates"); err != nil {
		t.Fatal(err)
	}
	if err := os.Symlink("conf/c.json", dir+"/link.json"); err != nil {
		t.Fatal(err)
	}
	c, err = w.CheckConfig(root(t, dir), "link.json")
	if err != nil || len(c.Inputs) != 1 || string(c.Data) != text {
		t.Errorf("%+v %v", c, err)
	}
}

func TestNoConfig(t *testing.T) {
	r := root(t, t.TempDir())
	if c, err := load(t, least, nil).CheckConfig(r, ""); err != nil || c.Data != nil {
		t.Errorf("%+v %v", c, err)
	}
	refused(t, load(t, least, nil), r, "c.json", "config", ReasonNotTaken, "takes no config")
	refused(t, load(t, full, nil), r, "", "config", ReasonMissing, "needs a config")
	fixed := load(t, least+"inputs:\n  - {name: data, path: data, kind: dir}\n", nil)
	refused(t, fixed, r, "", "inputs/data", ReasonNotFound, "the workspace has no data")
}

func refused(t *testing.T, w *Workload, workspace *os.Root, path, field string, reason Reason, want string) {
	t.Helper()
	_, err := w.CheckConfig(workspace, path)
	var wrong *ConfigError
	if !errors.As(err, &wrong) {
		t.Fatalf("%s: no ConfigError: %v", path, err)
	}
	if wrong.Field != field || wrong.Reason != reason || !strings.Contains(wrong.Detail, want) || wrong.Remedy == "" {
		t.Errorf("%s: %s %s", path, wrong.Reason, wrong)
	}
}

// No path leads out of the workspace, and none makes the daemon wait.
func TestConfigFiles(t *testing.T) {
	outside := t.TempDir()
	write(t, outside, "secret.json", `{"sequences": "a"}`)
	dir := filepath.Join(outside, "workspace")
	write(t, dir, "large.json", strings.Repeat(" ", MaxConfig)+"{}")
	write(t, dir, "-c.json", "{}")
	write(t, dir, "dir/x", "")
	for link, to := range map[string]string{"out": "../secret.json", "absolute": outside + "/secret.json", "sandbox": "/workspace/large.json", "up": "..", "loop": "loop", "dangling": "gone"} {
		if err := os.Symlink(to, filepath.Join(dir, link)); err != nil {
			t.Fatal(err)
		}
	}
	if err := unix.Mkfifo(dir+"/fifo", 0o600); err != nil {
		t.Fatal(err)
	}
	l, err := net.Listen("unix", dir+"/socket")
	if err != nil {
		t.Fatal(err)
	}
	defer l.Close()
	tests := []struct {
		path   string
		reason Reason
		want   string
	}{
		{"../secret.json", ReasonOutside, "leads out"},
		{"dir/../../secret.json", ReasonOutside, "leads out"},
		{"dir/../large.json", ReasonOutside, "leads out"}, // a link in the place of dir would make it another file
		{outside + "/secret.json", ReasonOutside, "leads out"},
		{"out", ReasonOutside, "symbolic link"},
		{"absolute", ReasonOutside, "symbolic link"},
		{"sandbox", ReasonOutside, "symbolic link"},
		{"up/secret.json", ReasonOutside, "symbolic link"},
		{"loop", ReasonOutside, "symbolic link"},
		{"dangling", ReasonNotFound, "has no"},
		{"gone.json", ReasonNotFound, "has no gone.json"},
		{"large.json/x", ReasonNotFound, "has no"},
		{strings.Repeat("x", 300), ReasonNotFound, "has no"},
		{strings.Repeat("x/", 3000), ReasonNotFound, "be no file's path"},
		{"a\x00b", ReasonNotFound, "be no file's path"},
		{"-c.json", ReasonOption, "begins as an option"},
		{"./-c.json", ReasonOption, "begins as an option"},
		{"dir", ReasonWrongKind, "a directory"},
		{".", ReasonWrongKind, "a directory"},
		{"fifo", ReasonWrongKind, "FIFO"},
		{"socket", ReasonWrongKind, "socket"},
		{"large.json", ReasonTooLarge, "more than 1048576 bytes"},
	}
	w := load(t, full, nil)
	r := root(t, dir)
	for _, test := range tests {
		refused(t, w, r, test.path, "config", test.reason, test.want)
	}
	t.Run("device", func(t *testing.T) {
		suitetest.Require(t, "root to create a device node", unix.Mknod(dir+"/null", unix.S_IFCHR|0o666, int(unix.Mkdev(1, 3))))
		refused(t, w, r, "null", "config", ReasonWrongKind, "device")
	})
}

// The inputs that a config names are held to the same rules.
func TestConfigContent(t *testing.T) {
	dir := t.TempDir()
	write(t, dir, "a.fasta", "")
	write(t, dir, "-a", "")
	if err := os.Symlink("/etc/passwd", dir+"/link"); err != nil {
		t.Fatal(err)
	}
	if err := unix.Mkfifo(dir+"/fifo", 0o600); err != nil {
		t.Fatal(err)
	}
	deep := strings.Repeat("[", maxDepth+2) + strings.Repeat("]", maxDepth+2)
	tests := map[string]struct {
		text, field string
		reason      Reason
		want        string
	}{
		"empty":           {"", "config", ReasonNotJSON, "line 1, column 1: unexpected end"},
		"not JSON":        {"{\n \"é\": tru }", "config", ReasonNotJSON, "line 2, column 10: invalid character ' '"},
		"two values":      {`{} {}`, "config", ReasonNotJSON, "line 1, column 4: invalid character '{' after"},
		"not UTF-8":       {"{\"sequences\": \"\xff\"}", "config", ReasonNotJSON, "not UTF-8"},
		"half a pair":     {`{"sequences": "\ud800"}`, "config/sequences", ReasonNotJSON, "a character that is none"},
		"huge number":     {`{"seeds": [1e999]}`, "config/seeds/0", ReasonNotJSON, "line 1"},
		"key twice":       {"{\"sequences\": \"a\",\n\"sequences\": \"b\"}", "config/sequences", ReasonTwice, `line 2, column 11: the key "sequences" stands twice`},
		"inner key twice": {`{"seeds": [{"a": 1, "\u0061": 2}]}`, "config/seeds/0/a", ReasonTwice, `the key "a" stands twice`},
		"deep":            {`{"seeds": ` + deep + `}`, "config/seeds" + strings.Repeat("/0", maxDepth), ReasonTooLarge, "64 levels"},
		"many":            {`{"seeds": [` + strings.Repeat("1,", maxValues) + `1]}`, "config/seeds/99998", ReasonTooLarge, "100000 values"},
		"mismatch":        {`{"sequences": "a", "seeds": [-1]}`, "config/seeds/0", ReasonSchema, "-1 does not fit"},
		"no input":        {`{}`, "config/sequences", ReasonMissing, "missing"},
		"empty input":     {`{"sequences": ""}`, "config/sequences", ReasonSchema, "not a path"},
		"input gone":      {`{"sequences": "gone"}`, "config/sequences", ReasonNotFound, "has no gone"},
		"input outside":   {`{"sequences": "/etc/passwd"}`, "config/sequences", ReasonOutside, "leads out"},
		"input by link":   {`{"sequences": "link"}`, "config/sequences", ReasonOutside, "symbolic link"},
		"input as option": {`{"sequences": "-a"}`, "config/sequences", ReasonOption, "as an option"},
		"input no file":   {`{"sequences": "fifo"}`, "config/sequences", ReasonWrongKind, "FIFO"},
		"input directory": {`{"sequences": "."}`, "config/sequences", ReasonWrongKind, "a directory"},
	}
	w := load(t, full, nil)
	for name, test := range tests {
		t.Run(name, func(t *testing.T) {
			write(t, dir, "c.json", test.text)
			refused(t, w, root(t, dir), "c.json", test.field, test.reason, test.want)
		})
	}
}

func TestInputMissingInConfig(t *testing.T) {
	w := load(t, replace(full, "required: [sequences]", "required: []"), nil)
	dir := t.TempDir()
	write(t, dir, "c.json", "{}")
	refused(t, w, root(t, dir), "c.json", "config/sequences", ReasonMissing, "does not say where sequences is")
}
