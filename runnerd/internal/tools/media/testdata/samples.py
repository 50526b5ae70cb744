"""Writes samples.zip. Needs numpy, pillow, tifffile and imagecodecs.

Each sample shows the same 43x24 picture of four quadrants: gray-* in four levels
from black to white, and color-* in red, green, blue and white.
"""

import tempfile
import zipfile
from pathlib import Path
from typing import Any

import numpy as np
import tifffile
from PIL import Image

LEVELS = np.zeros((24, 43), "u1")
LEVELS[:12, 24:], LEVELS[12:, :24], LEVELS[12:, 24:] = 1, 2, 3
GRAY = LEVELS / 3
COLOR = np.array([[255, 0, 0], [0, 255, 0], [0, 0, 255], [255, 255, 255]], "u1")[LEVELS]
TWELVE = (GRAY * 4095).round().astype("u2")


def instruments(out: Path) -> None:
    def save(name: str, data: Any, **options: Any) -> None:
        options.setdefault("photometric", "rgb" if name.startswith("color") else "minisblack")
        tifffile.imwrite(out / f"{name}.tif", data, metadata=None, **options)

    save("gray-12in16", TWELVE)
    save("gray-packed12", TWELVE, bitspersample=12)
    save("gray-bigendian", TWELVE, byteorder=">", compression="lzw", predictor=True, rowsperstrip=5)
    save("gray-bigtiff", TWELVE, bigtiff=True, compression="zstd", tile=(16, 16))
    save("gray-offset", TWELVE // 15 + 30000, compression="packbits")
    save("gray-inverted", 4095 - TWELVE, photometric="miniswhite")
    save("gray-int16", (GRAY * 3000 - 1000).astype("i2"), compression="zlib", predictor=True)
    save("gray-uint32", (GRAY * 3e9).astype("u4"))
    save("gray-4bit", LEVELS * 5, bitspersample=4)
    save("gray-labels", LEVELS)
    save("gray-float16", GRAY.astype("f2"))
    save("gray-float32", (GRAY * 6e-9 - 3e-9).astype("f4"), compression="zlib", predictor=True, tile=(16, 16))
    save("gray-float64", GRAY * 300, byteorder=">")
    for name, value, tags in ("nan", np.nan, []), ("nodata", -9999, [(42113, "s", 0, "-9999")]):
        holes = (GRAY + 5).astype("f4")
        holes[:3] *= LEVELS[:3] > 0
        save(f"gray-{name}", np.where(holes == 0, value, holes).astype("f4"), extratags=tags)
    hot = TWELVE.copy()
    hot[-1, -1] = 65535
    save("gray-hotpixel", hot)
    save("gray-stack", np.stack([TWELVE] + [TWELVE * 0] * 4))
    save("gray-channels", np.stack([TWELVE] + [TWELVE * 0] * 4, -1), planarconfig="contig")
    save("color-16", COLOR.astype("u2") * 257)
    save("color-12in16", COLOR.astype("u2") * 16)
    save("color-float", (COLOR / 255).astype("f4"), compression="lzw", predictor=True)
    save("color-planar", COLOR.transpose(2, 0, 1), planarconfig="separate", tile=(16, 16))
    save("color-jpegtiles", COLOR, compression="jpeg", compressionargs={"level": 100}, subsampling=(1, 1), tile=(16, 16))
    save("color-webptiles", COLOR, compression="webp", compressionargs={"lossless": True}, tile=(16, 16))
    with tifffile.TiffWriter(out / "color-thumbnail.tif") as f:
        f.write(COLOR[:4, :4], subfiletype=1)
        f.write(COLOR)
    save("refused-lzma", TWELVE, compression="lzma")
    save("refused-complex", GRAY.astype("c8"))


def cameras(out: Path) -> None:
    color, gray = Image.fromarray(COLOR), Image.fromarray(LEVELS * 85)
    Image.fromarray(TWELVE).save(out / "gray-12in16.png")
    gray.save(out / "gray-8.png")
    gray.save(out / "gray-jpeg.tif", compression="jpeg", quality=100)
    for name in "group3", "group4", "raw":
        Image.fromarray(LEVELS > 1).save(out / f"bilevel-{name}.tif", compression=name)
    color.quantize(4).save(out / "color-palette.tif")
    color.save(out / "color-jpeg.tif", compression="jpeg", quality=100)
    color.convert("YCbCr").save(out / "color-ycbcr.tif")
    color.convert("CMYK").save(out / "color-cmyk.tif", compression="tiff_lzw")
    color.convert("CMYK").save(out / "color-cmykjpeg.tif", compression="jpeg", quality=100)
    color.convert("CMYK").save(out / "color-cmyk.jpg", quality=100)
    color.convert("LAB").save(out / "refused-lab.tif")
    hidden, alpha = (LEVELS != 3), Image.fromarray((LEVELS != 3).astype("u1") * 255)
    Image.merge("RGBA", [*Image.fromarray(COLOR * hidden[..., None]).split(), alpha]).save(out / "color-alpha.tif")
    Image.merge("LA", [Image.fromarray(LEVELS * 85 * hidden), alpha]).save(out / "gray-alpha.tif")
    for name in "color-frames.gif", "color-frames.png", "refused-frames.webp":
        color.save(out / name, save_all=True, append_images=[color.rotate(180), color])
    t = Image.Transpose
    stored = [t.FLIP_LEFT_RIGHT, t.ROTATE_180, t.FLIP_TOP_BOTTOM, t.TRANSPOSE, t.ROTATE_90, t.TRANSVERSE, t.ROTATE_270]
    for orientation, turn in enumerate(stored, 2):
        exif = Image.Exif()
        exif[274] = orientation
        for kind in ["jpg", "png", "webp", "tif"] if orientation == 6 else ["jpg"]:
            options = {"jpg": {"quality": 100, "subsampling": 0}, "webp": {"lossless": True}}.get(kind, {})
            color.transpose(turn).save(out / f"color-turned{orientation}.{kind}", exif=exif, **options)
    gray.save(out / "gray-lsb.tif", compression="tiff_lzw", tiffinfo={266: 2})


with tempfile.TemporaryDirectory() as folder, zipfile.ZipFile(Path(__file__).with_suffix(".zip"), "w", zipfile.ZIP_DEFLATED) as archive:
    instruments(Path(folder))
    cameras(Path(folder))
    for file in sorted(Path(folder).iterdir()):
        archive.write(file, file.name)
