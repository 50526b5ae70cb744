// Package client connects Go programs to a Skerry cluster. It finds the endpoint
// and token, fails over between coordinators, retries calls that are safe to
// repeat, and follows an execution's output across restarts.
//
// Requests and responses are the messages of skerry.internal/proto/skerry/v1.
// [problem.Of] returns the reason and remedy of an error.
package client

import (
	"errors"
	"net/http"

	"connectrpc.com/connect"

	"skerry.internal/client/internal/failover"
	"skerry.internal/internal/api/apiretry"
	"skerry.internal/internal/api/keyage"
	"skerry.internal/proto/skerry/v1/skerryv1connect"
)

// Client has the API's services. Create it with [New]. It is safe for concurrent use.
type Client struct {
	Agents        skerryv1connect.AgentServiceClient
	Artifacts     skerryv1connect.ArtifactServiceClient
	Cluster       skerryv1connect.ClusterServiceClient
	Defaults      skerryv1connect.DefaultsServiceClient
	Deletions     skerryv1connect.DeletionServiceClient
	Environments  skerryv1connect.EnvironmentServiceClient
	Executions    skerryv1connect.ExecutionServiceClient
	Files         skerryv1connect.FileServiceClient
	Forks         skerryv1connect.ForkServiceClient
	Images        skerryv1connect.ImageServiceClient
	Contents      skerryv1connect.ContentServiceClient
	Inbox         skerryv1connect.InboxServiceClient
	InstanceFiles skerryv1connect.InstanceFileServiceClient
	Instances     skerryv1connect.InstanceServiceClient
	Joins         skerryv1connect.JoinServiceClient
	NamedVolumes  skerryv1connect.NamedVolumeServiceClient
	History       skerryv1connect.InstanceHistoryServiceClient
	NPU           skerryv1connect.NPUServiceClient
	Outputs       skerryv1connect.OutputServiceClient
	Runners       skerryv1connect.RunnerServiceClient
	Timers        skerryv1connect.TimerServiceClient
	Tokens        skerryv1connect.TokenServiceClient
	Transfers     skerryv1connect.TransferServiceClient
	Volumes       skerryv1connect.VolumeServiceClient
	Work          skerryv1connect.WorkServiceClient
	Workspaces    skerryv1connect.WorkspaceServiceClient

	transport *transport
	doer      *http.Client
	baseURL   string
	retry     connect.ClientOption
}

// New returns a client for exactly cfg; use [LoadConfig] to apply the environment
// and the context file. It does not connect until the first call.
func New(cfg Config) (*Client, error) {
	cfg = cfg.completed()
	if err := cfg.check(); err != nil {
		return nil, err
	}
	t, err := newTransport(cfg)
	if err != nil {
		return nil, err
	}
	// The API never redirects; a redirect would carry the token elsewhere.
	doer := &http.Client{Transport: t, CheckRedirect: func(*http.Request, []*http.Request) error {
		return errors.New("the endpoint redirects; set it to the final address")
	}}
	endpoints := splitEndpoints(cfg.Endpoint)
	retry := connect.WithInterceptors(failover.RepeatStarts(len(endpoints)), keyage.Interceptor())
	return &Client{
		Agents:        skerryv1connect.NewAgentServiceClient(doer, endpoints[0], retry),
		Artifacts:     skerryv1connect.NewArtifactServiceClient(doer, endpoints[0], retry),
		Cluster:       skerryv1connect.NewClusterServiceClient(doer, endpoints[0], retry),
		Defaults:      skerryv1connect.NewDefaultsServiceClient(doer, endpoints[0], retry),
		Deletions:     skerryv1connect.NewDeletionServiceClient(doer, endpoints[0], retry),
		Environments:  skerryv1connect.NewEnvironmentServiceClient(doer, endpoints[0], retry),
		Executions:    skerryv1connect.NewExecutionServiceClient(doer, endpoints[0], retry),
		Files:         skerryv1connect.NewFileServiceClient(doer, endpoints[0], retry),
		Forks:         skerryv1connect.NewForkServiceClient(doer, endpoints[0], retry),
		Contents:      skerryv1connect.NewContentServiceClient(doer, endpoints[0], retry, connect.WithAcceptCompression("gzip", nil, nil)),
		Inbox:         skerryv1connect.NewInboxServiceClient(doer, endpoints[0], retry),
		Images:        skerryv1connect.NewImageServiceClient(doer, endpoints[0], retry),
		InstanceFiles: skerryv1connect.NewInstanceFileServiceClient(doer, endpoints[0], retry, connect.WithAcceptCompression("gzip", nil, nil)),
		Instances:     skerryv1connect.NewInstanceServiceClient(doer, endpoints[0], retry),
		Joins:         skerryv1connect.NewJoinServiceClient(doer, endpoints[0], retry),
		NamedVolumes:  skerryv1connect.NewNamedVolumeServiceClient(doer, endpoints[0], retry),
		History:       skerryv1connect.NewInstanceHistoryServiceClient(doer, endpoints[0], retry),
		NPU:           skerryv1connect.NewNPUServiceClient(doer, endpoints[0], retry),
		Outputs:       skerryv1connect.NewOutputServiceClient(doer, endpoints[0], retry),
		Runners:       skerryv1connect.NewRunnerServiceClient(doer, endpoints[0], retry),
		Timers:        skerryv1connect.NewTimerServiceClient(doer, endpoints[0], retry),
		Tokens:        skerryv1connect.NewTokenServiceClient(doer, endpoints[0], retry),
		Transfers:     skerryv1connect.NewTransferServiceClient(doer, endpoints[0], retry),
		Volumes:       skerryv1connect.NewVolumeServiceClient(doer, endpoints[0], retry),
		Work:          skerryv1connect.NewWorkServiceClient(doer, endpoints[0], retry),
		Workspaces:    skerryv1connect.NewWorkspaceServiceClient(doer, endpoints[0], retry),
		transport:     t, doer: doer, baseURL: endpoints[0], retry: retry,
	}, nil
}

// Connection returns the arguments for a generated client's constructor, for
// services that have no field in Client:
//
//	skerryv1connect.NewFileServiceClient(c.Connection())
func (c *Client) Connection() (connect.HTTPClient, string, connect.ClientOption) {
	return c.doer, c.baseURL, c.retry
}

// Close releases idle connections. Calls in flight and executions continue.
func (c *Client) Close() {
	for _, pool := range c.transport.pools {
		pool.CloseIdleConnections()
	}
}

// Temporary reports whether a call failed because a daemon was unreachable or asked
// for a retry. The call may still have taken effect. Check the call's context
// first: Connect reports both its cancellation and a broken connection as cancelled.
func Temporary(err error) bool { return apiretry.Temporary(err) }
