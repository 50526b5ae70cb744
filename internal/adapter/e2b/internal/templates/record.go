package templates

import (
	"context"
	"encoding/base32"
	"encoding/json"
	"net/http"
	"strings"

	"connectrpc.com/connect"
	"github.com/google/uuid"

	"skerry.internal/internal/adapter/e2b/internal/protocol"
	"skerry.internal/internal/adapter/imagebuild"
	"skerry.internal/internal/adapter/instanceio"
	"skerry.internal/internal/api/buildrecord"
	"skerry.internal/proto/problem"
	skerryv1 "skerry.internal/proto/skerry/v1"
)

const ready = "ready"

// statuses has E2B's name for each state of a build.
var statuses = map[string]string{skerryv1.StateQueued: "waiting", skerryv1.StateRunning: "building", skerryv1.StateCompleted: ready, skerryv1.StateFailed: "error"}

// Besides settingsLabel, a build has its template's name, and a digest of its steps that identifies a repeated start.
const (
	nameLabel    = "skerry.e2b.name"
	requestLabel = "skerry.e2b.request"
)

// E2B's clients need a UUID, so they get the 128 bits of a build's id in that form.
const idPrefix = string(buildrecord.IDKind) + "_"

var idEncoding = base32.NewEncoding("0123456789abcdefghjkmnpqrstvwxyz").WithPadding(base32.NoPadding)

func recordID(build uuid.UUID) string { return idPrefix + idEncoding.EncodeToString(build[:]) }

func buildID(record string) string {
	raw, _ := idEncoding.DecodeString(strings.TrimPrefix(record, idPrefix)) // a runner made it
	id, _ := uuid.FromBytes(raw)
	return id.String()
}

// settingsOf returns what a build was registered with.
func settingsOf(b *skerryv1.Build) (s settings) {
	_ = json.Unmarshal([]byte(b.Labels[settingsLabel]), &s) // without the label, it has the defaults
	s.Build, s.Created = buildID(b.Id), b.Created.AsTime()
	return s
}

// createRecord adds a queued build, and returns E2B's id of it.
func (s *server) createRecord(ctx context.Context, n name, tags []string, own settings) (string, error) {
	text, _ := json.Marshal(own) // it has strings, numbers and times
	req := &skerryv1.CreateBuildRequest{Runner: s.cfg.Runner, Labels: map[string]string{nameLabel: string(n), settingsLabel: string(text)}}
	for _, tag := range tags {
		req.Names = append(req.Names, n.image(tag))
	}
	res, err := call(ctx, imagebuild.Records(s.api).CreateBuild, req)
	return buildID(res.GetBuild().GetId()), err
}

// readRecord returns a build, and its log if position is set. A build that has an image but no
// record is ready: its record has expired.
func (s store) readRecord(ctx context.Context, n name, build string, position *uint32) (*skerryv1.GetBuildResponse, error) {
	missing := protocol.Errorf(http.StatusNotFound, "build '%.100s' of template '%s' not found; build the template again", build, n)
	if !isBuildID(build) {
		return nil, missing
	}
	id := recordID(uuid.MustParse(build))
	res, err := call(ctx, imagebuild.Records(s.api).GetBuild, &skerryv1.GetBuildRequest{BuildId: id, Position: position})
	if res.GetBuild().GetLabels()[nameLabel] == string(n) || err != nil && !noRecord(err) {
		return res, err
	}
	image, err := s.find(ctx, n.releasedRecord(build), true)
	if err != nil {
		return nil, err
	}
	if image != nil {
		return releasedRecordOf(image).response(id, position), nil
	}
	image, err = s.find(ctx, n.image(build), true)
	if err != nil {
		return nil, err
	}
	if image == nil {
		return nil, missing
	}
	return &skerryv1.GetBuildResponse{Build: &skerryv1.Build{Id: id, State: skerryv1.StateCompleted}}, nil
}

func (s store) listRecords(ctx context.Context, n name) (all []*skerryv1.Build, _ error) {
	req := &skerryv1.ListBuildsRequest{Labels: map[string]string{nameLabel: string(n)}}
	for {
		res, err := call(ctx, imagebuild.Records(s.api).ListBuilds, req)
		if err != nil && !noRecord(err) {
			return nil, err
		}
		all = append(all, res.GetBuilds()...)
		req.PageToken = res.GetNextPageToken()
		if req.PageToken == "" {
			return all, nil
		}
	}
}

// removeRecords also stops the template's running builds, at their next update.
func (s store) removeRecords(ctx context.Context, n name) (count int, _ error) {
	all, err := s.listRecords(ctx, n)
	for _, b := range all {
		_, err := call(ctx, imagebuild.Records(s.api).DeleteBuild, &skerryv1.DeleteBuildRequest{BuildId: b.Id})
		if err != nil && !noRecord(err) {
			return 0, err
		}
	}
	return len(all), err
}

// noRecord includes a cluster that is too old to have any.
func noRecord(err error) bool {
	return connect.CodeOf(err) == connect.CodeNotFound || problem.Of(err).GetReason() == problem.Unsupported
}

// call repeats a request while a daemon is unreachable.
func call[Req, Res any](ctx context.Context, method func(context.Context, *connect.Request[Req]) (*connect.Response[Res], error), req *Req) (*Res, error) {
	res, err := instanceio.Retry(ctx, func(bool) (*connect.Response[Res], error) { return method(ctx, connect.NewRequest(req)) })
	if err != nil {
		return nil, err
	}
	return res.Msg, nil
}
