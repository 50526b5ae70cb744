package member

import (
	"context"
	"encoding/json"
	"errors"
	"os"
	"path/filepath"
	"time"

	"skerry.internal/internal/base/endpoint"
	"skerry.internal/proto/identity"
)

// asideInfix is followed by a time in the name of a data directory that was set aside.
const asideInfix = ".removed-"

// errEmptyVolume is a protocol: other pods compare a failed probe with its text.
var errEmptyVolume = errors.New("this pod's volume is empty")

func (p *Pod) certificateFile() string { return filepath.Join(p.DataDir, "tls", "identity.pem") }

func (p *Pod) hasCertificate() bool {
	_, err := os.Stat(p.certificateFile())
	return !errors.Is(err, os.ErrNotExist)
}

// volumeIsEmpty reports whether the volume has never belonged to a cluster.
func (p *Pod) volumeIsEmpty() bool {
	if p.hasCertificate() {
		return false
	}
	aside, err := filepath.Glob(p.DataDir + asideInfix + "*")
	return err == nil && len(aside) == 0
}

// volumeCluster returns the id of the cluster that the volume belongs to.
func (p *Pod) volumeCluster() (string, error) {
	text, err := os.ReadFile(p.certificateFile())
	if err != nil {
		return "", err
	}
	certificates, err := identity.ParseCertificates(text)
	if err != nil {
		return "", err
	}
	peer, err := identity.PeerOfCertificate(certificates[0])
	return peer.Cluster, err
}

// volumeMembers returns how many members the coordinator last knew of, or 0.
func (p *Pod) volumeMembers() int {
	var endpoints []string
	text, _ := os.ReadFile(filepath.Join(p.DataDir, endpoint.MembersFile))
	_ = json.Unmarshal(text, &endpoints)
	return len(endpoints)
}

// setAside renames the data directory of a coordinator that is no longer a member. It has that coordinator's audit log.
func (p *Pod) setAside(ctx context.Context) error {
	aside := p.DataDir + asideInfix + time.Now().UTC().Format("20060102T150405Z")
	p.Log.InfoContext(ctx, "this pod sets its data aside, and joins again when it is wanted", "directory", aside)
	return os.Rename(p.DataDir, aside)
}
