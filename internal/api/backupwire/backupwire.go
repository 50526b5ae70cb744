// Package backupwire has the names on which coordinators and skerry cluster backup agree, besides BackupService.
package backupwire

const (
	// FetchPrefix precedes the path of PeerService in an admin's fetches from a runner.
	FetchPrefix = "/skerry/v1/backup"
	// KeepTokensHeader asks RestoreSnapshot to keep the caller's token and those of the
	// present runners, so that the files can be restored next.
	KeepTokensHeader = "Skerry-Keep-Tokens"
)
