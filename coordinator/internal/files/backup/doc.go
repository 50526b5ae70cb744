// Package backup lets an admin's command copy the runners' data to a directory, and back.
//
// # Design
//
// The command has a content store, and acts as one more peer of a transfer. To back up, it pulls
// through the coordinator's relay. To restore, a runner pulls from it. Runners cannot connect to
// the command, so their requests reach it in the responses of RestoreItem.
//
// A restore only fills gaps: it leaves alone what a connected runner has. It can therefore be repeated.
package backup
