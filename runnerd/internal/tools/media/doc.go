// Package media prepares untrusted images and audio for a model.
//
// read_media parses TIFF directories itself and uses libraries only for decompression, because
// x/image/tiff lacks signed, floating-point and planar samples.
//
// Gray values of more than 8 bits, signed or floating-point values, and masks with labels below 16 are
// scaled, so that the lowest value becomes black and the highest white. If outliers such as hot pixels
// would take over half of that range, the outer 0.1% on each side are clipped. Colors of more than 8
// bits keep their format's range, unless they all lie in its lowest quarter, or some lie outside that
// range. Then they are scaled like gray values.
package media
