// Package images serves ImageService and copies images between runners. Runners keep the images,
// and the replicated state says which one each of an agent's names means.
//
// # Design
//
// Each runner streams its images, with their names and layers, into an index in the leader's
// memory. The first report precedes the runner's first call, so a new leader never has a partial
// list. A call that changes images waits for the runner's next revision. Lookups return samples,
// so they cost the same in any cluster. Runners before API level 5 are asked instead.
//
// A name is resolved to an ID in the state, and the image is then found by that ID. The order of the
// Raft log decides between two calls, not the runners' clocks. A runner's copy of a name only keeps the
// image from eviction and lets work refer to it, so the leader corrects that copy before it sends work.
// That writes nothing to Raft. Replicas, drains and removals follow from the copies.
//
// A name that only runners have, as after an upgrade, means the image that got it last, and is imported.
// No image is ever deleted because the state lacks its name. A deleted name therefore keeps a record,
// until every runner has dropped it.
//
// Names count in bytes toward their family's records, and cache names toward a limit of their own (namequota.go). The
// leader checks that before a runner stores a name, so the state machine refuses none, and names that exist always import.
//
// The names of a build's cache have no records, because each is a digest of its step. A registry's tag
// has one only after a pull that may have left an older image on some runner.
//
// The leader directs pulls, and holds no layer data. One runner fetches the manifest. For each
// layer, the first runner that needs it downloads it, and the others copy it from any runner that
// has it from a registry. Each source has a limit, and each receiver becomes a source, so the time
// to reach n runners grows with log n.
//
// A start does not wait for that. The runner accepts the work and reports a demand when it needs
// the image, so refused work pulls nothing. It repeats the demand to a new leader, and pulls alone
// without one. Only a pilot, or a runner that cannot pull the image, gets it before the work.
// So does a runner that a command visits with its home's settings: the home pulls the image, and that runner pulls no tag.
//
// For a start, a runner borrows a large image: it copies the metadata, and reads files on demand from
// lenders. Its incomplete copy gives a name its meaning there, but is never a source or a replica.
// Loans follow from the borrowers' reports alone, so a new leader continues them.
//
// Before a runner that lends an image leaves, its borrowers change to other lenders. If there are none,
// they copy the image urgently, even without images.background_copy, and a drain waits for that until its
// deadline. If no lender works and the borrower may not pull the image, a storage runner pulls it.
//
// The leader remembers which files an agent's sandboxes have read from an image, so that the agent's later
// starts fetch those first. No other agent gets that list.
//
// For a pull without a platform, a storage runner takes the first variant that exists of these: the
// architecture of the pool's pilots that are up, the pool's label "arch", the architecture of the pool's
// last pilot, its own, and any other.
//
// Only a start borrows an image. Pulls, replicas, moves and handovers leave a whole image on their receiver,
// and so does a start whose loan fails. A borrower that has instances copies the rest urgently when it begins
// to leave, unless it is a pilot whose agents' storage runners have the image.
package images
