package cli

import (
	"github.com/spf13/cobra"
)

// task is a section of skerry --help.
type task struct {
	title    string
	commands []*cobra.Command
}

// tasks lists the common tasks first. Cobra sorts the commands of each by name.
func tasks(a *app) []task {
	section := func(title string, commands ...*cobra.Command) task { return task{title, commands} }
	return []task{
		section("Common", shCommand(a), runCommand(a), statusCommand(a), fileCommand(a), envCommand(a), instanceCommand(a), imageCommand(a)),
		section("Setup", devCommand(a), upCommand(a), downCommand(a), doctorCommand(a), slurmCommand(a)),
		section("Agent and Harness", mcpCommand(a), dockerCommand(a), e2bCommand(a), scienceDiscoveryCommand(a), skillCommand(a), approvalCommand(a), outputCommand(a)),
		section("Job", execCommand(a), npuCommand(a), topCommand(a), portForwardCommand(a), inboxCommand(a), timerCommand(a)),
		section("Data", workspaceCommand(a), artifactCommand(a), transferCommand(a), volumeCommand(a), deletionCommand(a)),
		section("Access and Usage", tokenCommand(a), agentCommand(a), usageCommand(a), quotaCommand(a), auditCommand(a)),
		section("Administration", runnerCommand(a), poolCommand(a), checkCommand(a), clusterCommand(a), daemonCommand(a), debugCommand(a)),
	}
}

// addByTask adds all commands to root. Cobra lists those without a task as additional commands.
func addByTask(a *app, root *cobra.Command) {
	for _, t := range tasks(a) {
		root.AddGroup(&cobra.Group{ID: t.title, Title: t.title + " Commands:"})
		for _, c := range t.commands {
			c.GroupID = t.title
		}
		root.AddCommand(t.commands...)
	}
	root.AddCommand(versionCommand(a), dialCommand(a))
}
