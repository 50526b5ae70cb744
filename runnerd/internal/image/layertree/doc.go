// Package layertree stores a layer's tar archive in the CAS, as its files and their headers.
// docs/develop/cas-format.md has the format.
//
// The headers are kept as the archive has them, so they lose no owner, mode, time, link, attribute
// or whiteout, and Join returns the same bytes. A runner can therefore check a layer from a peer
// against the diff id in the image's configuration.
//
// The files are apart from their names and times, in groups whose ends depend on their digests.
// Two builds of one layer thus share most groups, and a transfer skips those without reading them.
package layertree
