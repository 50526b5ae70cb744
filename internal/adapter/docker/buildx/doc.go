// Package buildx stands in for Docker's CLI plugin of that name, which docker build and Compose call.
//
// # Design
//
// The real plugin speaks BuildKit's protocol, and the CLI's classic builder lacks flags that harnesses
// pass. So the listener's clients get a copy of the user's configuration whose first plugin directory
// has a link to skerry. Under that name, skerry sends builds to the listener at DOCKER_HOST, and has no
// default for it. The two share a host and a user, so the listener reads the context in place.
package buildx
