package skerryv1

// HeaderSkills names the skills that a routed call sees: PrepareSkillsResponse.Set.
const HeaderSkills = "Skerry-Skills"

// InheritedPrefix starts the name of a top-level agent's environment in which its
// descendants may run commands. They select it by id.
const InheritedPrefix = "inherited."
