package rpc

import (
	"context"

	"connectrpc.com/connect"

	skerryv1 "skerry.internal/proto/skerry/v1"
	"skerry.internal/runnerd/internal/image/imagestore"
)

// imageLoans implements ImageLoanService.
type imageLoans struct{ images *imagestore.Store }

// LendImage implements ImageLoanService.
func (s imageLoans) LendImage(_ context.Context, req *connect.Request[skerryv1.LendImageRequest]) (*connect.Response[skerryv1.LendImageResponse], error) {
	tree, err := s.images.Lender.Lend(req.Msg)
	return answer(&skerryv1.LendImageResponse{Tree: tree}, err)
}

// BorrowImage implements ImageLoanService.
func (s imageLoans) BorrowImage(ctx context.Context, req *connect.Request[skerryv1.BorrowImageRequest]) (*connect.Response[skerryv1.BorrowImageResponse], error) {
	declined, err := s.images.Borrower.Borrow(ctx, req.Msg)
	return answer(&skerryv1.BorrowImageResponse{Declined: declined}, err)
}

// RenewImageLoan implements ImageLoanService.
func (s imageLoans) RenewImageLoan(_ context.Context, req *connect.Request[skerryv1.RenewImageLoanRequest]) (*connect.Response[skerryv1.RenewImageLoanResponse], error) {
	s.images.Borrower.Renew(req.Msg)
	return connect.NewResponse(&skerryv1.RenewImageLoanResponse{}), nil
}

// CompleteImage implements ImageLoanService.
func (s imageLoans) CompleteImage(ctx context.Context, req *connect.Request[skerryv1.CompleteImageRequest]) (*connect.Response[skerryv1.CompleteImageResponse], error) {
	route, err := s.images.Borrower.CopyRest(ctx, req.Msg)
	return answer(&skerryv1.CompleteImageResponse{Route: route}, err)
}
