"""Downloads archives for uv, which keeps only their unpacked content."""

import concurrent.futures
import functools
import http.client
import shutil
import ssl
import urllib.request
from typing import List

import archives
import ownpip
from archives import Archive
from step import CERTIFICATES, Refused

ATTEMPTS = 3
CONNECTIONS = 8
IDLE_SECONDS = 120


@functools.lru_cache(maxsize=None)
def client() -> urllib.request.OpenerDirector:
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
    context.load_verify_locations(str(CERTIFICATES) if CERTIFICATES.exists() else ownpip.module("pip._vendor.certifi").where())
    opener = urllib.request.build_opener(urllib.request.HTTPSHandler(context=context))
    opener.addheaders = [("User-Agent", "skerry")]
    return opener


def fetch_all(wanted: List[Archive]) -> None:
    with concurrent.futures.ThreadPoolExecutor(CONNECTIONS) as pool:
        list(pool.map(functools.partial(fetch, client()), wanted))


def fetch(opener: urllib.request.OpenerDirector, archive: Archive) -> None:
    print(f"Downloading {archive.file_name}\n", end="", flush=True)
    for _ in range(ATTEMPTS):
        try:
            with opener.open(archive.url, timeout=IDLE_SECONDS) as response, (archives.DOWNLOADS / archive.file_name).open("wb") as f:
                shutil.copyfileobj(response, f, 1 << 20)
                if not response.length:
                    return
            why = "the response was cut short"
        except (OSError, http.client.HTTPException) as e:
            why = str(e)
    raise Refused(f"{archive.file_name} could not be downloaded: {why}", archive.name)
