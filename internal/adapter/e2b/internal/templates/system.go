package templates

import (
	"context"
	"crypto/sha256"
	_ "embed" // the script
	"fmt"
	"strings"

	"skerry.internal/internal/adapter/e2b/internal/protocol"
	"skerry.internal/internal/adapter/imagebuild"
	"skerry.internal/internal/adapter/instanceio"
)

//go:embed system.sh
var systemScript string

// missingLabel holds the result of missingPackages.
const missingLabel = "skerry.e2b.missing"

// runSystem calls a function of system.sh.
func runSystem(ctx context.Context, s *imagebuild.Stage, call ...string) error {
	return s.Run(ctx, imagebuild.Command{Argv: append([]string{"/bin/sh", imagebuild.ScriptPath}, call...), Script: systemScript, User: "root", Dir: "/", Offline: true})
}

// provision prepares the base image for the steps.
func (j *job) provision(ctx context.Context, s stage, image string) (err error) {
	if err := runSystem(ctx, s.Stage, "provision", protocol.KeepPathFile, protocol.KeepPath); err != nil {
		return err
	}
	j.missing, err = j.server.missingPackages(ctx, image)
	if len(j.missing) > 0 {
		j.record.Warn("E2B installs these packages, but Skerry does not, and the base image lacks them: " + strings.Join(j.missing, ", ") + "; install those that you need in a step")
	}
	return err
}

// missingPackages returns the packages that E2B would add to a stored image. A cached step has no output, so a label caches the list.
func (s *server) missingPackages(ctx context.Context, image string) ([]string, error) {
	var output imagebuild.Log
	b := s.builder(&output)
	b.NoCache = true
	base, err := b.Find(ctx, image)
	if base == nil {
		return nil, err
	}
	name := fmt.Sprintf("%s%.20x", instanceio.CachePrefix, sha256.Sum256([]byte(base.Id+systemScript)))
	if known, err := b.Find(ctx, name); known != nil || err != nil {
		return label[[]string](known, missingLabel), err
	}
	probe, err := b.From(ctx, base.Id)
	if err != nil {
		return nil, err
	}
	if err := runSystem(ctx, probe, "missing"); err != nil {
		return nil, err
	}
	var missing []string
	for _, line := range output.Lines() {
		if names, ok := strings.CutPrefix(line.Text, "missing:"); ok {
			missing = strings.Fields(names)
		}
	}
	setLabel(probe.Config, missingLabel, missing)
	_, err = probe.Cache(ctx, name)
	return missing, err
}

// failure adds the end of the log to a step's error, because Harbor and Inspect show only the error.
func (j *job) failure(title string, err error) error {
	lines := j.record.Lines()
	last := lines[len(lines)-1].Text // each step logs its title
	if strings.HasSuffix(last, "not found") && len(j.missing) > 0 {
		last += "; unlike E2B, Skerry does not install " + strings.Join(j.missing, ", ")
	}
	return fmt.Errorf("%.300s: %s; the log ends with: %s", title, protocol.Describe(err).Message, last)
}
