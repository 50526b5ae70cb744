// Package packindex maps digests to places in packs, with sorted, memory-mapped
// runs for sealed packs and a table for the open one.
package packindex
