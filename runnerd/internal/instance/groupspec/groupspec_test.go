package groupspec

import (
	"slices"
	"strings"
	"testing"

	"google.golang.org/protobuf/encoding/prototext"

	skerryv1 "skerry.internal/proto/skerry/v1"
)

func TestParseAcceptsComposeNames(t *testing.T) {
	p, err := Parse(&skerryv1.InstanceSpec{Image: "i", Group: "Task__x.1_default", Hostname: "0123456789ab",
		Aliases: []string{"My_DB.v2", "123456789012", "_x", strings.Repeat("project", 12) + "-db-1"},
		Hosts:   []string{"a.test=127.0.0.9", "b=[::1]"}, Scratch: []string{"v:/data/:rw", "v:/workspace:ro", "/data/in", "/processed"}})
	if err != nil {
		t.Fatal(err)
	}
	if !slices.Equal(p.Hosts, []string{"127.0.0.9\ta.test", "::1\tb"}) || p.Scratch[2].Volume == p.Scratch[3].Volume ||
		!slices.Equal(p.Scratch[:2], []Scratch{{Volume: "v", Path: "/data"}, {Volume: "v", Path: "/workspace", ReadOnly: true}}) {
		t.Errorf("%+v", p)
	}
}

func TestParseRefuses(t *testing.T) {
	const member = `image:"i" group:"g" `
	for text, want := range map[string]string{
		`group:"a/b"`:            "spec.group",
		`aliases:"db"`:           "set a group",
		`hosts:"a=::1"`:          "from an image",
		`image:"i" scratch:"/a"`: "set a group",
		`group:"g" scratch:"/a"`: "from an image",
		`hostname:"` + strings.Repeat("a", 65) + `"`:     "1 to 64",
		member + `aliases:""`:                            "spec.aliases",
		member + `aliases:"127.0.0.2"`:                   "is an address",
		member + `hosts:"a:127.0.0.1"`:                   "NAME=ADDRESS",
		member + `hosts:"a=::1%\nb"`:                     "NAME=ADDRESS",
		member + `hosts:"a\nb=::1"`:                      "not a name",
		member + `scratch:"..:/a"`:                       "not a name",
		member + `scratch:"/host:/a"`:                    "not a name",
		member + `scratch:"a"`:                           "not a mount",
		member + `scratch:"v:/a:z"`:                      "not a mount",
		member + `scratch:"/a/.."`:                       "instance's /;",
		member + `scratch:"/a/../proc/1"`:                "instance's /proc",
		member + `scratch:"/.skerry"`:                    "instance's /.skerry",
		member + `scratch:"/workspace/a" workspace:true`: "instance's /workspace",
		member + `scratch:["a:/a", "b:/a/"]`:             "overlaps",
		member + `scratch:["/a/b", "a:/a:ro"]`:           "overlaps",
	} {
		spec := &skerryv1.InstanceSpec{}
		if err := prototext.Unmarshal([]byte(text), spec); err != nil {
			t.Fatal(err)
		}
		if _, err := Parse(spec); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%s: got %v, want %q", text, err, want)
		}
	}
}
