package tmpfs

import "testing"

func TestParse(t *testing.T) {
	for text, want := range map[string]string{
		"":                              "uid=0,gid=0",
		"rw,noexec,nosuid,size=65536k":  "uid=0,gid=0,size=67108864",
		"size=1G,mode=1770,uid=5,gid=6": "uid=5,gid=6,mode=1770,size=1073741824",
		"size=1m,size=20%,nr_inodes=2k": "uid=0,gid=0,size=20%,nr_inodes=2048",
		"mode=0":                        "uid=0,gid=0,mode=0",
		"size=9999999999t":              "", "mode=888": "", "size=-1": "", "bind": "", "exec=1": "",
	} {
		o, err := Parse(text)
		if (err != nil) != (want == "") || err == nil && o.Data() != want {
			t.Errorf("%q gives %q, %v; want %q", text, o.Data(), err, want)
		}
	}
}

func FuzzParse(f *testing.F) {
	f.Add("exec,size=1g,mode=700,uid=3")
	f.Fuzz(func(t *testing.T, text string) {
		o, err := Parse(text)
		if err != nil {
			return
		}
		o.Limit(1 << 20)
		again, err := Parse(o.Data())
		if err != nil || again.Data() != o.Data() || again.Bytes == 0 || again.Bytes > 1<<20 {
			t.Errorf("%q gives %q, and then %q, %v", text, o.Data(), again.Data(), err)
		}
	})
}
