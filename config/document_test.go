package config

import (
	"reflect"
	"strings"
	"testing"
	"time"
)

func TestValuesAsTyped(t *testing.T) {
	want := sample{DataDir: "010", Slots: 10, Nice: -9, Ratio: 10, On: true, Most: 3 << 29, Labels: map[string]string{"rack": "010"}}
	want.Raft.HeartbeatTimeout = Duration(24 * time.Hour)
	for _, text := range []string{
		"data_dir: &n 010\nslots: *n\nnice: -09\nratio: 010\non: yes\nmost: 1.5G\nlabels: {rack: *n}\nraft:\n  heartbeat_timeout: 1-00:00:00\n",
		"\ufeffdata_dir: '010'\r\nslots: \"10\"\r\nnice: -9.0\r\n<<: [{ratio: 1e1}, {on: 'true'}]\r\nmost: 1536Mi\r\nlabels: {rack: 010}\r\nraft: {<<: {heartbeat_timeout: 1d}}",
	} {
		var got sample
		if err := Load(&got, Source{Path: write(t, text)}); err != nil || !reflect.DeepEqual(got, want) {
			t.Errorf("%q: %+v, %v", text, got, err)
		}
	}
}

func TestErrorsNameFileLineAndKey(t *testing.T) {
	for text, want := range map[string]string{
		"slots: 1.5":                       `line 2: slots: "1.5" is not a whole number`,
		"slots: -1.0":                      `line 2: slots: "-1.0" is not a whole number of 0 or more`,
		"raft:\n\ta: b":                    "line 3: found character that cannot start any token; line 3 is indented with a tab",
		"most: lots":                       `line 2: most: "lots" is not a size`,
		"raft:\n  heartbeat_timeout: 30\n": `line 3: raft.heartbeat_timeout: "30" has no unit`,
		"peers: a":                         "line 2: peers: must be a list",
		"peers:\n- a\n- b: c":              "line 4: peers[1]: must be a single value",
		"labels:\n  a:b":                   "line 3: labels: must consist of",
		"data_dir: ''":                     "line 2: data_dir: is empty",
	} {
		if err := Load(&sample{}, Source{Path: write(t, "nice: 1\n"+text)}); err == nil || !strings.Contains(err.Error(), "c.yaml: "+want) {
			t.Errorf("%q: %v; want %s", text, err, want)
		}
	}
	err := Load(&sample{}, Source{Path: write(t, "data_dir: /x"), EnvPrefix: "T_", Environ: []string{"T_DATA_DIR="}})
	if err == nil || !strings.HasPrefix(err.Error(), "environment variable T_DATA_DIR: data_dir") {
		t.Errorf("an overridden value: %v", err)
	}
}

func FuzzDocument(f *testing.F) {
	f.Add("slots: 010\npeers: [a]\nraft: &r {heartbeat_timeout: 1d}\nlabels: {<<: *r}")
	f.Add("&a {<<: *a}")
	f.Fuzz(func(t *testing.T, text string) {
		var got, back sample
		d := document{lines: map[string]int{}}
		if d.decode([]byte(text), &got) != nil {
			return
		}
		var printed strings.Builder
		if err := Print(&printed, sample{Slots: got.Slots, Most: got.Most, Raft: got.Raft}); err != nil {
			t.Fatal(err)
		}
		if err := d.decode([]byte(printed.String()), &back); err != nil || back.Slots != got.Slots || back.Most != got.Most || back.Raft != got.Raft {
			t.Errorf("%+v reads back as %+v, %v", got, back, err)
		}
	})
}
