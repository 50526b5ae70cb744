package gres

import (
	"fmt"
	"slices"
	"strings"
	"testing"

	"skerry.internal/npu"
)

func TestSelect(t *testing.T) {
	var gpus, npus []npu.Device
	for i, minor := range []int{2, 3, 0, 1} {
		gpus = append(gpus, npu.Device{ID: npu.DeviceID(fmt.Sprint("nvidia", minor)), Kind: "nvidia", Logic: npu.LogicID(minor), Bus: fmt.Sprint("0000:0", i)})
		npus = append(npus, npu.Device{ID: npu.DeviceID(fmt.Sprint("ascend", i+4)), Kind: "ascend", Logic: npu.LogicID(i), Physical: npu.PhysicalID(i + 4), Bus: fmt.Sprint("0000:1", minor)})
	}
	npu.Sort(gpus)
	both := slices.Concat(gpus, npus)
	for name, c := range map[string]struct {
		host              []npu.Device
		count             int
		env, cgroup, want string
	}{
		"GPUs count in bus order":         {gpus, 2, "SLURM_JOB_GPUS=0,3", "", "[nvidia1 nvidia2]"},
		"a cgroup renumbers":              {gpus, 1, "CUDA_VISIBLE_DEVICES=0", "nvidia1", "[nvidia1]"},
		"a cgroup overrules the order":    {gpus, 1, "SLURM_JOB_GPUS=1", "nvidia1", "[nvidia1]"},
		"an exclusive job":                {gpus, 1, "SLURM_JOB_GPUS=0,1,2,3", "", "[nvidia0 nvidia1 nvidia2 nvidia3]"},
		"a GRES without files":            {gpus, 1, "CUDA_VISIBLE_DEVICES=NoDevFiles", "", "selects 0"},
		"logical ids":                     {npus, 2, "ASCEND_RT_VISIBLE_DEVICES=1,2", "", "[ascend5 ascend6]"},
		"Volcano's names":                 {npus, 2, "ASCEND_VISIBLE_DEVICES=Ascend910-6,Ascend910-7", "", "[ascend6 ascend7]"},
		"Volcano's 310P":                  {npus, 1, "ASCEND_VISIBLE_DEVICES=Ascend310P-7", "", "[ascend7]"},
		"Volcano's 950":                   {npus, 2, "ASCEND_VISIBLE_DEVICES=npu-4,npu-7", "", "[ascend4 ascend7]"},
		"a privileged pod without a list": {npus, 2, "KUBERNETES_SERVICE_HOST=k", "", "devices.fromAnnotation"},
		"a virtual chip":                  {npus, 1, "KUBERNETES_SERVICE_HOST=k ASCEND_VISIBLE_DEVICES=Ascend910-2c-100-4", "", "request whole chips"},
		"a pod without the driver":        {nil, 1, "KUBERNETES_SERVICE_HOST=k", "", "runtimeClassName"},
		"physical ids":                    {npus, 2, "ASCEND_VISIBLE_DEVICES=6-7 ASCEND_RT_VISIBLE_DEVICES=0,1", "", "[ascend6 ascend7]"},
		"NPUs declared as GPUs":           {npus, 1, "SLURM_JOB_GPUS=3", "", "[ascend7]"},
		"a cgroup alone":                  {npus, 2, "", "ascend4 ascend7", "[ascend4 ascend7]"},
		"a whole node":                    {npus, 4, "", "", "[ascend4 ascend5 ascend6 ascend7]"},
		"nothing identifies them":         {npus, 2, "", "", "cannot tell which 2"},
		"a profile lists all":             {npus, 2, "ASCEND_RT_VISIBLE_DEVICES=0-3", "", "selects 4"},
		"fewer than promised":             {npus, 4, "ASCEND_RT_VISIBLE_DEVICES=0", "", "selects 1"},
		"a listed device is denied":       {npus, 1, "ASCEND_RT_VISIBLE_DEVICES=0", "ascend5 ascend6", "selects 0"},
		"GPUs do not select NPUs":         {both, 1, "SLURM_JOB_GPUS=0", "", "[nvidia2]"},
		"two kinds and nothing to choose": {both, 8, "", "", "cannot tell"},
		"no devices":                      {nil, 1, "SLURM_JOB_GPUS=0", "", "the node's 0"},
	} {
		env := map[string]string{}
		for entry := range strings.FieldsSeq(c.env) {
			key, value, _ := strings.Cut(entry, "=")
			env[key] = value
		}
		job := Job{Count: c.count, Getenv: func(key string) string { return env[key] },
			Usable: func(d npu.Device) bool { return c.cgroup == "" || strings.Contains(c.cgroup, string(d.ID)) }}
		if got := fmt.Sprint(job.Select(c.host)); !strings.Contains(got, c.want) {
			t.Errorf("%s: got %s, want %s", name, got, c.want)
		}
	}
}

func FuzzParseList(f *testing.F) {
	for _, seed := range []string{"0", "0,2-3", "3-1", "-1", "NoDevFiles", "0-99999999"} {
		f.Add(seed)
	}
	f.Fuzz(func(t *testing.T, text string) {
		numbers := parseList(text)
		if again := parseList(strings.ReplaceAll(strings.Trim(fmt.Sprint(numbers), "[]"), " ", ",")); !slices.Equal(numbers, again) || len(numbers) > 1024 {
			t.Errorf("%q gives %v, then %v", text, numbers, again)
		}
	})
}
