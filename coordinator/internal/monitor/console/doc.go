// Package console serves the web console. It is a client of the API: every page
// makes its calls with the visitor's token, so it shows only what that token may see.
//
// The console renders pages with html/template, and calls the coordinator's own API handler in
// process with the visitor's token. Authorization, forwarding to the leader and auditing
// therefore apply unchanged. Its cookie is a session id rather than the token, because a
// browser also sends cookies to an agent's forwarded port on the same host.
//
// The content security policy allows only the console's own script and style sheet. Forms from
// another origin are refused, even from another port of the same host. Agents' files are sent only
// as attachments, under a sandbox policy. Sessions are in one coordinator's memory, so they survive
// a change of leader but not a restart.
package console
