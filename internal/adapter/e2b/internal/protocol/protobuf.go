package protocol

import (
	"net/http"

	"connectrpc.com/connect"
	"google.golang.org/protobuf/proto"

	"skerry.internal/internal/adapter/e2b/internal/envdproto"
)

// protoCodec serves one procedure in Connect's protobuf encoding, with the structs of its JSON.
type protoCodec struct{ procedure envdproto.Procedure }

func withProtobuf(procedure string) connect.Option {
	return connect.WithCodec(protoCodec{envdproto.Lookup(procedure)})
}

func (protoCodec) Name() string { return "proto" }

func (c protoCodec) Marshal(v any) ([]byte, error) {
	if status, ok := v.(proto.Message); ok { // the details of an error in gRPC's protocol
		return proto.Marshal(status)
	}
	return c.procedure.Response(v)
}

func (c protoCodec) Unmarshal(data []byte, v any) error {
	text, err := c.procedure.RequestAsJSON(data)
	if err != nil {
		return Errorf(http.StatusBadRequest, "%v", err)
	}
	return Unmarshal(text, v)
}
