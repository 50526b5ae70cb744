// Package media prepares untrusted images and audio for a model.
//
// read_media parses TIFF directories itself and uses libraries only for decompression, because
// x/image/tiff lacks signed, floating-point and planar samples.
package media
