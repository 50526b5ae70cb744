// Package sciencediscovery serves ScienceDiscovery's remote runner protocol as a
// client of the API. Each workspace key is a descendant of the listener's agent.
//
// The ScienceDiscovery listener stores a submission before it starts it, because the control
// plane submits only once.
package sciencediscovery
