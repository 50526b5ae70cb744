package vendors

import (
	"fmt"
	"strings"
	"testing"

	"github.com/moby/moby/api/types/container"
)

// describe takes device paths, variables, "gpus" for --gpus 2, "cuda" for such an image, and a runtime.
func describe(words string) string {
	h, own, image := &container.HostConfig{}, map[string]string{}, map[string]string{}
	for word := range strings.FieldsSeq(words) {
		switch name, value, isVariable := strings.Cut(word, "="); {
		case isVariable:
			own[name+"_VISIBLE_DEVICES"] = value
		case word[0] == '/':
			h.Devices = append(h.Devices, container.DeviceMapping{PathOnHost: word})
		case word == "gpus":
			h.DeviceRequests = []container.DeviceRequest{{Count: 2}}
		case word == "cuda":
			image["NVIDIA_VISIBLE_DEVICES"] = all
		default:
			h.Runtime = word
		}
	}
	r, err := Parse(h, own, image)
	if err != nil {
		return err.Error()
	}
	return fmt.Sprint(r)
}

func TestParse(t *testing.T) {
	const none = "{0  []}"
	for words, want := range map[string]string{
		"/dev/davinci4 /dev/davinci_manager /dev/devmm_svm /dev/hisi_hdc": "{1 ascend []}",
		"/dev/nvidia0 /dev/nvidia3 /dev/nvidiactl /dev/nvidia-uvm":        "{2 nvidia []}",

		"/dev/davinci1 ASCEND=0,1": "{2 ascend []}",
		"/dev/nvidia1 NVIDIA=all":  "{1 nvidia []}",
		"ASCEND=0-2,2,4":           "{4 ascend []}",
		"ASCEND=Ascend910-0":       "{1 ascend []}",
		"NVIDIA=GPU-a1,GPU-b2":     "{2 nvidia []}",
		"NVIDIA=all":               "{1 nvidia [A request for all",
		"cuda nvidia":              "{1 nvidia [A request for all",
		"cuda NVIDIA=0":            "{1 nvidia []}",
		"cuda /dev/davinci0":       "{1 ascend []}",
		"gpus NVIDIA=0-7":          "{2  []}",
		"cuda":                     none,
		"cuda NVIDIA=all":          none,
		"runc ASCEND=0":            none,
		"NVIDIA=void ASCEND=":      none,
		"ASCEND_RT=0 CUDA=0":       none,
		"/dev/davinci_manager":     "{0  [The container names no chip",
		"/dev/davinci0/../fuse":    "--device /dev/fuse",
		"/dev/davinci0 NVIDIA=0":   "two vendors",
		"ASCEND=3-1":               "not a whole chip",
		"ASCEND=0-99999999999":     "not a whole chip",
		"NVIDIA=0:1":               "not a whole chip",
	} {
		if got := describe(words); !strings.Contains(got, want) {
			t.Errorf("%s: got %s, want %s", words, got, want)
		}
	}
}

func TestIsDriverFile(t *testing.T) {
	for name, want := range map[string]bool{
		"/usr/local/Ascend/driver/lib64/": true, "/usr/local/sbin/npu-smi": true, "/usr/lib/x86_64-linux-gnu/libcuda.so.1": true,
		"/usr/local/Ascend/driver/../nnae": false, "/usr/local/dcmi2": false, "/home/ann/npu-smi": false, "/usr/lib64/libcudart.so": false, "/usr/local/sbin": false,
	} {
		if IsDriverFile(name, "") != want {
			t.Errorf("%s: want %v", name, want)
		}
	}
}

func FuzzParseList(f *testing.F) {
	f.Add("0-255,GPU-1, 7,")
	f.Fuzz(func(t *testing.T, list string) {
		for _, v := range known {
			if ids, _ := v.parseList(list); len(ids) > 256+strings.Count(list, ",") {
				t.Errorf("%d chips", len(ids))
			}
		}
	})
}
