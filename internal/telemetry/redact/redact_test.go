package redact

import (
	"strings"
	"testing"
	"unicode/utf8"
)

func siteRedactor() *Redactor {
	r := &Redactor{}
	for _, name := range []string{"gpu07.hpc.uni.example", "https://head:7443", "anna", "root", "", "10.0.0.1:7443", "[::1]:7443"} {
		r.Name(name)
	}
	r.Variable("OBS_ACCESS_KEY", "s3cr3t+value")
	r.Variable("ASCEND_HOME_PATH", "/usr/local/Ascend")
	return r
}

func TestRedactor(t *testing.T) {
	for text, want := range map[string]string{
		"gpu07:4211:4211 [0] NCCL WARN on GPU07 gpu07":   "[hidden]:4211:4211 [0] NCCL WARN on [hidden] [hidden]",
		"login2.hpc.uni.example, head":                   "[hidden], [hidden]",
		"resolve mirror.corp.cn: no such host":           "resolve [hidden]: no such host",
		"/scratch/anna/env /home/bob/x.py":               "/scratch/[hidden]/env /home/[hidden]/x.py",
		"key s3cr3t+value":                               "key [hidden]",
		"from 192.168.4.7:80 and fe80::1c2:3ff.":         "from [hidden]:80 and [hidden].",
		"GET https://bob:pw@proxy/t/abc failed":          "GET https://[hidden] failed",
		"GPU-a6d5342f-d3d5-a14a-24d0-e92cad8530e8":       "GPU-[hidden]",
		"<serial>1324</serial> 0c:42:a1:00:11:22":        "<serial>[hidden]</serial> [hidden]",
		"Conda-gpu07.hpc.uni.example for bob@uni.edu ok": "[hidden] for [hidden] ok",
	} {
		if got := siteRedactor().Text(text); got != want {
			t.Errorf("got %q, want %q", got, want)
		}
	}
	if got := siteRedactor().Text("HF_TOKEN=abcdef123456"); strings.Contains(got, "abcdef") {
		t.Error(got)
	}
	for _, text := range []string{
		`npu-smi 23.0.2.1, "version": "2.1.0.4", libcuda.so.550.90.07, libcudnn.so.8.9.2.26`, "bus 0000:c1:00.0 at 12:30:45 on 127.0.0.1",
		"/usr/local/Ascend/driver ahead of /root", "c10d::Store torch.distributed.net_util", "nvidia.com/gpu=0",
	} {
		if got := siteRedactor().Text(text); got != text {
			t.Errorf("%q became %q", text, got)
		}
	}
}

func FuzzRedactor(f *testing.F) {
	f.Add("on gpu07 ", "a.b.c")
	f.Add("\xff", "(\xff.[.*")
	f.Fuzz(func(t *testing.T, text, name string) {
		r := siteRedactor()
		r.Name(name)
		if got := r.Text(text + " s3cr3t+value"); strings.Contains(got, "s3cr3t+value") || !utf8.ValidString(got) {
			t.Errorf("%q", got)
		}
	})
}
