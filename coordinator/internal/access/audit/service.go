package audit

import (
	"cmp"
	"context"
	"encoding/base64"
	"encoding/json"
	"fmt"
	"maps"
	"slices"
	"strings"
	"sync"
	"time"

	"connectrpc.com/connect"
	"google.golang.org/protobuf/proto"

	"skerry.internal/coordinator/internal/base/rpcerr"
	"skerry.internal/coordinator/internal/base/statestore"
	"skerry.internal/proto/problem"
	skerryv1 "skerry.internal/proto/skerry/v1"
	rpc "skerry.internal/proto/skerry/v1/skerryv1connect"
)

const (
	defaultLimit, maxLimit = 50, 1000
	maxAnchors             = 1000
	// How long the leader waits for another coordinator.
	listWait, verifyWait = 10 * time.Second, 2 * time.Minute
)

// Service implements skerry.v1.AuditService and skerry.v1.MemberAuditService.
type Service struct {
	Store statestore.Store
	Logs  *Logs
	// Peers reaches the other coordinators.
	Peers connect.HTTPClient
	Name  string
}

// ReadMemberAudit implements MemberAuditServiceHandler.
func (s *Service) ReadMemberAudit(ctx context.Context, req *connect.Request[skerryv1.ReadMemberAuditRequest]) (*connect.Response[skerryv1.ReadMemberAuditResponse], error) {
	out := &skerryv1.ReadMemberAuditResponse{}
	for _, log := range s.Logs.all() {
		records, err := log.read(ctx, req.Msg.GetFilter(), req.Msg.GetBefore()[log.source])
		if err != nil {
			return nil, err
		}
		for _, r := range records { // page tokens rely on these, even in a copied file
			r.Coordinator, r.Log = s.Name, log.writer.name
		}
		out.Records = append(out.Records, records...)
	}
	return connect.NewResponse(out), nil
}

// VerifyMemberAudit implements MemberAuditServiceHandler.
func (s *Service) VerifyMemberAudit(ctx context.Context, req *connect.Request[skerryv1.VerifyMemberAuditRequest]) (*connect.Response[skerryv1.VerifyMemberAuditResponse], error) {
	out := &skerryv1.VerifyMemberAuditResponse{}
	for _, log := range s.Logs.all() {
		status, err := log.verify(ctx, req.Msg.GetAnchors())
		if err != nil {
			return nil, err
		}
		out.Logs = append(out.Logs, status)
	}
	return connect.NewResponse(out), nil
}

// askMembers calls every coordinator concurrently, and names those that do not respond.
func askMembers[Req, Res any](ctx context.Context, s *Service, wait time.Duration, req *Req,
	method func(rpc.MemberAuditServiceClient, context.Context, *connect.Request[Req]) (*connect.Response[Res], error)) (responses []*Res, missing []string) {
	ctx, cancel := context.WithTimeout(ctx, wait)
	defer cancel()
	members := map[string]rpc.MemberAuditServiceClient{s.Name: s}
	for _, m := range s.Store.Read().Members() {
		if m.GetName() != s.Name {
			members[m.GetName()] = rpc.NewMemberAuditServiceClient(s.Peers, m.GetEndpoint())
		}
	}
	names := slices.Sorted(maps.Keys(members))
	results := make([]*connect.Response[Res], len(names))
	var asking sync.WaitGroup
	for i, name := range names {
		asking.Go(func() { results[i], _ = method(members[name], ctx, connect.NewRequest(req)) })
	}
	asking.Wait()
	for i, res := range results {
		if res == nil {
			missing = append(missing, names[i])
			continue
		}
		responses = append(responses, res.Msg)
	}
	return responses, missing
}

// ListAuditRecords implements AuditServiceHandler. The page token has a position for
// each log, so paging does not depend on clocks.
func (s *Service) ListAuditRecords(ctx context.Context, req *connect.Request[skerryv1.ListAuditRecordsRequest]) (*connect.Response[skerryv1.ListAuditRecordsResponse], error) {
	ask, err := memberRequest(req.Msg)
	if err != nil {
		return nil, err
	}
	limit := int(ask.Filter.Limit)
	ask.Filter.Limit++ // shows whether there is another page
	pages, missing := askMembers(ctx, s, listWait, ask, rpc.MemberAuditServiceClient.ReadMemberAudit)
	bySource := map[string][]*skerryv1.AuditRecord{}
	for _, page := range pages {
		for _, r := range page.GetRecords() {
			source := r.GetCoordinator() + "/" + r.GetLog()
			bySource[source] = append(bySource[source], r)
		}
	}
	out := &skerryv1.ListAuditRecordsResponse{UnreachableCoordinators: missing}
	for source, records := range bySource {
		ask.Before[source] = records[0].GetSeq() + 1
	}
	for len(out.Records) < limit && len(bySource) > 0 {
		source, r := takeNewest(bySource)
		out.Records, ask.Before[source] = append(out.Records, r), r.GetSeq()
	}
	if len(bySource) > 0 {
		token, _ := json.Marshal(ask.Before) // numbers by string cannot fail
		out.NextPageToken = base64.RawURLEncoding.EncodeToString(token)
	}
	return connect.NewResponse(out), nil
}

