// Package metadb is the store's transactional metadata: a bbolt file with a
// checksum on every value and bucket.
package metadb
