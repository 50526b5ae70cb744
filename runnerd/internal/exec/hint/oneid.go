package hint

import "skerry.internal/internal/api/rootmode"

var (
	// The client of a local sshd sees only that its connection ends.
	losesLocalSSH = pattern(`Connection (reset|closed) by (127\.0\.0\.1|::1) port`)
	// Without a terminal, Postfix reports its failures only to syslog.
	startsPostfix  = pattern(`\bpostfix +(start|restart|reload|status|check)\b`)
	changesUser    = pattern(`(?m)^(Password: )?(su|runuser|setpriv|sudo|su-exec|chpst|start-stop-daemon): .*(set ?groups|set (user|group) id|set(res|re)?[ug]id|change to .*[ug]id|Authentication failure|non-root users|with one id)`)
	startsPostgres = pattern(`\bpostgresql +(start|restart)\b`)
)

// oneID explains the failures of programs that need a second user.
func (r Run) oneID() string {
	const fact, remedy = "the instance's " + rootmode.Limit + "; ", rootmode.Remedy
	const postgres = fact + "run initdb and pg_ctl with user postgres; or " + remedy
	noCluster := r.says("could not create default cluster", "No PostgreSQL clusters exist")
	switch {
	case !r.OneID:
	case noCluster && (r.Failed || installsApt(r.Command) || startsPostgres(r.Command)): // both exit with 0
		return postgres
	case !r.Failed:
	case r.says("Could not change user id", "initdb: error: cannot be run as root", "pg_ctl: cannot be run as root", `"root" execution of the PostgreSQL server`,
		"must not be owned by root", "Error: specified cluster", `.s.PGSQL.5432" failed: No such file`):
		return postgres
	case r.sudoIsPowerless():
		return fact + "run the command with user root; or " + remedy
	case changesUser(r.Output), r.says("error: failed switching to"):
		return fact + "run the command with user NAME; or " + remedy
	case losesLocalSSH(r.Output), startsPostfix(r.Command),
		r.says("permanently_set_uid:", "not owned by postfix", "not owned by group postdrop", "Postfix integrity check failed", "Could not switch group", "Could not switch user"):
		return fact + remedy
	}
	return ""
}

func (r Run) sudoIsPowerless() bool {
	return r.says(`"no new privileges" flag`, "effective uid is not 0") || r.OneID && r.says("must be owned by uid 0 and have the setuid bit set")
}
