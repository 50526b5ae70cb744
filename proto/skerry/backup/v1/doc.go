// Package backupv1 has the messages with which the skerry command backs up and restores the runners' data.
package backupv1
