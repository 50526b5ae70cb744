// Package rules reads each RPC's role, permission, effect and route from its
// proto options (proto/skerry/v1/rule.proto).
package rules

import (
	"cmp"
	"errors"
	"fmt"
	"iter"
	"maps"
	"slices"
	"sync"

	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/reflect/protoreflect"
	"google.golang.org/protobuf/reflect/protoregistry"

	"skerry.internal/internal/api/backupwire"
	"skerry.internal/internal/api/tokenrole"
	pki "skerry.internal/proto/identity"
	"skerry.internal/proto/link"
	_ "skerry.internal/proto/skerry/backup/v1" // registers BackupService
	"skerry.internal/proto/skerry/peer/v1/peerv1connect"
	skerryv1 "skerry.internal/proto/skerry/v1"
)

const (
	// MCPPath serves the Model Context Protocol. Each tool's RPCs are authorized again.
	MCPPath = "/mcp"
	// RecoveryPath issues an admin token. It is served on the admin socket, and on
	// the API port to other coordinators.
	RecoveryPath = "/skerry/v1/admin-token"
	// BackupFetchPath relays an admin's fetches from runners.
	BackupFetchPath = backupwire.FetchPrefix + peerv1connect.PeerServiceFetchProcedure
)

// Paths for Prometheus. They are all that a token with the role metrics may call.
const (
	CoordinatorTargetsPath = "/metrics/discovery/coordinators"
	RunnerTargetsPath      = "/metrics/discovery/runners"
	CoordinatorMetricsPath = "/metrics/coordinator"
	RunnerMetricsPath      = "/metrics/runner"
)

// HostPorts is a permission that a token has only if it names it.
const HostPorts = "host-ports"

// Permissions are the others. A token that names none has all of them.
var Permissions = []string{skerryv1.PermissionFiles, skerryv1.PermissionShell, skerryv1.PermissionEnvironments, skerryv1.PermissionNPU, skerryv1.PermissionTransfer}

var roles = map[skerryv1.Role][]string{
	skerryv1.Role_ROLE_AGENT:       {skerryv1.RoleAgent, skerryv1.RoleAdmin},
	skerryv1.Role_ROLE_ADMIN:       {skerryv1.RoleAdmin},
	skerryv1.Role_ROLE_RUNNER:      {skerryv1.RoleRunner},
	skerryv1.Role_ROLE_COORDINATOR: {pki.RoleCoordinator},
}

// keyFields has the default request field of each forwarded route.
var keyFields = map[skerryv1.Route]string{
	skerryv1.Route_ROUTE_WORKSPACE:     "workspace",
	skerryv1.Route_ROUTE_EXECUTION:     "execution_id",
	skerryv1.Route_ROUTE_OWN_EXECUTION: "execution_id",
	skerryv1.Route_ROUTE_JOB:           "job_id",
	skerryv1.Route_ROUTE_ENVIRONMENT:   "environment_id",
	skerryv1.Route_ROUTE_REVISION:      "revision_id",
	skerryv1.Route_ROUTE_OUTPUT:        "ref",
	skerryv1.Route_ROUTE_INSTANCE:      "instance_id",
}

// Rule governs one URL path. The zero Rule admits nobody.
type Rule struct {
	*skerryv1.Rule
	// Method is nil for a path that is not an RPC.
	Method protoreflect.MethodDescriptor
	// Key is the request field to route by. It is nil if the RPC has its own handler.
	Key protoreflect.FieldDescriptor
	// ForMetrics also admits tokens with the role metrics.
	ForMetrics bool
}

// byPath is lazy, because the CLI links this package.
var byPath = sync.OnceValue(load)

// For returns the rule of a URL path.
func For(path string) Rule { return byPath()[path] }

// All yields every path and its rule.
func All() iter.Seq2[string, Rule] { return maps.All(byPath()) }

// Roles returns the roles that may make the call.
func (r Rule) Roles() []string {
	if r.ForMetrics {
		return append([]string{tokenrole.Metrics}, roles[r.GetRole()]...)
	}
	return roles[r.GetRole()]
}

