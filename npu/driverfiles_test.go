package npu

import (
	"errors"
	"reflect"
	"testing"
)

// filesDriver gives each device a mount, a directory and a variable of its own, besides the shared ones.
type filesDriver struct {
	Driver
	dir string
}

func (f filesDriver) Needs(devices []Device) (Needs, error) {
	id := string(devices[0].ID)
	if devices[0].Fault != nil {
		return Needs{}, devices[0].Fault
	}
	kind := "/" + devices[0].Kind
	return Needs{
		Nodes: []Node{{"/dev/null", "/dev/control"}}, Groups: []int{1000}, PCIDevices: []string{id},
		Mounts: []Mount{{f.dir, kind}, {f.dir, "/" + id}, {"/dev/null", "/special"}},
		Env:    map[string]string{"X_VISIBLE_DEVICES": "0", "ID": id, "KIT": kind},
		Paths:  map[string][]string{"PATH": {kind, "/" + id}},
	}, nil
}

func TestDriverFilesGiveNoDevice(t *testing.T) {
	dir, lost := t.TempDir(), Faultf(ReasonNoNode, "lost")
	k := &Keeper{drivers: map[string]Driver{"files": filesDriver{dir: dir}}, chips: map[DeviceID]*chip{}}
	for _, d := range []Device{{ID: "a0", Kind: "a", Fault: lost}, {ID: "a1", Kind: "a"}, {ID: "a2", Kind: "a"}, {ID: "b0", Kind: "b"}, {ID: "b1", Kind: "b"}, {ID: "c0", Kind: "c", Fault: lost}} {
		k.chips[d.ID] = &chip{driver: "files", device: d}
	}
	for kind, want := range map[string]Needs{
		"b": {Mounts: []Mount{{dir, "/b"}}, Env: map[string]string{"KIT": "/b"}, Paths: map[string][]string{"PATH": {"/b"}}},
		"":  {Mounts: []Mount{{dir, "/a"}, {dir, "/b"}}, Env: map[string]string{"KIT": "/a"}, Paths: map[string][]string{"PATH": {"/a", "/b"}}},
	} {
		want.Defaults = map[string]string{}
		want.InImage = new(want)
		if got, err := k.DriverFiles(kind); err != nil || !reflect.DeepEqual(got, want) {
			t.Errorf("%q: got %+v, %v", kind, got, err)
		}
	}
	if _, err := k.DriverFiles("c"); !errors.Is(err, lost) {
		t.Errorf("a kind without nodes: %v", err)
	}
	if _, err := k.DriverFiles("d"); err == nil {
		t.Error("an unknown kind has files")
	}
}
