package member

import (
	"errors"
	"fmt"
	"slices"
)

const lostVolumeDocs = "see docs/operate/kubernetes.md#a-volume-is-lost"

// volume is what a pod knows of a coordinator's volume.
type volume int

const (
	// volumeAbsent has no claim, and no pod is wanted for it.
	volumeAbsent volume = iota
	// volumeUnmounted has a claim, but no pod is wanted for it.
	volumeUnmounted
	// volumeSilent belongs to a wanted pod that does not respond.
	volumeSilent
	volumeEmpty
	// volumeUsed has a cluster's data, which may be set aside.
	volumeUsed
)

// entry is how a pod without a certificate gets one.
type entry int

const (
	entryWait entry = iota
	entryJoin
	entryCreate
)

// situation is what a pod without a certificate knows of its release.
type situation struct {
	ordinal, wanted int
	// cluster is the id in the release's Secrets, or "" if they are empty.
	cluster string
	// volumes are indexed by ordinal, and include the pod's own.
	volumes []volume
}

// decide returns an error, which says why, only with entryWait.
func (s situation) decide() (entry, error) {
	others := slices.Clone(s.volumes)
	if s.ordinal < len(others) {
		others[s.ordinal] = volumeAbsent
	}
	silent, unmounted := slices.Index(others, volumeSilent), slices.Index(others, volumeUnmounted)
	switch {
	case s.ordinal >= s.wanted:
		return entryWait, errors.New("the StatefulSet does not want this pod, or cannot be read")
	case slices.Contains(others, volumeUsed):
		return entryJoin, nil
	case unmounted >= 0:
		return entryWait, fmt.Errorf("this pod has no cluster, but the volume of coordinator %d may have one; set coordinators.replicas=%d, or %s", unmounted, len(s.volumes), lostVolumeDocs)
	case s.cluster != "":
		return entryWait, fmt.Errorf("this release has the cluster %s, but neither this pod nor another that responds has its data; %s", s.cluster, lostVolumeDocs)
	case silent >= 0:
		return entryWait, fmt.Errorf("it waits for coordinator %d, whose volume may have a cluster", silent)
	case s.ordinal != 0:
		return entryWait, errors.New("it waits for coordinator 0 to create the cluster")
	case s.volumes[0] == volumeUsed:
		return entryWait, errors.New("this pod was removed from a cluster, and no other has that cluster's data; " + lostVolumeDocs)
	}
	return entryCreate, nil
}