// Open reports whether the handler authenticates the caller itself.
func (r Rule) Open() bool { return r.GetRole() == skerryv1.Role_ROLE_OPEN }

// Reads reports whether the call is always safe to repeat.
func (r Rule) Reads() bool { return r.GetEffect() == skerryv1.Effect_EFFECT_READ }

// StreamsRequests reports whether the request body has no overall size limit.
func (r Rule) StreamsRequests() bool { return r.Method != nil && r.Method.IsStreamingClient() }

// load panics on an invalid rule. Rules are compiled in, so any test finds one.
func load() map[string]Rule {
	all := map[string]Rule{
		MCPPath:      {Rule: &skerryv1.Rule{Role: skerryv1.Role_ROLE_AGENT}},
		RecoveryPath: {Rule: &skerryv1.Rule{Role: skerryv1.Role_ROLE_COORDINATOR}},
		link.Path:    {Rule: &skerryv1.Rule{Role: skerryv1.Role_ROLE_RUNNER}},

		BackupFetchPath: {Rule: &skerryv1.Rule{Role: skerryv1.Role_ROLE_ADMIN, Effect: skerryv1.Effect_EFFECT_READ}},

		CoordinatorTargetsPath: forMetrics(skerryv1.Route_ROUTE_LOCAL),
		CoordinatorMetricsPath: forMetrics(skerryv1.Route_ROUTE_LOCAL),
		RunnerTargetsPath:      forMetrics(skerryv1.Route_ROUTE_LEADER),
		RunnerMetricsPath:      forMetrics(skerryv1.Route_ROUTE_LEADER),
	}
	for _, file := range slices.Collect(protoregistry.GlobalFiles.RangeFiles) {
		for i := range file.Services().Len() {
			service := file.Services().Get(i)
			for j := range service.Methods().Len() {
				r := Rule{Method: service.Methods().Get(j)}
				if r.Rule, _ = proto.GetExtension(r.Method.Options(), skerryv1.E_Rule).(*skerryv1.Rule); r.Rule == nil {
					continue
				}
				if err := r.resolve(); err != nil {
					panic(fmt.Sprintf("rule of %s: %v", r.Method.FullName(), err))
				}
				all[fmt.Sprintf("/%s/%s", service.FullName(), r.Method.Name())] = r
			}
		}
	}
	return all
}

func forMetrics(route skerryv1.Route) Rule {
	return Rule{Rule: &skerryv1.Rule{Role: skerryv1.Role_ROLE_ADMIN, Effect: skerryv1.Effect_EFFECT_READ, Route: route}, ForMetrics: true}
}

// resolve validates the rule and sets Key.
func (r *Rule) resolve() error {
	name, forwarded := keyFields[r.Route]
	switch {
	case r.Role == 0 || r.Effect == 0 || r.Route == 0:
		return errors.New("role, effect and route are required")
	case r.Permission != "" && r.Permission != HostPorts && !slices.Contains(Permissions, r.Permission):
		return fmt.Errorf("unknown permission %q", r.Permission)
	case !forwarded:
		return nil
	case !slices.Contains(r.Roles(), skerryv1.RoleAdmin):
		return errors.New("a forwarded RPC needs the role agent or admin")
	case r.StreamsRequests():
		return errors.New("a request stream needs ROUTE_CUSTOM and a handler")
	}
	name = cmp.Or(r.Field, name)
	r.Key = r.Method.Input().Fields().ByTextName(name)
	want := "string"
	if r.Route == skerryv1.Route_ROUTE_WORKSPACE {
		want = "skerry.v1.WorkspaceSelector"
	}
	if r.Key == nil || r.Key.IsList() || typeName(r.Key) != want {
		return fmt.Errorf("the request needs the field %s of type %s", name, want)
	}
	return nil
}

func typeName(field protoreflect.FieldDescriptor) string {
	if m := field.Message(); m != nil {
		return string(m.FullName())
	}
	return field.Kind().String()
}
