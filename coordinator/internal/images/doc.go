// Package images serves ImageService and copies images between runners. Runners keep the images
// and their names; the state has only the deletions that a runner has missed.
//
// The leader keeps an index of agents' image names in memory, and rereads a runner's when
// their checksum changes. Replicas, drains and removals follow from it. A deletion that misses
// a runner is a record until that runner has applied it.
package images
