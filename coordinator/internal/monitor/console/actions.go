package console

import (
	"net/http"
	"time"

	"skerry.internal/internal/format/units"
	"skerry.internal/proto/problem"
	skerryv1 "skerry.internal/proto/skerry/v1"
)

// actions are the forms that change something, by URL pattern.
var actions = map[string]func(v *visit) (any, error){
	"runners/{name}/cordon": func(v *visit) (any, error) {
		return call(v, v.api.runners.CordonRunner, &skerryv1.CordonRunnerRequest{Runner: v.PathValue("name"), Reason: v.PostFormValue("reason")})
	},
	"runners/{name}/uncordon": func(v *visit) (any, error) {
		return call(v, v.api.runners.UncordonRunner, &skerryv1.UncordonRunnerRequest{Runner: v.PathValue("name")})
	},
	"runners/{name}/drain": drain,
	"executions/{id}/cancel": func(v *visit) (any, error) {
		return call(v, v.api.executions.CancelExecution, &skerryv1.CancelExecutionRequest{
			ExecutionId: v.PathValue("id"), Reason: "cancelled in the console by " + v.Token.GetSubject()})
	},
	"instances/{id}/stop": func(v *visit) (any, error) {
		return call(v, v.api.instances.StopInstance, &skerryv1.StopInstanceRequest{InstanceId: v.PathValue("id"), Reason: "stopped in the console by " + v.Token.GetSubject()})
	},
	"instances/{id}/delete": func(v *visit) (any, error) {
		return call(v, v.api.instances.DeleteInstance, &skerryv1.DeleteInstanceRequest{InstanceId: v.PathValue("id")})
	},
	"images/{id}/delete": func(v *visit) (any, error) {
		owner := v.PostFormValue("agent")
		return call(v, v.api.images.DeleteImage, &skerryv1.DeleteImageRequest{Image: v.PathValue("id"), Agent: owner, Shared: owner == ""})
	},
	"tokens/{id}/revoke": func(v *visit) (any, error) {
		return call(v, v.api.tokens.RevokeToken, &skerryv1.RevokeTokenRequest{TokenId: v.PathValue("id")})
	},
	"approvals/{id}": func(v *visit) (any, error) {
		return call(v, v.api.approvals.DecideApproval, &skerryv1.DecideApprovalRequest{
			ApprovalId: v.PathValue("id"), Approve: v.PostFormValue("decision") == "approve", Reason: v.PostFormValue("reason")})
	},
}

// perform runs an action and returns to the page that had the form.
func perform(action func(*visit) (any, error)) func(http.ResponseWriter, *visit) error {
	return func(w http.ResponseWriter, v *visit) error {
		_, err := action(v)
		if err == nil {
			redirect(w, v.Request, v.PostFormValue("back"))
		}
		return err
	}
}

func drain(v *visit) (any, error) {
	const longest = 7 * 24 * time.Hour
	deadline, err := units.ParseDuration(v.PostFormValue("deadline"))
	if err != nil || deadline < 0 || deadline > longest {
		return nil, problem.Invalid("deadline", "use a duration such as 30m or 12h", "is not a duration of up to 7 days")
	}
	return call(v, v.api.runners.DrainRunner, &skerryv1.DrainRunnerRequest{Runner: v.PathValue("name"), Reason: v.PostFormValue("reason"),
		DeadlineS: new(uint32(deadline.Seconds())), LeaveRunning: v.PostFormValue("leave") != "", Migrate: v.PostFormValue("migrate") != ""})
}
