package rpc

import (
	"strings"

	"connectrpc.com/connect"
	"google.golang.org/protobuf/proto"

	skerryv1 "skerry.internal/proto/skerry/v1"
)

// callIdentity is identity without the agent's defaults, so that a retry matches
// even if they have changed.
func callIdentity(req connect.AnyRequest) proto.Message {
	m := identity(req.Any())
	options := m.ProtoReflect()
	if run, ok := m.(interface{ GetOptions() *skerryv1.RunOptions }); ok {
		options = run.GetOptions().ProtoReflect()
	}
	for name := range strings.SplitSeq(req.Header().Get(skerryv1.HeaderDefaulted), ",") {
		if field := options.Descriptor().Fields().ByTextName(name); field != nil && options.Has(field) {
			options.Clear(field)
		}
	}
	return m
}
