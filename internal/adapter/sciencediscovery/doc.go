// Package sciencediscovery serves ScienceDiscovery's remote runner protocol as a
// client of the API. Each workspace key is a descendant of the listener's agent.
//
// The ScienceDiscovery listener stores a submission before it starts it, because the control
// plane submits only once.
//
// Executions set killOnExit, because ScienceDiscovery's own runner kills background processes as soon
// as the main process exits. The file routes include sensitive paths, because they serve the control
// plane and not a model. An environment NAME is the listener's environment inherited.NAME, which its
// descendants may use, and a skill bundle is the artifact AGENT/skills/ID.tar.
package sciencediscovery
