// Package packfile writes, reads and scans the append-only packs that hold objects.
package packfile
