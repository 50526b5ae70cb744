package auth

import (
	"context"
	"net/http"

	"connectrpc.com/connect"
	"google.golang.org/protobuf/proto"

	"skerry.internal/coordinator/internal/access/rules"
	"skerry.internal/coordinator/state"
	"skerry.internal/internal/api/toolpolicy"
	"skerry.internal/proto/problem"
	raftlogv1 "skerry.internal/proto/skerry/raftlog/v1"
	skerryv1 "skerry.internal/proto/skerry/v1"
)

type toolKey struct{}

// FromTool marks the calls that an MCP tool's handler makes in this process.
func FromTool(ctx context.Context) context.Context { return context.WithValue(ctx, toolKey{}, true) }

// IsFromTool reports whether FromTool marked the call.
func IsFromTool(ctx context.Context) bool { return ctx.Value(toolKey{}) != nil }

func policyOf(token *raftlogv1.Token) *skerryv1.ToolPolicy {
	if len(token.GetPolicy()) == 0 {
		return nil
	}
	p := &skerryv1.ToolPolicy{}
	if proto.Unmarshal(token.GetPolicy(), p) != nil {
		p.DeniedTools = []string{"*"}
	}
	return p
}

func policiesOf(view state.Reader, token *raftlogv1.Token) (chain toolpolicy.Chain) {
	if token.GetParent() != "" {
		chain = policiesOf(view, view.Token(token.GetParent()))
	}
	if p := policyOf(token); p != nil {
		chain = append(chain, p)
	}
	return chain
}

func (i *Issuer) setPolicy(ctx context.Context, token *raftlogv1.Token, p *skerryv1.ToolPolicy, profile string) (err error) {
	switch {
	case proto.Size(p) == 0 && profile == "":
		return nil
	case token.GetRole() != skerryv1.RoleAgent && profile != "":
		return problem.Invalid("profile", "omit it", "can be set only for agent tokens")
	case token.GetRole() != skerryv1.RoleAgent:
		return problem.Invalid("policy", "omit it", "can be set only for agent tokens")
	case len(p.GetParameters()) > 0 && Caller(ctx).Role == skerryv1.RoleAgent: // a parameter such as env can widen a token
		return problem.Invalid("policy.parameters", "omit them; the new token inherits yours", "can be set only by an admin")
	}
	if profile != "" {
		if p, err = toolpolicy.WithProfile(profile, p, Caller(ctx).Policy); err != nil {
			return err
		}
	}
	if err := toolpolicy.Validate(p); err != nil {
		return err
	}
	if err := i.CheckTools(p); err != nil {
		return err
	}
	token.Policy, err = proto.Marshal(p)
	return err
}

// checkPolicy refuses the RPCs that would evade the token's policy.
func (id Identity) checkPolicy(r *http.Request, rule rules.Rule) *problem.Error {
	if rule.GetPermission() == rules.HostPorts && !id.May(skerryv1.PermissionShell) {
		return NoPermission(skerryv1.PermissionShell)
	}
	if len(id.Policy) == 0 || rule.Method == nil || rule.Method.Parent().Name() == "TokenService" {
		return nil
	}
	if id.Policy.ToolsOnly() && !id.Delegated && !IsFromTool(r.Context()) {
		return toolpolicy.Denied("call a tool through MCP", "direct API calls")
	}
	name := rule.Method.Name()
	if shapesInstance(rule) && !id.RunsAnyCommand() {
		return toolpolicy.Denied("use a token that may call run_shell without limits", "instances, their files and images, because it restricts run_shell")
	}
	starts := rule.GetEffect() == skerryv1.Effect_EFFECT_START && name != "RunCommand" && rule.GetPermission() != skerryv1.PermissionTransfer
	if id.Policy.LimitsCommands() && (starts || name == "WriteInput" || name == "PortForward") {
		return toolpolicy.Denied("run a listed program without a shell, with run_command", "code other than its listed commands")
	}
	return nil
}

// shapesInstance reports whether a call decides what runs in an instance, or reaches its
// files. Either is as powerful as a shell.
func shapesInstance(rule rules.Rule) bool {
	switch rule.Method.Name() {
	case "PauseInstance", "StopInstance", "DeleteInstance":
		return false
	}
	switch rule.Method.Parent().Name() {
	case "InstanceService", "InstancePlacementService", "InstanceFileService", "InstanceSearchService", "ImageService", "ContentService", "BuildService":
		return rule.GetPermission() == skerryv1.PermissionShell
	}
	return rule.GetPermission() == rules.HostPorts
}

// RunsAnyCommand reports whether nothing limits the commands of the token.
func (id Identity) RunsAnyCommand() bool {
	return id.May(skerryv1.PermissionShell) && id.Policy.RunsAnyCommand()
}

// MayStartInstances reports whether the token can start an instance, through the API or a tool.
func (id Identity) MayStartInstances() bool {
	return id.RunsAnyCommand() && id.Policy.Allows("instance_start", "")
}

// CheckCommand applies the caller's allowed commands.
func CheckCommand(ctx context.Context, req *connect.Request[skerryv1.RunCommandRequest]) error {
	policy, o := Caller(ctx).Policy, req.Msg.GetOptions()
	switch {
	case !policy.LimitsCommands(), IsFromTool(ctx) && req.Header().Get(toolpolicy.OwnCommandHeader) != "":
		return nil
	case o.GetInstance() != "": // its files and variables decide what a program's name means
		return toolpolicy.Denied("omit the instance", "commands in instances")
	// A tool's env comes from the policy itself.
	case len(o.GetEnv()) > 0 && !IsFromTool(ctx), len(o.GetStdin()) > 0, o.GetInteractive() != nil, o.GetImage() != "", o.GetSkillsArtifact() != "":
		return toolpolicy.Denied("omit them", "variables, input, skills or an image for its commands")
	}
	return policy.CheckCommand(append([]string{req.Msg.Program}, req.Msg.Args...))
}
