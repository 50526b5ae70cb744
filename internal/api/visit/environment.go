package visit

// HeadHeader gives a home the current revision of an environment that has left with a workspace.
// With it, ListRevisions names the home's instances that mount another revision.
const HeadHeader = "Skerry-Environment-Head"