// takeNewest removes the newest of the logs' first records.
func takeNewest(bySource map[string][]*skerryv1.AuditRecord) (string, *skerryv1.AuditRecord) {
	source := slices.MaxFunc(slices.Sorted(maps.Keys(bySource)), func(a, b string) int {
		return bySource[a][0].GetTime().AsTime().Compare(bySource[b][0].GetTime().AsTime())
	})
	r := bySource[source][0]
	if bySource[source] = bySource[source][1:]; len(bySource[source]) == 0 {
		delete(bySource, source)
	}
	return source, r
}

func memberRequest(req *skerryv1.ListAuditRecordsRequest) (*skerryv1.ReadMemberAuditRequest, error) {
	switch {
	case req.GetLimit() > maxLimit:
		return nil, problem.Limit("limit", "1000 records", "request fewer and use nextPageToken")
	case !slices.Contains([]string{"", resultOK, resultRefused, resultFailed, resultStarted}, req.GetResult()):
		return nil, problem.Invalid("result", "use ok, refused, failed or started", "%.64q is not a result", req.GetResult())
	case req.GetAction() != "" && !knownAction(req.GetAction()):
		return nil, problem.Invalid("action", "use the full name of an RPC from docs/reference/rpc.md", "%.64q is not an action", req.GetAction())
	case req.GetSince() != nil && req.GetUntil() != nil && req.GetUntil().AsTime().Before(req.GetSince().AsTime()):
		return nil, problem.Invalid("until", "choose a later time", "is before since")
	}
	ask := &skerryv1.ReadMemberAuditRequest{Filter: proto.CloneOf(req), Before: map[string]uint64{}}
	ask.Filter.Limit, ask.Filter.PageToken = cmp.Or(req.GetLimit(), defaultLimit), ""
	if req.GetPageToken() != "" {
		token, err := base64.RawURLEncoding.DecodeString(req.GetPageToken())
		if err != nil || json.Unmarshal(token, &ask.Before) != nil || ask.Before == nil {
			return nil, rpcerr.BadPageToken()
		}
	}
	return ask, nil
}

// VerifyAudit implements AuditServiceHandler.
func (s *Service) VerifyAudit(ctx context.Context, req *connect.Request[skerryv1.VerifyAuditRequest]) (*connect.Response[skerryv1.VerifyAuditResponse], error) {
	if err := s.checkAnchors(req.Msg.GetAnchors()); err != nil {
		return nil, err
	}
	results, missing := askMembers(ctx, s, verifyWait, &skerryv1.VerifyMemberAuditRequest{Anchors: req.Msg.GetAnchors()}, rpc.MemberAuditServiceClient.VerifyMemberAudit)
	out := &skerryv1.VerifyAuditResponse{UnreachableCoordinators: missing, Intact: len(missing) == 0}
	for _, result := range results {
		for _, log := range result.GetLogs() {
			out.Logs, out.Intact = append(out.Logs, log), out.Intact && len(log.GetProblems()) == 0
		}
	}
	return connect.NewResponse(out), nil
}

// checkAnchors refuses an anchor that no log would check.
func (s *Service) checkAnchors(anchors []string) error {
	if len(anchors) > maxAnchors {
		return problem.Limit("anchors", "1000 anchors", "pass only the latest anchor of each log")
	}
	for i, text := range anchors {
		source, _, ok := parseAnchor(text)
		name, log, _ := strings.Cut(source, "/")
		member := s.Store.Read().Member(name)
		known := slices.ContainsFunc(s.Logs.all(), func(l *chainLog) bool { return l.writer.name == log })
		if !ok || !known || name != s.Name && (member == nil || member.GetRemoved() != nil) {
			return problem.Invalid(fmt.Sprintf("anchors[%d]", i), "use an anchor from an earlier verification", "is not an anchor of a current coordinator's log")
		}
	}
	return nil
}
