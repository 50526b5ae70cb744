module skerry.internal/deploy/tools/deviceplugin

go 1.26.8

require (
	google.golang.org/grpc v1.83.1
	k8s.io/kubelet v0.34.3
)

require (
	golang.org/x/net v0.61.0 // indirect
	golang.org/x/sys v0.50.0 // indirect
	golang.org/x/text v0.43.0 // indirect
	google.golang.org/genproto/googleapis/rpc v0.0.0-20260526163538-3dc84a4a5aaa // indirect
	google.golang.org/protobuf v1.36.12 // indirect
)
