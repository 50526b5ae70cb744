// Package auth authenticates and authorizes callers, and manages tokens, agents and
// their quotas.
//
// Admin is a role rather than a permission, because nothing restricts it.
//
// A worker that needs the API gets a credential signed with the grant key. It acts as the
// caller for at most 24 hours, never as an admin. The runner relays its calls without its own
// certificate.
package auth
