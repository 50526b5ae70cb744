// Package imagestore keeps a runner's images. Each is a pinned tree in the CAS.
// Its layers are unpacked once, into a cache that instances and commands share.
//
// # Design
//
// An image is a pinned tree in the store, so garbage collection, scrubs and transfers treat it
// like any other. The pin is image:HEX:AGENT, with no agent for a registry's image. The tree
// has the manifest and configuration, a tree of package layertree for each layer, and
// record.json with the owner, parent, names and times. A snapshot adds one uncompressed OCI
// layer.
//
// A layer's digest is verified when its archive arrives. A tree is verified against the diff id
// whenever it is unpacked, so a peer cannot change what an image id means.
//
// That check needs every byte. An image that is loaded on demand trusts its lender until it is
// complete and unpacked, and a mismatch then marks the sandboxes that still run. Until then it
// shares nothing with other images but chunks, which match their own digests.
//
// Such an incomplete image has an index (package ondemand) in the place of its layers, so its pin
// is whole (I5). It has names, holds and an owner like any other. Sandboxes mount it from a tree
// that has only the index.
//
// An incomplete image never has the only copy of a layer. A snapshot of it is a tree with the new layer
// alone, which a runner with the other layers joins to a whole image (I11). If that image is then borrowed,
// its index extends that of its base. Whatever else derives from an incomplete image completes it first.
//
// A name carries the time when it was given, and the latest wins, on a runner and between
// runners. Moving one therefore needs no transaction.
//
// A digest is no permission. An upload must contain every blob, and a pull reuses only bytes
// that a registry sent. Those stay in images/downloads until an image has the layer. Pulls
// take turns on that file, which is verified and not synced.
//
// Each layer is unpacked once into images/AREA/HEX, where the area depends on the ids and the
// form of whiteouts. It is renamed into place when it is complete and its digest is verified.
// Its files' content is in the area's pool (package filepool), if the host can share it.
//
// A directory that a layer does not list keeps the owner and mode of the layers below. Those
// differ between images, so such an image gets a further tree on top, with only directories.
//
// Unpacking does not sync. One syncfs follows later, and a layer without it is discarded after
// a reboot. The pin is the only durable step of a snapshot.
//
// A read-only image is a copy of its merged layers that every user can read, and a tree of
// hard links into that copy for each set of mount points. Links into the layers would show in
// instances, where cron and gzip refuse such files.
//
// An image that instances mount beside their root is another such copy, with the image's own modes.
// All of them bind that one directory, so it needs no overlay and no process.
//
// A deleted image's layers often stay in the cached steps that built it, or in a registry's image.
// Those images are discarded: they lose their trees at once, and are the first to be evicted. A running
// build holds nothing between its steps, so only a step's last use shows that no build needs it; see Space.
//
// Each image's last use, and whether it is discarded, are in images/usage.jsonl, so a restart changes no
// eviction; see usageLog. Release 0.7 deletes that file when it starts, and relies on the records.
//
// Each layer has a file with extended attributes beside it, which shows whether a backup has
// dropped them. An unpacked layer is then unpacked again, and a writable one is refused.
//
// Each use of a tree checks that it still has its files (package cleaners). One that has lost some
// is renamed, and unpacked again under its name. A mount from before that time is damaged.
//
// # Freeing space
//
// Before a runner refuses work for lack of space, it frees these in turn until it has enough:
//
//   - The garbage of removed images, and whatever is due for eviction anyway.
//   - The cached build steps of deleted images, and pulled images that docker rmi has removed.
//   - The unpacked layers of unused images.
//   - Other cached build steps that are idle. A running build fails if it loses an earlier stage this way.
//   - Unused images from registries.
//   - Unused cache mounts of builds.
//
// # Retries
//
// A pull retries if the registry or its token service refuses or resets connections, or returns 429 or 5xx.
// The time limit images.retry_for counts from the pull's last new data, and a broken download resumes with
// a Range request. A host that has never responded to this daemon gets only a twentieth of that time if it
// has no address or route, or if a mirror has already failed. The mirror's error is then reported, because
// a site with mirrors often cannot reach the registry.
//
// A pull obeys a registry's Retry-After header, but gives up if that asks for more time than is left.
//
// # Differences from containerd's pulls
//
// If a mirror lacks a layer, a pull resolves the name again at the next source, and keeps the layers that it
// has. containerd asks the next host only for that layer. A pull uses one connection for each layer, and no
// Content-Encoding. It resolves a tag with GET instead of HEAD, and does not fetch a manifest that is served
// only as a blob. It accepts an index that has only a newer CPU variant, such as amd64/v3.
package imagestore
