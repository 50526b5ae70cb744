package main

import (
	"strings"
	"testing"
)

//skerry:test needs=helm
func TestChartAddsWhatAscendsRuntimeLeavesOut(t *testing.T) {
	const both = "/usr/local/Ascend/driver /etc/hccn.conf"
	for runners, want := range map[string]struct{ hostPaths, scheduler string }{
		"devices: {count: 0, fromAnnotation: true}":                             {},
		"devices: {count: 8}":                                                   {both, ""},
		"devices: {count: 2, fromAnnotation: true}":                             {both, "volcano"},
		"devices: {count: 2, fromAnnotation: true}, schedulerName: own":         {both, "own"},
		"devices: {count: 8, mountDriver: false}":                               {},
		"devices: {count: 8}, privileged: false":                                {},
		"devices: {count: 8, resource: nvidia.com/gpu}":                         {},
		"devices: {count: 8, hostPaths: [/etc/hccn.conf, /usr/local/Ascend/]}":  {"/etc/hccn.conf /usr/local/Ascend/", ""},
		"devices: {count: 8}, extraVolumeMounts: [{mountPath: /etc/hccn.conf}]": {"/usr/local/Ascend/driver", ""},
	} {
		pod := render(t, "runners: {"+runners+"}")["StatefulSet/skerry-runner"].pod(t)
		var paths []string
		for _, volume := range pod.Volumes {
			if volume.HostPath != nil {
				paths = append(paths, volume.HostPath.Path)
			}
		}
		if got := strings.Join(paths, " "); got != want.hostPaths || pod.SchedulerName != want.scheduler {
			t.Errorf("%s: mounts %q with the scheduler %q, want %+v", runners, got, pod.SchedulerName, want)
		}
	}
}
