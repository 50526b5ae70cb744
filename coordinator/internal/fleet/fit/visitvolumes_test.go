package fit

import (
	"strings"
	"testing"

	"skerry.internal/internal/api/visit"
	skerryv1 "skerry.internal/proto/skerry/v1"
)

func TestVolumesOfACommandThatItsHomeCannotRun(t *testing.T) {
	const disk, user = "shared_id", "another UID"
	own := func(runner string, writable bool) visit.Volume {
		return visit.Volume{Storage: runner, Daemon: "root", Writable: writable}
	}
	shared := func(writable bool) visit.Volume {
		return visit.Volume{Storage: "nfs", Daemon: "root", Shared: true, Writable: writable}
	}
	host := func(v visit.Volume, more ...string) *Host {
		content := map[string]string{visit.VolumePrefix + "v": v.Content()}
		for _, key := range more {
			content[key] = "set"
		}
		return &Host{Scheduling: &skerryv1.SchedulingReport{Settings: &skerryv1.SettingsReport{Content: content}}}
	}
	for name, c := range map[string]struct {
		a, b *Host
		// The refusals without a selector, and with one that excludes a.
		plain, selected string
	}{
		"shared":                          {host(shared(true)), host(shared(false)), "", ""},
		"two read-only disks":             {host(own("a", false)), host(own("b", false)), "", ""},
		"two writable disks":              {host(own("a", true)), host(own("b", true)), disk, ""},
		"writable only there":             {host(own("a", false)), host(own("b", true)), disk, ""},
		"shared by only one":              {host(shared(true)), host(own("b", true)), disk, ""},
		"a project's user":                {host(shared(false)), host(shared(true), "projects.lab"), user, user},
		"other UIDs":                      {host(shared(false)), host(shared(false), visit.OwnersKey), user, user},
		"other UIDs that it does not use": {host(shared(true), "projects.lab"), host(shared(true), "projects.lab", visit.OwnersKey), "", ""},
		"other UIDs on other disks":       {host(own("a", false)), host(own("b", false), visit.OwnersKey), "", ""},
	} {
		for selector, want := range map[string]string{"": c.plain, "chip=910b": c.selected} {
			held := &skerryv1.Held{Project: "lab", Volumes: []string{"v"}, Selector: strings.Fields(selector)}
			w := WorkOf(held, nil)
			w.Command, w.Home = CommandOf(held), c.a
			againstHome := otherVolumes(c.b, w)
			w.Home = &Host{}
			for _, got := range []string{againstHome, AmbiguousVolumes([]*Host{c.b, c.a}, nil, w).Message} {
				if (got == "") != (want == "") || !strings.Contains(got, want) {
					t.Errorf("%s, selector %q: got %q, want %q", name, selector, got, want)
				}
			}
		}
	}
}

func TestAGangGetsEitherASharedVolumeOrADiskOnEachNode(t *testing.T) {
	for storages, isAmbiguous := range map[string]bool{"a b c": false, "nfs nfs nfs": false, "a nfs nfs": true, "nfs nfs a": true} {
		var able []*Host
		for storage := range strings.FieldsSeq(storages) {
			volume := visit.Volume{Storage: storage, Daemon: "root", Shared: storage == "nfs", Writable: true}
			report := &skerryv1.SettingsReport{Content: map[string]string{visit.VolumePrefix + "v": volume.Content()}}
			able = append(able, &Host{Scheduling: &skerryv1.SchedulingReport{Settings: report}})
		}
		held := &skerryv1.Held{Volumes: []string{"v"}, Nodes: 2}
		w := WorkOf(held, nil)
		w.Command = CommandOf(held)
		for up := 1; up <= len(able); up++ { // the others are down, or lack the chips
			if why := AmbiguousVolumes(able[:up], able[up:], w).Message; strings.Contains(why, "volumes.v.shared_id") != isAmbiguous {
				t.Errorf("%s with %d able: got %q", storages, up, why)
			}
		}
	}
}
