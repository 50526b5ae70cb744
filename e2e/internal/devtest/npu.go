package devtest

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"connectrpc.com/connect"

	skerryv1 "skerry.internal/proto/skerry/v1"
)

// NewNPUs is a dev with pretended chips, each probed in a real sandbox and free.
// What is wrong with them stands in files of the directory.
func NewNPUs(t *testing.T, count string) (d *Dev, state string) {
	t.Helper()
	state = t.TempDir()
	d = New(t, "SKERRY_RUNNERD_NPU_DRIVERS=fake", "SKERRY_RUNNERD_NPU_FAKE="+count, "SKERRY_RUNNERD_NPU_FAKE_STATE="+state, "SKERRY_RUNNERD_NPU_SCAN_EVERY=100ms")
	d.Eventually("all chips are free", func() bool { return !strings.Contains(d.Chips(t), "-") })
	return d, state
}

// Chips gives a letter for each chip's state: f(ree), h(eld), w(ithdrawn), d(rained), or - before that is known.
func (d *Dev) Chips(t *testing.T) string {
	t.Helper()
	res, err := d.Admin().NPU.ListDevices(t.Context(), connect.NewRequest(&skerryv1.ListDevicesRequest{}))
	if err != nil {
		t.Fatal(err)
	}
	out := ""
	for _, c := range res.Msg.Devices {
		letter := c.State[:1]
		if c.State == "reclaiming" {
			letter = "-"
		}
		out += letter
	}
	if out == "" {
		return "-"
	}
	return out
}

func (d *Dev) AwaitChips(t *testing.T, want string) {
	t.Helper()
	got := ""
	defer func() {
		if got != want {
			t.Errorf("chips are %s, want %s", got, want)
		}
	}()
	d.Eventually("chips are "+want, func() bool { got = d.Chips(t); return got == want })
	d.awaitOffered(t, strings.Count(want, "f")+strings.Count(want, "h"))
}

// awaitOffered waits until placement counts at least n chips. The coordinator
// learns of them with the runner's next load report.
func (d *Dev) awaitOffered(t *testing.T, n int) {
	t.Helper()
	d.Eventually("the coordinator counts the chips", func() bool {
		res, err := d.Admin().Runners.ListRunners(t.Context(), connect.NewRequest(&skerryv1.ListRunnersRequest{}))
		return err == nil && len(res.Msg.Runners[0].Devices) > 0 && int(res.Msg.Runners[0].Devices[0].Count) >= n
	})
}

const CopyManifest = `
id: test.copy.v1
label: Copy
description: Writes what it was told, and how.
argv: [/bin/sh, "${file:copy.sh}", "${config}", "${input:data}", "${asset:model}", "${npu:ids}"]
files: [copy.sh]
chips: {min: 1, max: 2, default: 2}
time_limit: 1m
grace: 20s
assets: [{name: model, description: the model}]
inputs: [{name: data, from: /data}]
config:
  required: true
  schema: {type: object, required: [data], properties: {data: {type: string}, wait: {type: boolean}}, additionalProperties: false}
outputs: ["out/*.txt"]
output_list: out/list
`

// CopyScript reads the job's own copy of the config, so the original may change or go.
const CopyScript = `set -eu
[ ! -w "$1" ] && [ ! -w "$0" ]
mkdir -p out
trap 'echo interrupted >out/why.txt; exit 3' TERM
cat "$1" "$2" "$3" >out/all.txt
echo "chips $4 of $FAKE_VISIBLE_DEVICES"
if grep -q '"wait": *true' "$1"; then
	while [ ! -e stop ]; do sleep 0.02; done
fi
printf 'out/all.txt\nout/absent\n/etc/passwd\n' >out/list
if grep -q flood "$2"; then
	yes out/absent | head -c 2000000 >>out/list
	head -c 2000000 /dev/zero | tr '\0' x >>out/list
fi
`

// NewWorkloads is a dev with chips and a manifest of an operator's.
func NewWorkloads(t *testing.T) (d *Dev, manifests string) {
	t.Helper()
	manifests = t.TempDir()
	WriteFile(t, filepath.Join(manifests, "copy.yaml"), CopyManifest)
	WriteFile(t, filepath.Join(manifests, "copy.sh"), CopyScript)
	model := WriteFile(t, filepath.Join(manifests, "model.bin"), "model\n")
	config := WriteFile(t, filepath.Join(manifests, "runner.yml.conf"), "npu: {drivers: [fake], fake: 2, workloads: "+manifests+", assets: {model: "+model+"}}\n")
	if err := os.Chmod(model, 0o644); err != nil {
		t.Fatal(err)
	}
	d = NewWith(t, []string{"--runner-config", config})
	d.AwaitChips(t, "ff")
	return d, manifests
}

func (c *Client) Submit(t *testing.T, req *skerryv1.SubmitJobRequest) *skerryv1.Job {
	t.Helper()
	res, err := c.NPU.SubmitJob(t.Context(), connect.NewRequest(req))
	if err != nil {
		t.Fatal(err)
	}
	return res.Msg.Job
}
