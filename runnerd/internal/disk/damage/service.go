package damage

import (
	"context"
	"math/rand/v2"

	"connectrpc.com/connect"

	"skerry.internal/cas"
	"skerry.internal/cas/peer"
	"skerry.internal/proto/problem"
	skerryv1 "skerry.internal/proto/skerry/v1"
	"skerry.internal/runnerd/transfer"
)

// Service implements RepairControlService.
type Service struct {
	Monitor   *Monitor
	Transfers *transfer.Manager
}

// ListDamage implements RepairControlService.
func (s Service) ListDamage(ctx context.Context, req *connect.Request[skerryv1.ListDamageRequest]) (*connect.Response[skerryv1.ListDamageResponse], error) {
	r, err := s.Monitor.report(ctx, req.Msg.GetSurvey())
	if err != nil {
		return nil, err
	}
	// Sampling keeps objects without a good copy from hiding the others for ever.
	var sample []cas.Ref
	for _, i := range rand.Perm(len(r.Objects))[:min(len(r.Objects), peer.MaxBatch)] {
		sample = append(sample, r.Objects[i])
	}
	return connect.NewResponse(&skerryv1.ListDamageResponse{Revision: r.revision, TotalObjects: uint64(len(r.Objects)), Objects: objects(sample), Copies: r.copies}), nil
}

// OfferObjects implements RepairControlService.
func (s Service) OfferObjects(ctx context.Context, req *connect.Request[skerryv1.OfferObjectsRequest]) (*connect.Response[skerryv1.OfferObjectsResponse], error) {
	wanted, err := refs(req.Msg.GetObjects())
	if err != nil {
		return nil, err
	}
	root, offered, err := s.Transfers.OfferObjects(ctx, wanted)
	if err != nil {
		return nil, err
	}
	return connect.NewResponse(&skerryv1.OfferObjectsResponse{Objects: objects(offered), Root: root.String(), Peer: s.Transfers.Address()}), nil
}

// FetchObjects implements RepairControlService.
func (s Service) FetchObjects(ctx context.Context, req *connect.Request[skerryv1.FetchObjectsRequest]) (*connect.Response[skerryv1.FetchObjectsResponse], error) {
	offered, err := refs(req.Msg.GetObjects())
	if err == nil {
		err = s.Transfers.PullObjects(ctx, offered, req.Msg.GetSource())
	}
	if err == nil {
		_, err = s.Monitor.report(ctx, true)
	}
	if err != nil {
		return nil, err
	}
	return connect.NewResponse(&skerryv1.FetchObjectsResponse{}), nil
}

func objects(all []cas.Ref) (out []*skerryv1.StoredObject) {
	for _, r := range all {
		out = append(out, &skerryv1.StoredObject{Digest: r.Digest.String(), Kind: uint32(r.Kind), Size: uint64(r.Size)})
	}
	return out
}

func refs(all []*skerryv1.StoredObject) (out []cas.Ref, err error) {
	if len(all) > peer.MaxBatch {
		return nil, problem.Limit("objects", "4096 objects", "call again for the others")
	}
	for _, o := range all {
		d, err := cas.ParseDigest(o.GetDigest())
		if err != nil || o.GetKind() < uint32(cas.KindBlob) || o.GetKind() > uint32(cas.KindCommit) {
			return nil, problem.Invalid("objects", "call through a coordinator", "has an invalid digest or kind")
		}
		out = append(out, cas.Ref{Kind: cas.Kind(o.GetKind()), Digest: d, Size: int64(o.GetSize())})
	}
	return out, nil
}
