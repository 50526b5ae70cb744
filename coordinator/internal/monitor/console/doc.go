// Package console serves the web console. It is a client of the API: every page
// makes its calls with the visitor's token, so it shows only what that token may see.
//
// The console renders pages with html/template, and calls the coordinator's own API handler in
// process with the visitor's token. Authorization, forwarding to the leader and auditing
// therefore apply unchanged. Its cookie is a session id rather than the token, because a
// browser also sends cookies to an agent's forwarded port on the same host.
package console
