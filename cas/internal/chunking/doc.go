// Package chunking splits large files into content-defined chunks, and recognizes
// chunks that have not changed since the last read.
package chunking
